// An exported ledger on a web server that is no node: checkpoint, entries and their proofs, from files alone.
import { askKey, block, button, canVerify, count, describe, facts, html, keyOf, many, moment, NO_CRYPTOGRAPHY, note, nothing, Page, pager, problem,
  shown, size, table, Task, textOf, verdict, when } from "../lib/common.js";
import { announcedKey, readCheckpoint, Tiles, WIDTH } from "../lib/tiles.js";
import { commitment, fromBase64, hashLeaf, parseLeaf, parseTrust, toHex, verifyCheckpoint, verifyInclusion } from "../verify.js";

const SHOWN = 4096;

export class Export extends Page {
  head = new Task(this.app);
  page = new Task(this.app);
  entry = new Task(this.app);

  async open() {
    await this.head.run(async () => {
      const text = await readCheckpoint();
      const [origin, length, root] = text.split("\n");
      const tiles = new Tiles(Number(length));
      return { text, origin, root: fromBase64(root), tiles, ...await this.judge(text, announcedKey(origin, await tiles.leaves(0))) };
    });
    if (this.head.value) this.turn(Math.ceil(this.head.value.tiles.size / WIDTH) - 1);
  }
  async judge(text, vkey) {
    if (!canVerify()) return { vkey };
    try {
      await verifyCheckpoint(text, parseTrust(vkey));
      return { vkey, signed: true };
    } catch (reason) {
      return { vkey, signed: false, reason };
    }
  }
  async trust(vkey) {
    Object.assign(this.head.value, await this.judge(this.head.value.text, vkey));
    this.set({ own: true });
  }
  turn(number) {
    this.page.run(async () => ({ number, leaves: await this.head.value.tiles.leaves(number) }));
  }
  verify(index, bytes) {
    scrollTo(0, 0);
    this.entry.run(async () => {
      const { tiles, root } = this.head.value;
      const hashes = await tiles.proof(index);
      verifyInclusion(hashLeaf(bytes), BigInt(index), BigInt(tiles.size), root, hashes);
      const leaf = parseLeaf(bytes);
      const opening = leaf?.kind === "put" ? await tiles.opening(index).catch(() => null) : null;
      const holds = !opening || toHex(commitment(opening.salt, opening.metadata, opening.value)) === toHex(leaf.commitment);
      return { index, leaf, value: opening?.value, holds, hashes: hashes.length };
    });
  }

  found() {
    const { value, error } = this.entry;
    if (error) return verdict("bad", "Does not match", error.message);
    if (!value) return nothing;
    const { index, leaf, value: bytes, holds, hashes } = value;
    const { signed, reason } = this.head.value;
    if (!signed) {
      return verdict(reason ? "bad" : "wait", "Not verified", html`<p>Entry ${count(index)} leads to the root hash of the checkpoint. But
        ${reason ? "this key did not sign that checkpoint" : "no signature was checked"}.</p>`);
    }
    if (!leaf) {
      return verdict("wait", "Not verified", html`<p>Entry ${count(index)} is in the ledger, but of a later format: it needs a newer
        version of this page.</p>`);
    }
    const title = !holds ? "The value is not the one that was written" : bytes ? "In the ledger, with this value" : "In the ledger";
    const kind = { put: "written", delete: "deleted", system: "written by the ledger itself" }[leaf.kind];
    return verdict(holds ? "good" : "bad", title, html`
      <p>Entry ${count(index)}${leaf?.key.length ? html`, <b class="code">${shown(keyOf(leaf.key))}</b>` : nothing},
        ${kind} ${moment(Number(leaf.timeMs))}${leaf.author.length ? ` by ${shown(keyOf(leaf.author))}` : ""}:
        ${many(hashes, "hash", "hashes")} lead from it to the root hash of the checkpoint.</p>
      ${bytes ? block("Value", textOf(bytes.length > SHOWN ? bytes.subarray(0, SHOWN) : bytes) ?? `${size(bytes.length)} that are not text`)
        : nothing}`);
  }
  entries({ number, leaves }) {
    const first = number * WIDTH;
    const rows = leaves.map((bytes, at) => {
      const leaf = parseLeaf(bytes);
      return html`<tr><td class="right">${count(first + at)}</td><td class="wide">${leaf ? when(Number(leaf.timeMs)) : "–"}</td>
        <td class="wide">${leaf?.author.length ? shown(leaf.author) : "–"}</td>
        <td class="code">${!leaf ? "not understood" : leaf.kind === "system" ? describe(leaf.subtype, leaf.body)
          : shown(keyOf(leaf.key))}${leaf?.kind === "delete" ? " (deleted)" : ""}</td>
        <td class="right">
          ${button(html`Verify<span class="unseen"> entry ${first + at}</span>`, () => this.verify(first + at, bytes))}</td></tr>`;
    });
    return html`<p class="soft">A row is this server’s word until you verify it.</p>
      ${table(["Entry|right", "Appended|wide", "Author|wide", "Key", "Proof|right"], rows.reverse())}
      ${pager(`Entries ${count(first)} to ${count(first + leaves.length - 1)}`,
        first + WIDTH < this.head.value.tiles.size && (() => this.turn(number + 1)), number > 0 && (() => this.turn(number - 1)))}`;
  }

  view() {
    const { value, error } = this.head;
    if (error) {
      return html`<main><h1>No ledger here</h1>${problem(error)}
        <p>This page shows a ledger that <code>scribe export --tiles DIR</code> wrote, if it lies in <code>DIR/ui/</code>.</p></main>`;
    }
    if (!value) return nothing;
    const { origin, signed, vkey, reason, text } = value;
    return html`<header><b>Scribe Ledger</b> exported</header><main><h1>${origin}</h1>
      ${signed ? note("good", "The checkpoint is signed.",
        `Checked here, by code that this server sent and with the key that ${this.own ? "you gave" : "these files name themselves"}.`)
        : reason ? note("bad", "The checkpoint is not signed by this key.", reason.message)
          : note("wait", "No signature was checked.", NO_CRYPTOGRAPHY)}
      <div class="halves"><div>${facts([["Key", vkey]])}
        ${askKey((key) => this.trust(key))}</div>${block("Checkpoint", text)}</div>
      <p class="soft">These are files, no node: nothing can be searched or appended. Values are here if they were exported with
        <code>--values</code>.</p>
      ${this.found()}${problem(this.page.error)}${this.page.value ? this.entries(this.page.value) : nothing}</main>`;
  }
}
