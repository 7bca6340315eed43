// The page: takes what the user drops, asks the verifier (WebAssembly, from crates/scribe-web/src), shows what it said.
// crates/scribe-web/build-page puts the console's coverage-view.js and the other scripts of this directory before it, in one module.
//
// It judges nothing itself. Everything from outside is shown as text, never as markup. There is no way out of it: the
// Content-Security-Policy above allows no connection, and the verifier imports no function.
(() => {
  const at = (id) => document.getElementById(id);

  // --- The verifier ---

  let compiled, verifier;
  const newVerifier = async () => new Verifier(await WebAssembly.instantiate(compiled, {}));
  async function start() {
    compiled = await WebAssembly.compile(Uint8Array.from(atob(at("verifier").textContent), (character) => character.charCodeAt(0)));
    verifier = await newVerifier();
  }

  const results = new ResultTable(at("results"), {
    rows(first, search, columns, isWhole) {
      verifier.put(SEARCH, encode(search));
      verifier.put(COLUMNS, encode(columns.join("\n")));
      return verifier.call("table_rows", first, Number(isWhole));
    },
    event: (position) => verifier.call("table_event", position).parts,
  });
  results.forgetFile();

  // --- What the user gave ---

  const files = {}; // field name -> File; text areas hold the rest
  let isValueForFile = false; // whether the value came with the receipt or after it
  let orders = []; // the files of erasure orders that were given with a signed result
  async function read(name) {
    if (files[name]) return new Uint8Array(await files[name].arrayBuffer());
    const text = at(name).value;
    return text === "" ? null : encode(text);
  }
  const pasted = (name) => at(name).value === "" ? null : new Blob([at(name).value]);
  // What the reader has accepted for one file does not count for the next.
  function forgetFile() {
    isValueForFile = false;
    results.forgetFile();
    for (const id of ["absent", "gaps"]) showOffers(at(id), []);
    orders = [];
    at("erasures-box").checked = false;
    at("erasures").hidden = true;
    hide();
    showsKind("");
  }
  // A file that is given again replaces the earlier one of its name.
  function addOrders(added) {
    orders = [...new Map([...orders, ...added].map((file) => [file.name, file])).values()];
  }
  function take(name, file) {
    fill(name, file);
    changed(Boolean(file));
  }
  function fill(name, file) {
    files[name] = file;
    if (name === "receipt") forgetFile();
    if (name === "value") isValueForFile = Boolean(file);
    const field = document.querySelector(`[data-field="${name}"]`);
    const area = at(name);
    area.disabled = Boolean(file);
    area.value = "";
    field.toggleAttribute("data-filled", Boolean(file));
    field.querySelector(".name").textContent = file ? `${file.name}, ${bytesText(file.size)}` : "";
    field.querySelector("button").hidden = !file;
    field.querySelector("label.choose").textContent = file ? "Choose another file" : "Choose a file";
    if (file && name !== "value" && file.size < 300000) {
      // Only to be looked at; what is verified are the file's bytes.
      Promise.all([file.text(), packing(file)]).then(([text, form]) => { if (files[name] === file && !form) area.value = text; }, () => {});
    }
  }
  // A file that was dropped on no field goes where it looks like it belongs; the page shows where that is. Whom to trust is
  // the user's own choice: a file that came along with a receipt, or later, does not make it.
  async function guess(file) {
    const head = await unpackedStart(file, 65536);
    if (head.trimStart().startsWith("c2sp.org/tlog-proof")) return "receipt";
    if (/^\s*\{\s*"erasure"\s*:[^\n]*"order"\s*:/.test(head)) return "order";
    if (/^\s*\{[^]*("scribe_evidence"|"c2sp\.org\/tlog-proof@v1\\n)/.test(head)) return "receipt";
    if (/"scribe_evidence"|c2sp\.org\/tlog-proof@/.test(head) || await packing(file)) return "value";
    const key = /^\s*[^\s+]+\+[0-9a-f]{8}\+[A-Za-z0-9+/]{44}=*\s*$/;
    return file.size < 65536 && (key.test(head) || /^quorum[ \t]/m.test(head)) ? "trust" : "value";
  }

  // A verdict is about all that was dropped last. So a refusal empties the fields, and the old verdict cannot come back.
  function refuse(refused, why, hint) {
    for (const name of ["receipt", "value"]) fill(name, null);
    document.querySelector("main").removeAttribute("data-evidence");
    hide();
    verdict("unreadable", "Not checked", `${refused.map((file) => `“${file.name}”`).join(", ")}: ${why}`, hint);
  }
  async function unpackHint(file) {
    const form = file && await packing(file);
    return form ? ` “${file.name}” is compressed with ${form}. If it holds a receipt or evidence file, unpack it and give that.` : "";
  }
  const refuseValue = (refused, value, hint) => refuse(refused,
    `${refused.length > 1 ? `“${value.name}”` : "this"} does not begin like a receipt or evidence file, and no value is needed here.`,
    hint || "Drop one evidence file alone, exactly as it was made.");
  let drops = 0;
  async function takeDrop(dropped, field) {
    const hasErasures = !at("erasures").hidden;
    if (field && field !== "key" && dropped.length === 1) return take(field, dropped[0]);
    outdated();
    const drop = drops += 1;
    const names = await Promise.all(dropped.map((file) => guess(file).catch(() => "value")));
    const [receipts, values, trusts, added] = ["receipt", "value", "trust", "order"].map((name) => dropped.filter((_, place) => names[place] === name));
    // Orders accompany a result: one that is dropped with them, or the one on screen if it has erased versions.
    if (!receipts.length && !hasErasures) receipts.push(...added.splice(0));
    const hint = await unpackHint(values[0]).catch(() => "");
    if (drop !== drops) return;
    const trusted = files.trust || at("trust").value !== "";
    const isTooMany = receipts.length > 1 || values.length > 1;
    if (isTooMany || (values.length && !receipts.length && trusted && at("value").offsetParent === null)) {
      const run = outdated();
      if (isTooMany) {
        refuse(dropped, "this page checks one receipt or evidence file at a time, with its erasure orders or at most one value.",
          "Drop them one by one. If a value looks like a receipt, drop it on the field “Value”.");
      } else {
        refuseValue(dropped, values[0], hint);
      }
      return inTurn(run, () => {}, true);
    }
    if (receipts.length) fill("receipt", receipts[0]);
    if (values.length) fill("value", values[0]);
    addOrders(added);
    const isTaken = trusts.length === 1 && dropped.length === 1 && !trusted;
    if (isTaken) fill("trust", trusts[0]);
    changed(true);
    if (trusts.length && !isTaken) offerTrust(trusts);
  }
  function offerTrust(offered) {
    const buttons = offered.map((file) => element("button", `Trust “${file.name}”`, { type: "button", onclick: () => take("trust", file) }));
    at("left-out").replaceChildren(element("p", `${offered.map((file) => `“${file.name}” names whom to trust and was not taken. `).join("")}`
      + "A forger could send a matching key with a file, so use it only if you obtained it separately."), ...buttons);
    at("left-out").hidden = false;
  }

  // --- Showing ---

  const bytesText = (count) => `${count.toLocaleString("en")} ${count === 1 ? "byte" : "bytes"}`;
  const quoted = (text) => text.replace(/`([^`]*)`/g, "“$1”");
  const secondsText = (seconds) => timeText(`${seconds}000`).replace(".000", "");
  function element(tag, text, properties) {
    const made = Object.assign(document.createElement(tag), properties);
    if (text !== undefined) made.textContent = text;
    return made;
  }
  const TITLE = document.title;
  function verdict(kind, title, text, hint) {
    at("verdict-title").textContent = title;
    at("verdict-text").textContent = text;
    at("verdict-hint").textContent = hint || "";
    at("verdict-hint").hidden = !hint;
    at("verdict").dataset.verdict = kind;
    at("verdict-file").textContent = files.receipt?.name ?? "";
    // A browser prints the title on each sheet, and proposes it as the name of a PDF file.
    document.title = files.receipt ? `${files.receipt.name} – ${TITLE}` : TITLE;
    document.documentElement.style.setProperty("--file", `"${CSS.escape(files.receipt?.name ?? "")}"`);
    if (!["checking", "open", "valid"].includes(kind)) at("absent").hidden = at("gaps").hidden = at("erasures").hidden = true;
    document.querySelector("main").toggleAttribute("data-waiting", kind === "waiting" && at("trusted").hidden);
  }
  function list(id, pairs) {
    const rows = pairs.filter(([, text]) => text !== null && text !== "");
    at(id).querySelector("dl").replaceChildren(...rows.flatMap(([name, text, code]) =>
      [element("dt", name), element("dd", text, { className: code ? "code" : "" })]));
    at(id).hidden = rows.length === 0;
  }
  function showsKind(proves) {
    document.querySelector("main").dataset.proves = proves;
    document.querySelector("main").toggleAttribute("data-brief", ["query", "order", "erasures"].includes(proves));
  }
  function hide() {
    for (const id of ["given", "erased", "coverage", "names", "remarks", "warnings", "evidence", "steps", "answer", "entry", "ledger", "trusted", "results"]) at(id).hidden = true;
    at("results").querySelector("tbody").replaceChildren();
  }

  const STEPS = [
    ["receipt", "The receipt is whole and in its one form"],
    ["inclusion", "The entry’s hash leads to the ledger’s root hash"],
    ["origin", "The checkpoint is of a ledger you trust"],
    ["signature", "The signatures you ask for are there and fit"],
    ["later", "The entry is of a kind this page understands"],
    ["key", "The entry has the key you gave"],
    ["value", "The value is what the entry commits to"],
  ];
  // The question comes early: a true answer to another question is worth nothing.
  const ANSWER_STEPS = [
    ["receipt", "The answer is whole and in its one form"],
    ["question", "It answers the question about the key you gave"],
    ["inclusion", "The state’s hash leads to the ledger’s root hash"],
    ...STEPS.slice(2, 4),
    ["state", "The state is the last entry of the checkpoint"],
    ["complete", "Nothing is left out between the neighbours that are shown"],
    ["version", "The latest version is the entry that the state names"],
    STEPS.at(-1),
  ];
  function showSteps(failed, skipped, all = STEPS) {
    const stop = all.findIndex(([step]) => step === failed);
    const items = all.map(([step, text], place) => {
      const state = step === failed ? "failed" : stop >= 0 && place > stop ? "unreached"
        : skipped.includes(step) ? "skipped" : "passed";
      const said = { failed: "does not hold", unreached: "not reached", skipped: "not asked for", passed: "holds" }[state];
      const item = element("li");
      item.dataset.step = state;
      const words = element("span", state === "skipped" || state === "unreached" ? `${text} (${said})` : text);
      words.append(element("span", `: ${said}`, { className: "out-of-sight" }));
      item.append(words);
      return item;
    });
    at("steps").querySelector("ol").replaceChildren(...items);
    at("steps").hidden = false;
  }
  function showEntry(entry, metadata) {
    const previous = entry.previous === "none" ? "none: this is the first version of its key"
      : entry.previous === null ? "not asserted" : `index ${grouped(entry.previous)}`;
    const transaction = entry.transaction_length === "1" ? null
      : `${Number(entry.transaction_position) + 1} of ${entry.transaction_length} entries written together`;
    list("entry", [
      ["Key", entry.key || (entry.kind.startsWith("system") ? "none" : ""), true],
      ["Index", grouped(entry.index)],
      ["Kind", { put: "put: the key was given a value", delete: "delete: the key was deleted here" }[entry.kind]
        || `${entry.kind}: the ledger’s own`],
      ["Says", entry.says && quoted(entry.says)],
      ["Time", `${timeText(entry.timestamp_ms)}, by the ledger’s clock`],
      ["Author", entry.author, true],
      ["Previous", previous],
      ["Transaction", transaction],
      ["Content type", metadata ? metadata.content_type || "none" : null, true],
      ...(metadata ? metadata.pairs.map((pair) => [`Metadata ${pair.name}`, pair.value || "(empty)", true]) : []),
    ]);
  }
  function showAnswer({ claim, at: size, key, end, since, versions }) {
    const said = { put: (index) => `entry ${index}`, delete: (index) => `deleted by entry ${index}` };
    list("answer", [
      ["As of", `the first ${grouped(size)} entries`],
      ...(claim === "list" ? [["Keys from", key || "the first", true], ["Up to", end === null ? "the last" : end, true]]
        : [["Key", key, true], ["Versions", claim === "latest" ? "the latest alone" : `all from entry ${grouped(since)} on`]]),
      ...versions.map((version) => [claim === "list" ? version.key : "Version",
        (said[version.kind] || said.put)(grouped(version.index)), claim === "list"]),
    ]);
  }
  function showLedger(checkpoint) {
    list("ledger", [
      ["Ledger", checkpoint.origin, true],
      // A generated name needs a word, because its ".invalid" could be read as a verdict.
      ["Name", /^scribe\.invalid\/[0-9a-f]{16}$/.test(checkpoint.origin) ? "Generated, because the ledger was created without one" : null],
      ["Entries", grouped(checkpoint.tree_size)],
      ["Root hash", checkpoint.root_hash, true],
    ]);
  }
  function quorumText(trust) {
    if (trust.kind === "key") {
      return "You trust the ledger’s key alone. Its nodes and witnesses were not asked for; a policy does that.";
    }
    const rule = trust.rules.find((group) => group.name === trust.quorum);
    const needed = trust.quorum === "none" ? "Your policy asks for no cosignature"
      : !rule ? `Your policy asks for a cosignature by ${trust.quorum}`
      : `Your policy asks for cosignatures by ${{ any: "any one", all: "all" }[rule.threshold] || `at least ${rule.threshold}`}`
        + ` of ${rule.members.join(", ")}`;
    const inner = trust.rules.filter((group) => rule && rule.members.includes(group.name))
      .map((group) => `${group.name}: ${group.threshold} of ${group.members.join(", ")}`);
    return `${needed}${inner.length ? ` (${inner.join("; ")})` : ""}.`;
  }
  // `cosigned` is missing if no checkpoint was looked at, and `checkpoint` until all holds.
  function showTrusted(trust, { cosigned, checkpoint } = {}) {
    const signer = checkpoint?.signed_by, isListed = checkpoint?.is_listed;
    const nodes = isListed && trust.rules.find((group) => group.name === "node-majority")?.members || [];
    at("trusted").querySelector("p").textContent = quorumText(trust)
      + (nodes.length ? " The owner’s list names the nodes of the file’s time in their place." : "");
    const row = (role, name, key, signed, known) => {
      const made = element("tr");
      const who = element("td", `${role} ${name}`);
      who.append(element("code", key, { className: "key" }));
      made.append(who, element("td", signed, { className: known ? "" : "no" }));
      return made;
    };
    const rows = isListed
      ? [...trust.owners.map((owner) => row("Owner", owner.name, owner.key, trust.owners.length > 1 ? "one owner signed the list of keys" : "signed the list of keys", true)),
        row("Ledger", checkpoint.origin, signer, "yes", true)]
      : trust.logs.map((log) => row("Ledger", log.name, log.key, signer === log.key ? "yes" : signer ? "no" : "–", signer === log.key));
    const written = trust.witnesses.filter(({ name }) => !nodes.includes(name));
    const listed = (cosigned ?? []).filter(({ name }) => !written.some((witness) => witness.name === name));
    for (const { name, key, key_name: keyName } of [...listed, ...written]) {
      const time = cosigned?.find((cosigner) => cosigner.name === name)?.time;
      rows.push(row("Cosigner", name, key ?? keyName, time ? `cosigned ${secondsText(time)}` : cosigned ? "no" : "–", Boolean(time)));
    }
    at("trusted").querySelector("tbody").replaceChildren(...rows);
    at("trusted").hidden = false;
  }

  // --- Checking ---

  let runs = 0;
  let last = Promise.resolve();
  // What was said is about other inputs from now on: checks in progress end without a word.
  function outdated() {
    runs += 1;
    at("results").hidden = at("left-out").hidden = true;
    verdict("checking", "Checking", "One moment.");
    document.body.dataset.settled = "";
    return runs;
  }
  // `reveals` if the reader has given a file, and now looks for the verdict. Typing must not move the page.
  function changed(reveals) {
    inTurn(outdated(), check, reveals);
  }
  // The verifier reads one file at a time.
  function inTurn(run, work, reveals) {
    last = last.then(() => (run === runs ? work(run) : undefined)).catch((error) => {
      if (run !== runs) return;
      if (error instanceof UnpackError) {
        return verdict("unreadable", "Not checked: the file is cut off or damaged", "The compressed file cannot be read to its end. Ask for it again.",
          "If it consists of several gzip files, unpack it and give the result.");
      }
      hide();
      if (isChangedOnDisk(error)) return verdict("unreadable", "Not checked: a file has changed", CHOOSE_AGAIN);
      verdict("unreadable", "The check could not be made", String((error && error.message) || error),
        "Nothing is proved. If it happens again, use `scribe verify`.");
    }).then(() => {
      if (run !== runs) return;
      document.body.dataset.settled = "yes";
      if (reveals && !at("left-out").hidden) at("left-out").scrollIntoView({ block: "nearest" });
      else if (reveals && at("verdict").dataset.verdict !== "waiting") at("verdict").scrollIntoView({ block: "nearest" });
    });
  }
  const CHOOSE_AGAIN = "A file was changed, moved or deleted after you chose it. Choose it again.";
  // Called between the pieces of a file. It ends outdated work, and reports in steps, because a screen reader says each one.
  function checking(run, what) {
    let told = 0;
    return (share) => {
      if (run !== runs) throw new OutdatedError();
      const percent = 5 * Math.floor(share * 20);
      if (percent <= told || percent === 100) return;
      told = percent;
      verdict("checking", "Checking", `${what}: ${percent} %.`);
    };
  }
  // What a filed printout needs to identify each input.
  async function describeGiven(run, valueFile) {
    const given = [["File", files.receipt ?? pasted("receipt")], ["Key or policy", files.trust ?? pasted("trust")], ["Value", valueFile],
      ...orders.map((file) => ["Erasure order", file])];
    const rows = [];
    for (const [role, file] of given.filter(([, file]) => file)) {
      rows.push([role, `${file.name ?? "pasted text"}, ${bytesText(file.size)}`], ["SHA-256", await verifier.digest(file, checking(run, "Reading")), true]);
    }
    return [...rows, ["Entry key", at("key").value, true], ["Checked", `${secondsText(Math.floor(Date.now() / 1000))}, by this computer’s clock`]];
  }
  async function check(run) {
    const file = files.receipt || new Blob([at("receipt").value.trim()]), head = (await unpackedStart(file, 1024)).trimStart();
    // No other proof begins with a brace. An evidence file is never read at once.
    const form = await packing(file), evidence = head.startsWith("{") || form === "gzip" && head === "" ? file : null;
    const valueFile = files.value || pasted("value"), valueHint = await unpackHint(files.value);
    const given = await describeGiven(run, valueFile);
    const [receipt, trustText] = [evidence || form || plainText(await read("receipt")), plainText(await read("trust"))];
    if (run !== runs) return; // something else is being checked by now
    document.querySelector("main").toggleAttribute("data-evidence", Boolean(evidence));
    const keyText = at("key").value;
    // The field is in sight as long as it holds something.
    at("value").closest(".field").toggleAttribute("data-filled", Boolean(valueFile));
    hide();
    if (receipt && trustText) list("given", given);
    if (head.startsWith("index,key,kind,event_time,")) {
      return verdict("unreadable", "Not checked", "This is a CSV table, which has no proofs.", "Ask for the signed result: a file that ends in .evidence.");
    }
    if (form && !evidence) {
      return verdict("unreadable", "Not checked: the file is compressed", `It is compressed with ${form}. Unpack it, and give the file that is in it.`);
    }
    let trust = null;
    if (trustText) {
      if (!verifier.put(TRUST, trustText)) {
        return verdict("unreadable", "Cannot read whom you trust", "That is longer than any key or policy.");
      }
      trust = verifier.call("read_trust");
      if (!trust.ok) {
        return verdict("unreadable", "Cannot read whom you trust", sentence(`Whom you trust: ${trust.error}`),
          "A key looks like name+1a2b3c4d+base64; a policy has lines that begin with log, witness, group and quorum.");
      }
    }
    if (!receipt || !trust) {
      if (trust) showTrusted(trust);
      const missing = [receipt ? null : "the receipt", trust ? null : "whom you trust"].filter(Boolean).join(" and ");
      const nothing = !receipt && !trust && !valueFile;
      return verdict("waiting", nothing ? "Nothing to check yet" : "Something is missing", `Give ${missing}.`, receipt ? "" : valueHint);
    }
    if (!evidence && !verifier.put(RECEIPT, receipt)) {
      showSteps("receipt", []);
      const error = `a receipt has at most ${bytesText(verifier.functions.longest(RECEIPT) - 1)}, this has ${bytesText(receipt.length)}`;
      return verdict(...refusalVerdict({ step: "receipt", error }, trust));
    }
    const skipped = [...(keyText === "" ? ["key"] : []), ...(valueFile ? [] : ["value"])];
    const key = encode(keyText);
    if (keyText !== "" && !verifier.put(KEY, key)) {
      return verdict("unreadable", "Cannot read the entry key", "That is longer than any key.");
    }
    if (evidence) {
      listed = { file: evidence, trustText };
      return checkEvidence(evidence, trust, keyText !== "", valueFile, valueHint, run);
    }
    if (orders.length) return refuseOrders();
    const found = verifier.call("verify", Number(keyText !== ""));
    showTrusted(trust, found);
    if (found.entry) showEntry(found.entry, null);
    if (found.checkpoint) showLedger(found.checkpoint);
    if (found.answer && found.ok) showAnswer(found.answer);
    const steps = found.answer ? ANSWER_STEPS : STEPS;
    if (found.answer && keyText === "") skipped.push("question");
    if (!found.ok) {
      showSteps(found.step, skipped, steps);
      return verdict(...refusalVerdict(found, trust));
    }
    let metadata = null;
    if (valueFile) {
      metadata = await checkValue(valueFile, run);
      if (!metadata.ok) {
        showSteps("value", skipped, steps);
        const [kind, title, text, detail] = refusalVerdict(metadata, trust);
        return verdict(kind, title, text + valueHint, detail);
      }
      showEntry(found.entry, metadata);
    }
    showSteps(null, skipped, steps);
    if (found.answer) return showClaim(found.answer, keyText, Boolean(valueFile));
    const what = `${found.entry.key ? `“${found.entry.key}”, ` : ""}index ${grouped(found.entry.index)}, written `
      + `${timeText(found.entry.timestamp_ms)}`;
    const hint = (keyText === "" ? "Is this the entry you mean? A receipt for another entry would be valid, too. " : "")
      + "It does not say that this is the latest version.";
    if (valueFile) return verdict("valid", "Valid: in the ledger, with this value", `${what}.`, hint);
    if (found.entry.kind === "delete") {
      return verdict("exists", "Valid: the key was DELETED by this entry", `${what}.`, hint);
    }
    if (found.entry.kind !== "put") {
      return verdict("exists", "Valid: an entry of the ledger about itself, no user’s", `${what}.`, hint);
    }
    const why = found.entry.redacted
      ? "The receipt is redacted: it discloses nothing that a value could be checked against." : "No value was checked.";
    verdict("exists", "Valid: in the ledger", `${what}. ${why}`, hint);
  }
  function showClaim({ claim, at: size, key, versions }, keyText, hasValue) {
    const hint = `${keyText === "" ? "Is this the question you mean? A true answer to another one would be valid, too. " : ""}`
      + "It says nothing about newer entries.";
    const asOf = `as of the first ${grouped(size)} entries`;
    if (claim === "list") return verdict("valid", "Valid: these keys and no others", `${versions.length} keys, ${asOf}.`, hint);
    if (!versions.length) return verdict("valid", "Valid: the key has no version", `“${key}”, ${asOf}.`, hint);
    if (claim === "history") {
      return verdict("valid", "Valid: these versions and no others", `“${key}” has ${versions.length}, ${asOf}.`, hint);
    }
    const [{ kind, index }] = versions;
    const what = `“${key}”, index ${grouped(index)}, ${asOf}.`;
    if (kind === "delete") return verdict("valid", "Valid: the key is DELETED", what, hint);
    if (hasValue) return verdict("valid", "Valid: the latest version, with this value", what, hint);
    verdict("exists", "Valid: the latest version", `${what} No value was checked.`, hint);
  }
  // The file's sender must not choose the name of a saved value, which may be a program.
  const ENDINGS = new Map([["application/pdf", "pdf"], ["application/json", "json"], ["text/plain", "txt"], ["image/png", "png"],
    ["image/jpeg", "jpg"]]);
  let listed = null; // what the table of results is about
  // The table may lack rows of a large file, so the page verifies the file again. A second verifier does that, so that the reader can
  // search meanwhile, and no outcome of saving changes the verdict.
  async function save(button) {
    const shown = files.receipt, { file, trustText } = listed, columns = results.columns.join("\n"), label = button.textContent;
    const table = [new Blob(["\ufeff"])]; // Excel needs the byte order mark to read UTF-8
    const saving = (share) => {
      if (files.receipt !== shown) throw new OutdatedError();
      button.textContent = `Saving: ${Math.floor(share * 100)} %`;
    };
    at("results-saved").textContent = "";
    button.ariaDisabled = "true";
    try {
      const reader = await newVerifier();
      reader.put(TRUST, trustText);
      reader.call("read_trust");
      reader.put(COLUMNS, encode(columns));
      const found = await reader.readEvidence(file, false, saving, table);
      await reader.digest(file, () => saving(1));
      if (!found.ok) throw new Error(sentence(found.error));
      if (found.proves === "entry") {
        const bytes = new Uint8Array(found.value_hex.length / 2).map((_, place) => parseInt(found.value_hex.slice(2 * place, 2 * place + 2), 16));
        const ending = ENDINGS.get(found.metadata.content_type.split(";")[0]) ?? "value";
        return download([bytes], "application/octet-stream", `${found.entry.index}.${ending}`);
      }
      const stem = file.name?.replace(/(\.evidence)?(\.gz)?$/, "") || "results";
      download(table, "text/csv", `${stem}${found.signed?.lists_undecided ? "-undecided" : ""}.csv`);
      if (found.csv_note) at("results-saved").textContent = `In the saved file: ${found.csv_note}`;
    } catch (error) {
      if (files.receipt === shown) at("results-saved").textContent = `Not saved. ${isChangedOnDisk(error) ? CHOOSE_AGAIN : error.message}`;
    } finally {
      button.textContent = label;
      button.ariaDisabled = null;
    }
  }
  function download(parts, type, name) {
    const href = URL.createObjectURL(new Blob(parts, { type }));
    element("a", undefined, { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60000);
  }
  const refuseOrders = () => refuse([files.receipt, ...orders].filter(Boolean), "the files of erasure orders accompany only a signed result.", "Drop them one by one.");
  // The verifier remembers the valid ones, and compares the next signed result with them.
  async function checkOrders(trust, run) {
    const checked = [];
    for (const file of [...orders]) {
      const found = await verifier.readEvidence(file, false, checking(run, "Verifying an order")).catch((error) => {
        if (error instanceof UnpackError) return { step: "evidence", error: error.message };
        throw error;
      });
      const problem = found.ok ? "Not the file of an order" : refusalVerdict(found, trust, true)[1];
      checked.push({ name: file.name, order: found.order, problem: `${problem}. It accounts for nothing` });
    }
    return checked;
  }
  async function checkEvidence(file, trust, hasKey, valueFile, valueHint, run) {
    verifier.put(MAY_LACK, encode(["absent", "gaps"].flatMap((id) => acceptedOffers(at(id))).join("\n")));
    verifier.put(ERASURES, encode(at("erasures-box").checked ? at("erasures-box").value : ""));
    const checkedOrders = await checkOrders(trust, run);
    const found = await verifier.readEvidence(file, hasKey, checking(run, "Verifying the file"));
    if (run !== runs) return;
    if (!found.ok) return verdict(...refusalVerdict(found, trust, true));
    if (orders.length && found.proves !== "query") return refuseOrders();
    if (valueFile && found.proves !== "entry") {
      if (isValueForFile) return refuseValue([files.receipt, valueFile].filter(Boolean), valueFile, valueHint);
      fill("value", null); // left over from an earlier file
      return check(run);
    }
    showLedger(found.checkpoint);
    showTrusted(trust, found);
    showsKind(found.proves ?? "");
    if (found.proves === "query") return showSigned(found, checkedOrders);
    if (["order", "erasures"].includes(found.proves)) return showErased(found, hasKey);
    if (found.proves === "entry") return showOneValue(found, hasKey, valueFile, valueHint, run);
    const cosigners = found.cosigned.map(({ name }) => name);
    showWarnings(warnings(found, cosigners));
    list("evidence", facts(found, cosigners));
    const { search, question, fields } = found;
    results.show({ total: found.results, about: question.about, listsUndecided: false,
      timeName: search?.time_field ?? "Appended", columns: [], fields, isOpen: Boolean(search?.open.length) });
    verdict(...headline(found), claimText(found),
      `As of the first ${grouped(found.at)} entries. Is this the question you mean? A true answer to another one would be valid, too.`);
  }
  function showWarnings(texts) {
    at("warnings").querySelector("ul").replaceChildren(...texts.map((text) => element("li", text)));
    at("warnings").hidden = !texts.length;
  }
  const spans = (texts) => texts.map((text) =>
    element("span", text.replace(/^- /, ""), { className: text.startsWith("- ") ? "description" : "sentence" }));
  function showErased({ order, entries }, hasKey) {
    if (hasKey) return verdict("unreadable", "Not checked", "A file of erasures is not about one key. Clear the field “Entry key”.");
    at("erased").querySelector("h2").textContent = order ? "Values proved erased, by key" : "The entries";
    list("erased", order ? order.by_key.map(({ key, values }) => [key, counted(values, "value")])
      : entries.map(({ index, author, timestamp_ms: ms, says }) => [`Entry ${grouped(index)}`, `${shortTime(ms)}, by ${author || "the ledger"}: ${quoted(says ?? "")}`]));
    if (!order) {
      return verdict("exists", `Valid: ${counted(String(entries.length), "receipt")} about erasures`, "Each of these entries is in the ledger.",
        "A list does not prove that there are no others, or that the erasures are done.");
    }
    verdict(...orderHeadline(order), "");
    at("verdict-text").replaceChildren(...spans(order.sentences.map((text) => sentence(quoted(text).replace(/\.$/, "")))));
  }
  function showSigned({ signed, fields, listed: total }, checkedOrders) {
    showBasis(at("coverage"), at("names"), signed);
    showOffers(at("absent"), signed.absent.map(fieldOffer));
    showOffers(at("gaps"), signed.gaps.map(gapOffer));
    showErasures(at("erasures"), signed, checkedOrders);
    showWarnings(signedWarnings(signed));
    list("evidence", signedFacts(signed));
    results.show({ total, about: signed.prefix, timeName: signed.is_described ? "Time" : signed.time_field ?? "Appended",
      listsUndecided: signed.lists_undecided, columns: signed.columns, fields, isOpen: signed.open.length > 0 && !signed.lists_undecided });
    verdict(...signedHeadline(signed), "", `${signed.is_described ? "Whoever made this file chose its question and its descriptions. " : ""}`
      + "Is this the question you mean? A true answer to another one would be valid, too.");
    // The logs stand between the two parts of the verdict. An inconclusive one first gives its reasons in plain words.
    const isOpen = signed.open.length > 0, isSplit = isOpen || signed.coverage.logs.length > 0;
    const head = isOpen ? [signed.head[0], ...openInWords(signed)] : isSplit ? signed.head : [...signed.head, ...signed.tail];
    const rejected = checkedOrders.filter(({ order }) => !order).map(({ name }) => `“${name}” was not accepted as an erasure order; see below.`);
    at("verdict-text").replaceChildren(...spans([...head, ...rejected]));
    at("remarks").querySelector("div").replaceChildren(...spans(isSplit ? withDescriptionsLast([...isOpen ? signed.head.slice(1) : [], ...signed.tail]) : []));
    at("remarks").hidden = !isSplit;
  }
  async function showOneValue({ entry, metadata }, hasKey, valueFile, valueHint, run) {
    const compared = valueFile && await checkValue(valueFile, run);
    if (run !== runs) return;
    showEntry(entry, metadata);
    if (compared && !compared.ok) {
      return verdict("mismatch", "Does not match the value you gave", `The file is valid, but does not have the value you gave.${valueHint}`,
        `Technical detail: ${sentence(compared.error)}`);
    }
    const isPut = entry.kind === "put";
    results.show({ total: isPut ? "1" : "0", about: entry.key, timeName: "Appended", listsUndecided: false, columns: [], fields: [] });
    at("results").querySelector("h2").textContent = "The value";
    verdict("valid", isPut ? "Valid: in the ledger, with this value" : "Valid: this entry DELETED the key",
      `Entry ${entry.index} of ${entry.key}, ${isPut ? "with its value" : "which DELETED the key"}. A newer version may exist.`,
      (isPut ? "You can save the value below. " : "") + (hasKey ? "" : "Is this the entry you mean? The file of another one would be valid, too."));
  }
  async function checkValue(file, run) {
    const begun = verifier.call("value_begin", file.size), onPiece = checking(run, "Verifying the value");
    if (!begun.ok) return begun;
    await verifier.feed(file, "value_piece", onPiece);
    onPiece(1);
    return verifier.call("value_end");
  }

  // --- Wiring ---

  // A browser reports no change if the same name is chosen again, although the file may differ. So no input keeps its choice.
  const onChoice = (input, act) => input.addEventListener("change", () => {
    const chosen = [...input.files];
    input.value = "";
    if (chosen.length) act(chosen);
  });
  at("receipt").addEventListener("input", forgetFile);
  for (const field of document.querySelectorAll(".field")) {
    const name = field.dataset.field;
    at(name).addEventListener("input", ({ inputType }) => changed(inputType === "insertFromPaste"));
    if (name === "key") continue;
    const row = element("div", undefined, { className: "file" });
    const input = element("input", undefined, { type: "file", id: `${name}-file` });
    const label = element("label", "Choose a file", { className: "choose", htmlFor: input.id });
    label.append(element("span", ` for ${name}`, { className: "out-of-sight" }));
    const remove = element("button", "Remove", { type: "button", hidden: true });
    onChoice(input, ([file]) => take(name, file));
    remove.addEventListener("click", () => { take(name, null); at(name).focus(); });
    row.append(element("span", "", { className: "name" }), input, label, remove);
    field.append(row);
  }
  for (const id of ["absent", "gaps", "erasures-box"]) at(id).addEventListener("input", () => changed(false));
  onChoice(at("orders-file"), (chosen) => { addOrders(chosen); changed(true); });
  at("erasures-remove").addEventListener("click", () => { orders = []; changed(false); at("orders-file").focus(); });
  // A small file is saved before the second click of a double click.
  for (const button of [at("save"), at("save-value")]) button.addEventListener("click", ({ detail }) => { if (detail < 2 && !button.ariaDisabled) save(button); });
  for (const button of document.querySelectorAll(".print")) button.addEventListener("click", () => print());
  // The first sheet names the files and the question.
  addEventListener("beforeprint", () => at("verdict").after(at("given"), at("evidence")));
  addEventListener("afterprint", () => { at("details").prepend(at("evidence")); at("ledger").before(at("given")); });
  at("inputs").addEventListener("submit", (event) => event.preventDefault());
  let inside = 0; // dragenter and dragleave come for every element on the way
  const draggingFiles = (event) => event.dataTransfer && [...event.dataTransfer.types].includes("Files");
  const dropping = (count) => { inside = count; document.body.classList.toggle("dropping", inside > 0); };
  addEventListener("dragenter", (event) => { if (draggingFiles(event)) dropping(inside + 1); });
  addEventListener("dragleave", (event) => { if (draggingFiles(event)) dropping(Math.max(0, inside - 1)); });
  addEventListener("dragover", (event) => { if (draggingFiles(event)) event.preventDefault(); });
  addEventListener("drop", (event) => {
    if (!draggingFiles(event)) return;
    event.preventDefault();
    dropping(0);
    const field = event.target.closest && event.target.closest("[data-field]");
    takeDrop([...event.dataTransfer.files], field?.dataset.field);
  });
  start().then(() => changed(false), (error) => verdict("unreadable", "The verifier does not start", String(error),
    "This browser may be too old, or forbid WebAssembly. Nothing is proved."));
})();
