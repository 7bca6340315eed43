// What this tab may do, and its token.
import { ask, BASE, button, commands, facts, folderLink, get, html, isStaff, keyLink, note, nothing, Page, problem, sentence, Task, token } from
  "../lib/common.js";

const HERE = /^(localhost|127\.[\d.]+|\[::1\])$/;
const names = (list = [], all) => (all ? "every key" : list.length ? list.map((name) =>
  html`${name.endsWith("/") ? "below " : ""}<a class="code" href=${name.endsWith("/") ? folderLink(name) : keyLink(name)}>${name}</a> `)
    : "nothing");

function rights({ principal, operator, closed }) {
  if (operator) return note("good", "You are an operator.", "You may do everything.");
  if (!principal) {
    if (closed) return note("wait", "This ledger is closed.", "Without a token you see only what is public.");
    const who = HERE.test(BASE.hostname) ? "Every program on this machine" : "Everyone who reaches this address";
    return note("wait", "This ledger is open.", `${who} can read and write everything. The first “scribe access add” closes it.`);
  }
  const { id, principal: { name, read, write, read_all: readAll, write_all: writeAll, audit, status } } = principal;
  return facts([["You are", `${name} (p${id})`], ["May read", names(read, readAll)], ["May write", names(write, writeAll)],
    ["May also see", [audit && "all keys, authors and times", status && "metrics and the cluster’s state"].filter(Boolean).join("; ")
      || "nothing"]]);
}

export class Access extends Page {
  title = "Access";
  task = new Task(this.app);

  open() {
    // What is refused without a token needs no second question.
    if (!this.app.refused || token.get()) return this.task.run((signal) => get("v1/access/self", { signal }));
  }
  async use(text) {
    // `scribe access add --url` prints the token inside an address.
    token.set(text && (/scribe_\w+/.exec(text)?.[0] || text));
    this.task.value = this.task.error = null;
    await this.app.load();
    this.app.open();
  }

  /** `reason`: why no other page can be shown. */
  view(reason = null) {
    const { value } = this.task;
    const has = token.get();
    const refusal = this.task.error || reason;
    return html`<div class="start"><h1>${reason ? "This ledger asks who you are" : "Access"}</h1>
      ${refusal?.status === 401 ? note("wait", sentence(refusal.message), has ? "Paste another one."
        : "Paste the one that an operator gave you.") : refusal ? problem(refusal) : value ? rights(value) : nothing}
      ${ask(has ? "Another token" : "Token", "token", "scribe_…", "Use it", (text) => this.use(text))}
      <p class="soft">It stays in this tab, and is sent to this node only. ${has ? button("Forget it", () => this.use(null)) : nothing}</p>
      ${reason || !isStaff() ? nothing : html`<section class="commands"><h2>On the node’s machine</h2>${commands([
        ["Admit an application, and print its token", "scribe access add shop --read orders/ --write orders/"],
        ["See who may do what", "scribe access list"],
        ["Take all rights away again", "scribe access revoke shop"],
      ])}</section>`}</div>`;
  }
}
