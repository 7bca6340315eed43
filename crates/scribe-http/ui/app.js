// The console: reads the address, shows its page, and keeps what all pages need.
import { button, count, date, getHashes, html, isStaff, json, learnRights, link, me, note, nothing, problem, remember, render, sleep, token, trust,
  visible } from "./lib/common.js";
import { newlyErased } from "./lib/erased.js";
import { claimsOf, finishSignIn, noteAccepted, session, signInAgain, signOut, takeLink } from "./lib/sign-in.js";
import { Access } from "./pages/access.js";
import { Append } from "./pages/append.js";
import { Cluster } from "./pages/cluster.js";
import { Entries } from "./pages/entries.js";
import { Entry } from "./pages/entry.js";
import { Erasures } from "./pages/erasures.js";
import { Key } from "./pages/key.js";
import { Keys } from "./pages/keys.js";
import { Ledger } from "./pages/ledger.js";
import { Live } from "./pages/live.js";
import { Search } from "./pages/search.js";
import { Start } from "./pages/start.js";

const PAGES = {
  start: Start, search: Search, keys: Keys, key: Key, append: Append, entries: Entries, entry: Entry, live: Live, ledger: Ledger,
  cluster: Cluster, access: Access, erasures: Erasures,
};
const MENU = ["Search", "Keys", "Entries", "Live", "Ledger", "Cluster", "Access"];
const CUSTOMER_MENU = ["Search", "Keys", "Live", "Ledger"];
const BELOW = { key: "keys", append: "keys", entry: "entries", erasures: "entries" };
const EVERY = 1000;

const productName = () => visible(session.get().title ?? "Scribe Ledger");

const app = {
  /** The newest answer of `GET /v1/ledger`. */
  ledger: null,
  /** What a page has read and keeps for the Back button. An erasure drops it. */
  kept: null,

  refresh() {
    // A timer, not an animation frame: those stop in a tab that is not looked at.
    app.drawing ||= setTimeout(() => {
      app.drawing = 0;
      render(app.exported ? app.page.view() : shell(), document.body);
    });
  },
  /** Returns whether the console is now up to date. */
  async load() {
    try {
      const ledger = await getHashes("v1/ledger");
      await learnRights(ledger.origin);
      Object.assign(app, { ledger, error: null });
      if (me.identity) noteAccepted();
      // The first answer, or another ledger took this one's place, or the last comparison got no answer.
      if (trust.origin !== app.ledger.origin || trust.state === "uncompared") remember(app.ledger);
      app.dropErased(await newlyErased(ledger.tree_size));
      app.refresh();
      return true;
    } catch (error) {
      if (error.status === 401 && !error.principals && await signInAgain()) await new Promise(() => {});
      app.error = error;
      // The page's scans and its watch end with the token.
      if (app.refused) {
        app.page?.close();
        app.page = app.route = null;
        app.name();
        gate.open();
      }
      app.refresh();
      return false;
    }
  },
  /** Values are held only by the page and by `kept`. So a page that may have an erased one is replaced, and reads everything again. */
  dropErased(beginnings) {
    if (!beginnings.length) return;
    app.kept = null;
    const { page } = app, keys = page?.valuesUnder ?? null;
    if (keys === null || (typeof keys === "string" && !beginnings.some((erased) => erased.startsWith(keys) || keys.startsWith(erased)))) return;
    page.close();
    app.page = new page.constructor(app);
    app.renewed = true;
    app.page.open({ ...app.shownRoute, isRenewal: true });
  },
  /** A page may have rewritten its address, as the search does with its time and its columns. */
  get shownRoute() {
    const route = currentRoute();
    return route.name === app.route.name ? route : app.route;
  },
  /** The node asks for a token before it says anything. */
  get refused() {
    return [401, 403].includes(app.error?.status);
  },
  go(address) {
    if (location.hash === address) app.open();
    else location.hash = address;
  },
  async open() {
    // Nothing of the customer before stays in the page.
    if (takeLink()) return location.reload();
    if (app.refused) return;
    const route = currentRoute();
    if (!Object.hasOwn(PAGES, route.name)) {
      const asked = location.hash;
      route.name = await firstPage();
      if (location.hash !== asked) return;
    }
    const Kind = PAGES[route.name];
    if (!(app.page instanceof Kind)) {
      app.page?.close();
      app.page = new Kind(app);
      scrollTo(0, 0);
      // People who hear the page go on where the new one begins.
      document.querySelector("main")?.focus();
    }
    Object.assign(app, { route, renewed: false });
    app.page.open(route);
    app.name();
    app.refresh();
  },
  name() {
    document.title = [app.page?.title, productName()].filter(Boolean).join(" – ");
  },
};
const gate = new Access(app);

