// How the nodes are. Nothing here changes the cluster: the page shows the command to run on a member.
import { commands, count, get, html, note, nothing, Page, problem, sentence, size, table, Task } from "../lib/common.js";

const EVERY = 2000;

function health({ reachable, error, catch_up: fetched, mending, not_ready: reason }, can = {}) {
  if (!reachable) return ["✗ no answer", error];
  const moving = fetched || mending;
  if (moving) return [fetched ? "… catching up" : "… repairing", `${size(moving.done_bytes)} of ${size(moving.total_bytes)}`];
  const lacks = Object.keys(can).filter((what) => can[what] === false).join(", ");
  if (reason) return [lacks ? `! cannot ${lacks}` : "! not ready", reason];
  return lacks ? [`! cannot ${lacks}`, "The leader’s log says why."] : ["✓ well", ""];
}
function summary({ members, leader, failures_tolerated: spare, warning }) {
  const voters = members.filter(({ role }) => role === "voter");
  const up = voters.filter(({ reachable }) => reachable).length;
  if (up <= voters.length / 2) return note("bad", "Nothing can be written.",
    `${up} of ${voters.length} voters answer, and more than half are needed.`);
  if (!leader) return note("bad", "Nothing can be written.", "This node hears no leader.");
  if (voters.length === 1) return note("wait", "One node.",
    "If it fails, the ledger stops until it is back. Three nodes tolerate one failure.");
  return warning ? note("wait", sentence(warning)) : note(spare ? "good" : "wait", `${up} of ${voters.length} voters answer.`,
    spare ? `${spare === 1 ? "One" : spare} of them may fail, and the ledger still accepts writes.`
      : "None of them may fail now, or nothing can be written.");
}

export class Cluster extends Page {
  title = "Cluster";
  task = new Task(this.app);

  get valuesUnder() {
    return null;
  }
  async open() {
    await this.task.run((signal) => get("v1/cluster", { signal }));
    // Closed meanwhile, or opened again: another run goes on.
    if (this.task.control && !this.task.busy) this.later(EVERY, () => this.open());
  }

  view() {
    const { value, error } = this.task;
    if (!value) return html`<h1>Cluster</h1>${problem(error)}`;
    const { members, leader, links = [] } = value;
    const equal = members.every((one) => members.every((other) => one.tree_size !== other.tree_size || one.root === other.root));
    return html`<h1>Cluster</h1>
      ${problem(error)}${summary(value)}
      ${table(["Node", "State", "Entries|right", "Lag|right", "Root hash|wide", "Address|wide", "Version|wide"], members.map((member) => {
        const [state, more] = health(member, links.find(({ node_id: id }) => id === member.node_id)?.can);
        return html`<tr><td><b>${member.node_id}</b>
          ${member.reachable && member.node_id === leader ? "leader" : member.role === "voter" ? "follower" : "learner"}</td>
          <td>${state}<br><small class="soft">${more}</small></td><td class="right">${count(member.tree_size)}</td>
          <td class="right">${count(member.lag)}</td>
          <td class="wide code">${member.root?.slice(0, 16) || "–"}</td><td class="wide">${member.http_addr}</td>
          <td class="wide">${member.version || "–"}</td></tr>`;
      }))}
      ${!equal ? note("bad", "Nodes with the same number of entries have different root hashes.",
        "Stop writing, and see docs/troubleshooting.md.")
        : members.length > 1 ? html`<p class="soft">✓ Nodes with the same number of entries have the same root hash.</p>` : nothing}
      <section class="commands"><h2>To change the cluster</h2>
        <p class="soft">Run these on a member’s machine. No web page can change a cluster.</p>
        ${commands([
          ["Let a new node join", "(umask 077; scribe cluster token > token)"],
          ["Make a learner a voter", "scribe cluster promote ID"],
          ["Put a new node in the place of a lost one", "scribe cluster replace LOST --by NEW"],
          ["Hand leadership on, before maintenance", "scribe cluster transfer ID"],
        ])}</section>`;
  }
}
