// What this tab may do, and its token.
import { ask, BASE, button, commands, facts, folderLink, get, html, isStaff, keyLink, moment, note, nothing, Page, principal, problem, sentence, Task,
  token, visible } from "../lib/common.js";
import { providers, session, signIn, signOut, useToken } from "../lib/sign-in.js";

const HERE = /^(localhost|127\.[\d.]+|\[::1\])$/;
const names = (list = [], all) => (all ? "every key" : list.length ? list.map((name) =>
  html`${name.endsWith("/") ? "below " : ""}<a class="code" href=${name.endsWith("/") ? folderLink(name) : keyLink(name)}>${name}</a> `)
    : "nothing");

function rights({ principal: known, operator, closed, identity }) {
  if (operator) return note("good", "You are an operator.", "You may do everything.");
  if (!known) {
    if (closed) return note("wait", "This ledger is closed.", "Without a token you see only what is public.");
    const who = HERE.test(BASE.hostname) ? "Every program on this machine" : "Everyone who reaches this address";
    return note("wait", "This ledger is open.", `${who} can read and write everything. The first “scribe access add” closes it.`);
  }
  const { id, principal: { name, read, write, read_all: readAll, write_all: writeAll, audit, status } } = known;
  return facts([["You are", `${name} (p${id})`], ["May read", names(read, readAll)], ["May write", names(write, writeAll)],
    ["May also see", [audit && "all keys, authors and times", status && "metrics and the cluster’s state"].filter(Boolean).join("; ")
      || "nothing"],
    ...identity ? [["Signed in", `as ${visible(identity.sub ?? "a reader without a name")} of ${identity.issuer}, until ${moment(identity.expires_ms)}`]] : []]);
}

function actAs(/** @type {string | null} */ name) {
  principal.set(name);
  location.reload();
}
const choice = (/** @type {string[]} */ all) => html`<div class="start"><h1>Choose what you are here for</h1>
  <p class="lead">Your sign-in matches several principals. Their permissions are never combined.</p>
  <p class="row">${all.map((name) => button(name, () => actAs(name), "main"))} ${button("Sign out", signOut)}</p></div>`;
const endedLink = (/** @type {Error} */ refusal, wayBack = "") => html`<div class="start"><h1>This link does not open the log</h1>
  ${note("wait", sentence(refusal.message), "Go back to the application that gave you the link, and open the log from there.")}
  ${wayBack ? html`<p><a class="button main" href=${wayBack}>Back to ${new URL(wayBack).host}</a></p>` : nothing}</div>`;

function signInButtons(/** @type {import("../lib/sign-in.js").Provider[]} */ all) {
  const away = all.filter((provider) => !provider.authorization_endpoint || !provider.token_endpoint);
  return html`<p class="row">${all.map((provider) =>
    button(all.length > 1 ? `Sign in with ${provider.name}` : "Sign in", () => signIn(provider), "main", away.includes(provider)))}</p>
    ${away.map(({ issuer }) => note("wait", `This node does not know where to sign in at ${issuer}.`, "“scribe access list” on its machine says why."))}`;
}

export class Access extends Page {
  title = "Access";
  task = new Task(this.app);
  providers = new Task(this.app);

  get valuesUnder() {
    return null;
  }
  open() {
    this.providers.run(providers);
    // What is refused without a token needs no second question.
    if (!this.app.refused || token.get()) return this.task.run((signal) => get("v1/access/self", { signal }));
  }
  async use(text) {
    // `scribe access add --url` prints the token inside an address.
    useToken(text && (/eyJ[\w.-]+|scribe_\w+/.exec(text)?.[0] || text));
    this.task.value = this.task.error = this.app.kept = null;
    await this.app.load();
    this.app.open();
  }

  /** `reason`: why no other page can be shown. */
  view(reason = null) {
    const { value } = this.task;
    const has = token.get();
    const refusal = this.task.error || reason;
    const { isLink, failure, wayBack } = session.get();
    if (refusal?.principals) return choice(refusal.principals);
    if (isLink && refusal?.status === 401) return endedLink(refusal, wayBack);
    const offered = value?.identity && !refusal ? [] : this.providers.value ?? [];
    const next = offered.length ? "Sign in, or paste a token." : has ? "Paste another one." : "Paste the one that an operator gave you.";
    const isJwt = has?.includes(".");
    return html`<div class="start"><h1>${reason ? "This ledger asks who you are" : "Access"}</h1>
      ${failure ? problem({ message: `the sign-in has failed: ${failure}` }) : nothing}
      ${refusal?.status === 401 && !isJwt ? (offered.length && !has ? nothing : note("wait", sentence(refusal.message), next))
        : refusal ? problem(refusal) : value ? rights(value) : nothing}
      ${principal.get() && !refusal ? html`<p>${button("Act as another principal", () => actAs(null))}</p>` : nothing}
      ${offered.length ? signInButtons(offered) : nothing}
      ${ask(has ? "Another token" : offered.length ? "Or use a token" : "Token", "token", "scribe_…", "Use it", (text) => this.use(text))}
      <p class="soft">It stays in this tab, and is sent to this node only.
        ${isJwt ? button("Sign out", signOut) : has ? button("Forget it", () => this.use(null)) : nothing}</p>
      ${reason && !has ? html`<p class="soft">If an application’s link has opened this log, it works only in its own tab. Return to that tab, or
        open the log from the application again.</p>` : nothing}
      ${reason || !isStaff() ? nothing : html`<section class="commands"><h2>On the node’s machine</h2>${commands([
        ["Admit an application, and print its token", "scribe access add shop --read orders/ --write orders/"],
        ["See who may do what", "scribe access list"],
        ["Revoke all permissions", "scribe access revoke shop"],
      ])}</section>`}</div>`;
  }
}
