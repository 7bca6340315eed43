// The verdict on an evidence file that a user has dropped on the Ledger page.
import { byWhat, command, doubtful, entries, html, many, quoted, rememberFile, shown, trustedForFiles, verdict, visible } from "./common.js";
import { verifierOffer } from "./conclusive.js";
import { checkEvidence, evidenceVerdict } from "./handover.js";
import { verifyHistory } from "./history.js";
import { VerificationError } from "../verify.js";

const FIRST_LINE_MAX = 64 * 1024;

/**
 * @param {import("./who.js").App} app
 * @param {File} file
 */
async function historyVerdict(app, file) {
  try {
    const { key, hasValues, at, versions, erased, checkpoint } =
      await verifyHistory(new Uint8Array(await file.arrayBuffer()), await trustedForFiles(app.ledger));
    const state = await rememberFile(app.ledger, checkpoint.note);
    const values = !hasValues ? "The file has no values." : erased ? `${many(erased, "value is", "values are")} erased or lost.` : "Each version has its value.";
    return () => doubtful(state, "") || verdict(erased || !versions ? "wait" : "good", `Valid: the file proves a history of ${many(versions, "version")}`, html`
      <p>These are all versions of <b class="code">${shown(key)}</b> in the first ${entries(at)}. Newer ones may exist.
        ${versions ? values : "The key may be mistyped."}</p>
      <p>Signed by ${visible(checkpoint.origin)}. Checked here, ${byWhat()}</p>`);
  } catch (failed) {
    if (failed instanceof VerificationError) return () => evidenceVerdict({ failed });
    throw failed;
  }
}

/**
 * Returns a function that draws the verdict, because a fork that is found later changes it.
 * @param {import("./who.js").App} app
 * @param {File} file
 * @param {AbortSignal} signal
 * @returns {Promise<() => unknown>}
 */
export async function verdictOnFile(app, file, signal) {
  const [firstLine] = (await file.slice(0, FIRST_LINE_MAX).text()).split("\n");
  const version = /"scribe_evidence":\s*(\d+)/.exec(firstLine)?.[1];
  if (version === "1" && /"proves":\s*"history"/.test(firstLine)) return historyVerdict(app, file);
  if (version === "2") {
    return () => verdict("wait", "Not verified here", html`${verifierOffer()}<p>Or run this command with the ledger’s policy:</p>
      ${command(`scribe verify ${quoted(`./${file.name}`)} --policy policy.txt`)}`);
  }
  const checked = await checkEvidence(app, file, { signal, isDropped: true });
  return () => evidenceVerdict(checked);
}
