// The page: takes what the user drops, asks the verifier (WebAssembly, from crates/scribe-web/src), shows what it said.
// crates/scribe-web/build-page puts the console's coverage-view.js, evidence.js, signed.js, table.js and packed.js before it, in one module.
//
// It judges nothing itself. Everything from outside is shown as text, never as markup. There is no way out of it: the
// Content-Security-Policy above allows no connection, and the verifier imports no function.
(() => {
  const RECEIPT = 0, TRUST = 1, KEY = 2, PIECE = 3, MAY_LACK = 4, ERASURES = 5, SEARCH = 6, COLUMNS = 7; // crates/scribe-web/src/check.rs, `Input`
  const PIECE_BYTES = 1024 * 1024;
  const at = (id) => document.getElementById(id);

  // --- The verifier ---

  let exports;
  async function start() {
    const text = at("verifier").textContent;
    const bytes = Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
    exports = (await WebAssembly.instantiate(bytes, {})).instance.exports;
  }
  function put(input, bytes) {
    const place = exports.reserve(input, bytes.length) >>> 0;
    if (place === 0) return false;
    new Uint8Array(exports.memory.buffer, place, bytes.length).set(bytes);
    return true;
  }
  function answer() {
    const place = exports.answer() >>> 0;
    const bytes = new Uint8Array(exports.memory.buffer, place, exports.answer_length());
    return JSON.parse(new TextDecoder().decode(bytes));
  }

  const results = new ResultTable(at("results"), {
    rows(first, search, columns) {
      put(SEARCH, encode(search));
      put(COLUMNS, encode(columns.join("\n")));
      exports.table_rows(first);
      return answer();
    },
    event(position) {
      exports.table_event(position);
      return answer().parts;
    },
  });
  results.forgetFile();

  // --- What the user gave ---

  const files = {}; // field name -> File; text areas hold the rest
  let isValueForFile = false; // whether the value came with the receipt or after it
  const encode = (text) => new TextEncoder().encode(text);
  async function read(name) {
    if (files[name]) return new Uint8Array(await files[name].arrayBuffer());
    const text = at(name).value;
    return text === "" ? null : encode(text);
  }
  // No other proof begins with a brace. An evidence file is never read at once.
  async function evidenceFile() {
    const file = files.receipt || new Blob([at("receipt").value.trim()]);
    return (await unpackedStart(file, 1024)).trimStart().startsWith("{") ? file : null;
  }
  // What the reader has accepted for one file does not count for the next.
  function forgetFile() {
    isValueForFile = false;
    results.forgetFile();
    for (const id of ["absent", "gaps"]) showOffers(at(id), []);
    showErasures(at("erasures"), null);
    delete document.querySelector("main").dataset.proves;
  }
  function take(name, file) {
    fill(name, file);
    changed();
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
    if (!file) {
      field.querySelector("input").value = "";
    } else if (name !== "value" && file.size < 300000) {
      // Only to be looked at; what is verified are the file's bytes.
      Promise.all([file.text(), packing(file)]).then(([text, form]) => { if (files[name] === file && !form) area.value = text; }, () => {});
    }
  }
  // A file that was dropped on no field goes where it looks like it belongs; the page shows where that is. Whom to trust is
  // the user's own choice: a file that came along with a receipt, or later, does not make it.
  async function guess(file) {
    const head = await unpackedStart(file, 65536);
    if (head.trimStart().startsWith("c2sp.org/tlog-proof")) return "receipt";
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
    return form ? ` “${file.name}” is packed with ${form}. If it holds a receipt or evidence file, unpack it and give that.` : "";
  }
  const refuseValue = (refused, value, hint) => refuse(refused,
    `${refused.length > 1 ? `“${value.name}”` : "this"} does not begin like a receipt or evidence file, and no value is needed here.`,
    hint || "Drop one evidence file alone, exactly as it was made.");
  const notUnpacked = (file, form) => verdict("unreadable", "Not checked: the file is packed",
    `“${file.name}” is packed with ${form}. This page unpacks only an evidence file in one whole gzip stream.`,
    "Unpack it, and give the file that is in it. If that fails, ask for it again.");
  let drops = 0;
  async function takeDrop(dropped, field) {
    const drop = drops += 1;
    if (field && field !== "key" && dropped.length === 1) return take(field, dropped[0]);
    const names = await Promise.all(dropped.map((file) => guess(file).catch(() => "value")));
    const [receipts, values, trusts] = ["receipt", "value", "trust"].map((name) => dropped.filter((_, place) => names[place] === name));
    const hint = await unpackHint(values[0]).catch(() => "");
    if (drop !== drops) return;
    const trusted = files.trust || at("trust").value !== "";
    const isTooMany = receipts.length > 1 || values.length > 1;
    if (isTooMany || (values.length && !receipts.length && trusted && at("value").offsetParent === null)) {
      const run = outdated();
      if (isTooMany) {
        refuse(dropped, "this page checks one receipt or evidence file at a time, with at most one value.",
          "Drop them one by one. If a value looks like a receipt, drop it on the field “Value”.");
      } else {
        refuseValue(dropped, values[0], hint);
      }
      return inTurn(run, () => {});
    }
    if (receipts.length) fill("receipt", receipts[0]);
    if (values.length) fill("value", values[0]);
    if (trusts.length && dropped.length === 1 && !trusted) {
      fill("trust", trusts[0]);
    } else if (trusts.length) {
      at("left-out").textContent = trusts.map((file) => `“${file.name}” names whom to trust and was not taken. `).join("")
        + "If you have it from somewhere other than the receipt, drop it alone on the field “Whom you trust”.";
      at("left-out").hidden = false;
    }
    changed();
  }

  // --- Showing ---

  const bytesText = (count) => `${count.toLocaleString("en")} ${count === 1 ? "byte" : "bytes"}`;
  const secondsText = (seconds) => timeText(`${seconds}000`).replace(".000", "");
  function element(tag, text, properties) {
    const made = Object.assign(document.createElement(tag), properties);
    if (text !== undefined) made.textContent = text;
    return made;
  }
  function verdict(kind, title, text, hint) {
    at("verdict-title").textContent = title;
    at("verdict-text").textContent = text;
    at("verdict-hint").textContent = hint || "";
    at("verdict-hint").hidden = !hint;
    at("verdict").dataset.verdict = kind;
    if (!["checking", "open", "valid"].includes(kind)) at("absent").hidden = at("gaps").hidden = at("erasures").hidden = true;
    document.querySelector("main").toggleAttribute("data-waiting", kind === "waiting" && at("trusted").hidden);
  }
  function list(id, pairs) {
    const rows = pairs.filter(([, text]) => text !== null && text !== "");
    at(id).querySelector("dl").replaceChildren(...rows.flatMap(([name, text, code]) =>
      [element("dt", name), element("dd", text, { className: code ? "code" : "" })]));
    at(id).hidden = rows.length === 0;
  }
  function hide() {
    for (const id of ["coverage", "names", "remarks", "warnings", "evidence", "steps", "answer", "entry", "ledger", "trusted", "results"]) at(id).hidden = true;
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

  const HINTS = {
    receipt: "This is not a receipt, or it was changed or damaged in transit.",
    inclusion: "The receipt was changed: this entry, this index and this proof do not belong to this checkpoint.",
    origin: "Is the key or policy you gave the one of the ledger that made this receipt?",
    signature: "Is the key or policy the one of this ledger, and of that time? After a key rotation, older files need the policy of their date. If it is the right one, the checkpoint was not signed by those you trust.",
    later: "Everything held, but the entry is of a later format. A newer version of this page may read it.",
    key: "The receipt is valid, but for the entry shown below and not for the key you gave.",
    question: "It may be a true answer, but to another question than the one about the key you gave.",
    state: "The checkpoint does not end with a state, so there may be a newer one.",
    complete: "Something was left out or changed: do not trust this file.",
    version: "The answer shows another entry than the latest version.",
    value: "The entry is in the ledger, but with another value, or the receipt’s salt or metadata were changed.",
  };
  const notCosigned = (quorum) => verdict("unreadable", "Not verified: a cosignature is missing", sentence(quorum),
    "If nodes have changed, use the policy of the file’s date. A witness or a node may have been away, too. But a witness also refuses to cosign a changed "
    + "history. Ask for the file again; if the cosignature stays missing, ask that witness why.");
  let runs = 0;
  let last = Promise.resolve();
  // What was said is about other inputs from now on: checks in progress end without a word.
  function outdated() {
    runs += 1;
    at("results").hidden = true;
    verdict("checking", "Checking", "One moment.");
    document.body.dataset.settled = "";
    return runs;
  }
  function changed() {
    const run = outdated();
    inTurn(run, check);
  }
  // The verifier reads one file at a time.
  function inTurn(run, work) {
    last = last.then(() => (run === runs ? work(run) : undefined)).catch((error) => {
      if (run !== runs) return;
      hide();
      if (error instanceof UnpackError) return notUnpacked(files.receipt, "gzip");
      verdict("unreadable", "The check could not be made", String((error && error.message) || error),
        "Nothing is proved. If it happens again, use `scribe verify`.");
    }).then(() => { if (run === runs) document.body.dataset.settled = "yes"; });
  }
  async function check(run) {
    const evidence = await evidenceFile();
    const packed = !evidence && files.receipt && await packing(files.receipt);
    const kind = await otherKind(files.receipt || new Blob([at("receipt").value]));
    const valueHint = await unpackHint(files.value);
    const [receipt, trustText] = [evidence || packed || await read("receipt"), plainText(await read("trust"))];
    if (run !== runs) return; // something else is being checked by now
    document.querySelector("main").toggleAttribute("data-evidence", Boolean(evidence));
    const keyText = at("key").value;
    const valueFile = files.value || (at("value").value === "" ? null : new Blob([encode(at("value").value)]));
    // The field is in sight as long as it holds something.
    at("value").closest(".field").toggleAttribute("data-filled", Boolean(valueFile));
    hide();
    if (kind === "is a CSV table") {
      return verdict("unreadable", "Not checked", "This is a CSV table, which has no proofs.", "Ask for the signed result: a file that ends in .evidence.");
    }
    if (kind) return verdict("unreadable", "Not checked", `This ${kind}, which this page does not read.`, "Check it with `scribe verify`.");
    if (packed) return notUnpacked(files.receipt, packed);
    let trust = null;
    if (trustText) {
      if (!put(TRUST, trustText)) {
        return verdict("unreadable", "Cannot read whom you trust", "That is longer than any key or policy.");
      }
      exports.read_trust();
      trust = answer();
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
    if (!evidence && !put(RECEIPT, receipt)) {
      showSteps("receipt", []);
      return verdict("mismatch", "Does not match", `A receipt has at most ${bytesText(exports.longest(RECEIPT) - 1)}, `
        + `this has ${bytesText(receipt.length)}.`, HINTS.receipt);
    }
    const skipped = [...(keyText === "" ? ["key"] : []), ...(valueFile ? [] : ["value"])];
    const key = encode(keyText);
    if (keyText !== "" && !put(KEY, key)) {
      return verdict("unreadable", "Cannot read the entry key", "That is longer than any key.");
    }
    if (evidence) return checkEvidence(evidence, trust, keyText !== "", valueFile, valueHint, run);
    exports.verify(keyText === "" ? 0 : 1);
    const found = answer();
    showTrusted(trust, found);
    if (found.entry) showEntry(found.entry, null);
    if (found.checkpoint) showLedger(found.checkpoint);
    if (found.answer && found.ok) showAnswer(found.answer);
    const steps = found.answer ? ANSWER_STEPS : STEPS;
    if (found.answer && keyText === "") skipped.push("question");
    if (!found.ok) {
      showSteps(found.step, skipped, steps);
      if (found.unmet) return notCosigned(found.unmet);
      return verdict("mismatch", "Does not match", sentence(found.error), HINTS[found.step]);
    }
    let metadata = null;
    if (valueFile) {
      metadata = await checkValue(valueFile, run);
      if (!metadata) return; // something else is being checked by now
      if (!metadata.ok) {
        showSteps("value", skipped, steps);
        return verdict("mismatch", "Does not match", sentence(metadata.error), HINTS.value + valueHint);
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
  // Returns the verifier's last answer; nothing if something else is being checked by now. `table` gets the parts of the CSV file.
  async function readEvidence({ file, hasKey }, run, tell, table) {
    put(MAY_LACK, encode(["absent", "gaps"].flatMap((id) => acceptedOffers(at(id))).join("\n")));
    put(ERASURES, encode(at("erasures").querySelector(":checked")?.value ?? ""));
    put(COLUMNS, encode(results.columns.join("\n")));
    exports.evidence_begin(Boolean(table));
    let found = answer(), told = 0;
    if (!found.ok) return found;
    for await (const [piece, share] of unpackedPieces(file, PIECE_BYTES)) {
      if (run !== runs) return;
      if (!put(PIECE, piece)) throw new Error("a piece of the file is too long");
      exports.evidence_piece();
      found = answer();
      if (!found.ok) break;
      if (found.csv) table.push(new Blob([found.csv]));
      // In steps, because a screen reader says each one.
      const percent = 5 * Math.floor(share * 20);
      if (percent > told && percent < 100) {
        told = percent;
        tell(percent, found.results);
      }
    }
    if (run !== runs) return;
    if (found.ok) {
      exports.evidence_end(hasKey ? 1 : 0);
      found = answer();
      if (found.csv) table.push(found.csv);
    }
    return found;
  }
  // The file's sender must not choose the name of a saved value, which may be a program.
  const ENDINGS = new Map([["application/pdf", "pdf"], ["application/json", "json"], ["text/plain", "txt"], ["image/png", "png"],
    ["image/jpeg", "jpg"]]);
  let listed = null; // what the table of results is about
  // The table may lack rows of a large file, so the page verifies the file again.
  async function save(run) {
    const table = [], say = (text) => { at("save").textContent = text; };
    const found = await readEvidence(listed, run, (percent) => say(`Saving: ${percent} %`), table).finally(() => say("Save as CSV"));
    if (!found) return;
    if (!found.ok) throw new Error(sentence(found.error));
    if (found.proves === "entry") {
      const bytes = new Uint8Array(found.value_hex.length / 2).map((_, place) => parseInt(found.value_hex.slice(2 * place, 2 * place + 2), 16));
      const ending = ENDINGS.get(found.metadata.content_type.split(";")[0]) ?? "value";
      return download([bytes], "application/octet-stream", `${found.entry.index}.${ending}`);
    }
    download(table, "text/csv", found.signed?.lists_undecided ? "undecided.csv" : "results.csv");
    if (found.csv_note) at("results-count").append(` In the saved file: ${found.csv_note}`);
  }
  function download(parts, type, name) {
    const href = URL.createObjectURL(new Blob(parts, { type }));
    element("a", undefined, { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60000);
  }
  async function checkEvidence(file, trust, hasKey, valueFile, valueHint, run) {
    listed = { file, hasKey };
    const found = await readEvidence(listed, run, (percent, count) =>
      verdict("checking", "Checking", `${percent} % of the file is read: ${grouped(count)} results so far.`));
    if (!found) return;
    if (!found.ok) {
      if (found.unmet) return notCosigned(found.unmet);
      if (found.too_few_signers) {
        return verdict("unreadable", "Not verified: too few nodes have signed", sentence(found.error),
          "This alone shows no change: a node may have been away, so ask for the file again. If nodes have joined or left, use the "
          + "policy of the file’s time.");
      }
      if (found.other_ledger_key) {
        return verdict("unreadable", "Not verified: the policy has another ledger key", sentence(found.error),
          "The file may be from before or after a change of the ledger’s key, or a stranger’s. Only the policy of the file’s date can tell.");
      }
      if (found.later) return verdict("unreadable", "Needs a newer version of this page", sentence(found.error), "Nothing is proved.");
      const hint = found.step === "key" ? HINTS.question : ["origin", "signature"].includes(found.step) ? HINTS[found.step]
        : "The file was cut off, damaged or changed, perhaps only by an editor that saved it: do not trust it, and ask for it again.";
      return verdict("mismatch", "Does not match", sentence(found.error), hint);
    }
    if (valueFile && found.proves !== "entry") {
      if (isValueForFile) return refuseValue([files.receipt, valueFile].filter(Boolean), valueFile, valueHint);
      fill("value", null); // left over from an earlier file
    }
    showLedger(found.checkpoint);
    showTrusted(trust, found);
    document.querySelector("main").dataset.proves = found.proves ?? "";
    if (found.proves === "query") return showSigned(found);
    if (found.proves === "entry") return showOneValue(found, hasKey, valueFile, valueHint, run);
    const cosigners = found.cosigned.map(({ name }) => name);
    showWarnings(warnings(found, cosigners));
    list("evidence", facts(found, cosigners));
    const { search, question, fields } = found;
    results.show({ total: found.results, about: question.about, listsUndecided: false,
      timeName: search?.time_field ?? "Appended", columns: [], fields });
    verdict(...headline(found), claimText(found),
      `As of the first ${grouped(found.at)} entries. Is this the question you mean? A true answer to another one would be valid, too.`);
  }
  function showWarnings(texts) {
    at("warnings").querySelector("ul").replaceChildren(...texts.map((text) => element("li", text)));
    at("warnings").hidden = !texts.length;
  }
  function showSigned({ signed, fields, listed: total }) {
    showBasis(at("coverage"), at("names"), signed);
    showOffers(at("absent"), signed.absent.map(fieldOffer));
    showOffers(at("gaps"), signed.gaps.map(gapOffer));
    showErasures(at("erasures"), signed.acceptable_erasures);
    showWarnings(signedWarnings(signed));
    list("evidence", signedFacts(signed));
    results.show({ total, about: signed.prefix, timeName: signed.is_described ? "Time" : signed.time_field ?? "Appended",
      listsUndecided: signed.lists_undecided, columns: signed.columns, fields });
    verdict(...signedHeadline(signed), "", `${signed.is_described ? "Whoever made this file chose its question and its descriptions. " : ""}`
      + "Is this the question you mean? A true answer to another one would be valid, too.");
    const spans = (texts) => texts.map((text) =>
      element("span", text.replace(/^- /, ""), { className: text.startsWith("- ") ? "description" : "sentence" }));
    // The logs stand between the two parts of the verdict.
    const isSplit = signed.coverage.logs.length > 0;
    at("verdict-text").replaceChildren(...spans(isSplit ? signed.head : [...signed.head, ...signed.tail]));
    at("remarks").querySelector("div").replaceChildren(...spans(isSplit ? withDescriptionsLast(signed.tail) : []));
    at("remarks").hidden = !isSplit;
  }
  async function showOneValue({ entry, metadata }, hasKey, valueFile, valueHint, run) {
    const compared = valueFile && await checkValue(valueFile, run);
    if (run !== runs) return;
    showEntry(entry, metadata);
    if (compared && !compared.ok) {
      return verdict("mismatch", "Does not match", sentence(compared.error), `The file is valid, but does not have the value you gave.${valueHint}`);
    }
    const isPut = entry.kind === "put";
    results.show({ total: isPut ? "1" : "0", about: entry.key, timeName: "Appended", listsUndecided: false, columns: [], fields: [] });
    at("results").querySelector("h2").textContent = "The value";
    verdict("valid", isPut ? "Valid: in the ledger, with this value" : "Valid: this entry DELETED the key",
      `Entry ${entry.index} of ${entry.key}, ${isPut ? "with its value" : "which DELETED the key"}. A newer version may exist.`,
      (isPut ? "You can save the value below. " : "") + (hasKey ? "" : "Is this the entry you mean? The file of another one would be valid, too."));
  }
  async function checkValue(file, run) {
    exports.value_begin(file.size);
    const begun = answer();
    if (!begun.ok) return begun;
    for (let place = 0; place < file.size; place += PIECE_BYTES) {
      const piece = new Uint8Array(await file.slice(place, place + PIECE_BYTES).arrayBuffer());
      if (run !== runs) return null;
      if (!put(PIECE, piece)) throw new Error("a piece of the value is too long");
      exports.value_piece();
      if (file.size > 64 * PIECE_BYTES && place % (16 * PIECE_BYTES) === 0) {
        verdict("checking", "Checking", `The value is read: ${Math.floor(place / file.size * 100)} %.`);
      }
    }
    exports.value_end();
    return answer();
  }
  const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

  // --- Wiring ---

  for (const field of document.querySelectorAll(".field")) {
    const name = field.dataset.field;
    at(name).addEventListener("input", changed);
    if (name === "key") continue;
    const row = element("div", undefined, { className: "file" });
    const input = element("input", undefined, { type: "file", id: `${name}-file` });
    const label = element("label", "Choose a file", { className: "choose", htmlFor: input.id });
    label.append(element("span", ` for ${name}`, { className: "out-of-sight" }));
    const remove = element("button", "Remove", { type: "button", hidden: true });
    input.addEventListener("change", () => { if (input.files[0]) take(name, input.files[0]); });
    remove.addEventListener("click", () => { take(name, null); at(name).focus(); });
    row.append(element("span", "", { className: "name" }), input, label, remove);
    field.append(row);
  }
  for (const id of ["absent", "gaps", "erasures"]) at(id).addEventListener("input", changed);
  at("receipt").addEventListener("input", forgetFile);
  for (const id of ["save", "save-value"]) at(id).addEventListener("click", () => inTurn(runs, save));
  at("print").addEventListener("click", () => print());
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
    outdated();
    at("left-out").hidden = true;
    const field = event.target.closest && event.target.closest("[data-field]");
    takeDrop([...event.dataTransfer.files], field?.dataset.field);
  });
  start().then(changed, (error) => verdict("unreadable", "The verifier does not start", String(error),
    "This browser may be too old, or forbid WebAssembly. Nothing is proved."));
})();
