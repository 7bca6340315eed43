// Says why a file is rejected: first in words that need no knowledge of the formats, and then as the verifier puts it.

/**
 * @typedef {{step: string, error: string, unmet?: string | null, other_ledger?: string | null, later?: boolean,
 *   too_few_listed?: boolean, too_few_signers?: boolean, other_ledger_key?: boolean}} Refusal
 * @typedef {{kind: string, owners: {key_name: string}[], logs: {key_name: string}[]}} TrustedNames
 * @typedef {[kind: string, title: string, text: string, hint?: string]} Verdict
 */

export const sentence = (/** @type {string} */ text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

const CHANGED = "The file was cut off, damaged or changed, perhaps only by an editor that saved it: do not trust it, and ask for it again.";
/** By the step that failed, a title and a text. @type {Record<string, [string, string]>} */
const MISMATCHES = {
  receipt: ["Not valid", "This is not a receipt, or it was changed or damaged in transit."],
  signature: ["Not valid: not signed by those you trust",
    "Is the key or policy the one of this ledger, and of that time? After a key rotation, older files need the policy of their date. If it is the right one, do not trust this file."],
  later: ["Not verified", "The entry is of a later format. A newer version of this page may read it."],
  key: ["Does not match the key you gave", "The receipt is valid, but for the entry shown below and not for the key you gave."],
  question: ["Does not match the key you gave", "It may be a true answer, but to another question than the one about the key you gave."],
  state: ["Not valid", "The file does not show the ledger’s latest state at its time, so there may be a newer version."],
  complete: ["Not valid: the file was changed or damaged", "Something was left out or changed: do not trust this file."],
  value: ["Does not match the value you gave", "The entry is in the ledger, but with another value, or the receipt’s salt or metadata were changed."],
};

/**
 * Red is for a file that cannot be what its signers wrote. A file that may only need another key or a newer page is amber.
 * @param {Refusal} found @param {TrustedNames} trust @param {boolean} [isEvidence]
 * @returns {Verdict}
 */
export function refusalVerdict(found, trust, isEvidence) {
  const detail = `Technical detail: ${sentence(found.error)}`;
  if (found.other_ledger) {
    const names = new Set([...trust.logs, ...trust.owners].map(({ key_name: name }) => `“${name}”`));
    return ["unreadable", `Not verified: the ${trust.kind} is for another ledger`,
      `This ${trust.kind} is for ledger ${[...names].join(" or ")}, but the file is from ledger “${found.other_ledger}”.`,
      "Nothing is proved. Check that you have the right file, and obtain that ledger’s key from its operator, separately from the file."];
  }
  if (found.too_few_listed && found.unmet) {
    return ["unreadable", "Not verified: the ledger had too few nodes", `${sentence(found.unmet)} That is normal after a recovery, but a stolen `
      + "copy of the recovered node could also have signed this file.", "Ask for the file again once the cluster has grown and its owner has signed."];
  }
  if (found.unmet) {
    return ["unreadable", "Not verified: a cosignature is missing",
      "Your policy requires a signature that the file does not have. If nodes have changed, use the policy of the file’s date. A witness or a node "
      + "may have been unreachable, but a witness also refuses to cosign a changed history. Ask for the file again; if the cosignature is still "
      + "missing, ask that witness why.", `Technical detail: ${sentence(found.unmet)}`];
  }
  if (found.too_few_signers) {
    return ["unreadable", "Not verified: too few nodes have signed", "This alone shows no change: a node may have been unreachable, so ask for "
      + "the file again. If nodes have joined or left, use the policy of the file’s time.", detail];
  }
  if (found.other_ledger_key) {
    return ["unreadable", "Not verified: signed with another key", `The file has your ledger’s name, but is not signed with a key that your ${trust.kind} `
      + "allows. It may be from before or after a change of the ledger’s key, or be a forgery. Only the policy of the file’s date can tell.", detail];
  }
  if (found.later) return ["unreadable", "Needs a newer version of this page", "The file has a newer format. Nothing is proved.", detail];
  const step = !isEvidence || found.step === "signature" ? found.step : found.step === "key" ? "question" : "";
  const [title, text] = MISMATCHES[step] ?? ["Not valid: the file was changed or damaged", CHANGED];
  return ["mismatch", title, text, detail];
}