/** The newest events. The tutorial is for an empty ledger, and the keys are for those who see names but no values. */
async function firstPage() {
  const { read_all: readsAll, write_all: writesAll, read, audit } = me.rights;
  if (!readsAll) return !read?.length && (audit || me.id < 0) ? "keys" : "search";
  const found = writesAll && await json("v1/keys", { query: { limit: 1 } }).catch(() => null);
  return found && !found.keys.length && !found.next ? "start" : "search";
}

function currentRoute() {
  const [, name, text, search] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/.exec(location.hash);
  return { name, text: decode(text), query: new URLSearchParams(search) };
}
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Who is signed in. */
function reader() {
  const { customer, sub, records_reads: recordsReads } = me.identity, { email, preferred_username: login } = claimsOf(token.get());
  return html`<p class="reader">${customer ? html`Log of <b>${customer}</b>` : html`<a href="#/access">${visible(String(email ?? login ?? sub ?? me.rights.name))}</a>`}
    ${recordsReads ? "· your reads are recorded" : nothing} ${button("Sign out", signOut)}</p>`;
}
function head({ ledger, route, refused }) {
  const current = BELOW[route?.name] ?? route?.name;
  const menu = refused ? [] : me.identity?.customer ? CUSTOMER_MENU : MENU.filter((word) => word !== "Cluster" || me.rights.status);
  const { wayBack } = session.get();
  return html`<header>${wayBack ? html`<a class="back" href=${wayBack}>← ${new URL(wayBack).host}</a>` : nothing}
    <a class="brand" href="#/"><b>${productName()}</b> <span>${ledger?.origin}</span></a>
    <nav aria-label="Pages">${menu.map((word) => html`<a href="#/${word.toLowerCase()}"
      aria-current=${word.toLowerCase() === current ? "page" : nothing}>${word}</a>`)}</nav>
    ${ledger && !refused && isStaff() ? html`<ol class="counters" aria-label="How far the ledger is"><li>appended <b>${count(ledger.tree_size)}</b></li>
      <li>published <b>${count(ledger.published_size)}</b></li>
      ${ledger.archived_size === null ? nothing : html`<li>archived <b>${count(ledger.archived_size)}</b></li>`}</ol>`
        : nothing}${me.identity && !refused ? reader() : nothing}</header>`;
}
function warnings(page) {
  return html`${link.away ? note("bad", "The node is not responding.", "This page resumes automatically when it does.")
    : link.stale ? note("wait", "The connection is slow, or no majority of the nodes answers.",
      "You see what this node has, which may be old. Without a majority, nothing can be written.") : nothing}
    ${page instanceof Ledger ? nothing : trust.state === "fork" ? note("bad", "This ledger contradicts itself.",
      `What it shows now does not continue what this browser saw on
      ${date(trust.record.last)}.`, html` <a href="#/ledger">See both signatures</a>`)
      : trust.state === "recovered" ? note("bad", "This ledger was recovered from a loss.", "", html`<a href="#/ledger">See what is missing</a>`)
      : trust.state === "unsigned" ? note("bad", "The ledger’s key is not the one that this browser trusts.", "",
        html`<a href="#/ledger">See both keys</a>`)
        : ["behind", "uncompared"].includes(trust.state) ? note("wait", "This ledger was not compared with what this browser saw before.", "",
          html`<a href="#/ledger">See why</a>`) : nothing}`;
}
function shell() {
  const { error, ledger, page, refused } = app;
  return html`${head(app)}<main tabindex="-1">${warnings(page)}
    ${app.renewed && !refused ? html`<p class="soft facts" role="status">Values were erased in the ledger, so this page was read again.</p>` : nothing}
    ${refused ? gate.view(error) : !ledger ? (link.away ? nothing : problem(error)) : page ? page.view() : nothing}</main>`;
}

link.changed = () => {
  app.refresh();
  if (!link.away && app.route) app.page.open(app.shownRoute);
};
trust.changed = me.changed = app.refresh;
// The browser keeps pages for its Back button. Their values may be from before a sign-out or an erasure.
addEventListener("pagehide", () => { document.documentElement.style.display = "none"; });
addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
await finishSignIn();
takeLink();
await app.load();
if (app.error?.status === 404 && !app.error.code) {
  // No node: the ledger may lie beside this page as files.
  const { Export } = await import("./pages/export.js");
  app.exported = true;
  app.page = new Export(app);
  app.page.open();
} else {
  addEventListener("hashchange", app.open);
  // A hidden tab does not follow the ledger. It stays blank until it has caught up with the erasures.
  document.addEventListener("visibilitychange", async () => {
    document.body.classList.add("unchecked");
    if (!document.hidden && !app.refused) await app.load();
    setTimeout(() => document.body.classList.toggle("unchecked", document.hidden));
  });
  app.open();
  for (;;) {
    await sleep(EVERY);
    if (!document.hidden && !app.refused) await app.load();
  }
}
