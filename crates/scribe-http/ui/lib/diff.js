// Compares two texts line by line: the longest common part stays, all else was taken out or put in.
const LARGEST = 2000;

/** `[["same" | "out" | "in", line], …]`, or null if the texts are too long for that. */
export function diff(old, now) {
  const [a, b] = [old.split("\n"), now.split("\n")];
  if (a.length > LARGEST || b.length > LARGEST) return null;
  // common[i][j]: how many lines `a` from i on and `b` from j on have in common, in order.
  const common = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i -= 1) {
    for (let j = b.length - 1; j >= 0; j -= 1) {
      common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const found = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (i < a.length && a[i] === b[j]) {
      found.push(["same", a[i]]);
      i += 1;
      j += 1;
    } else if (j === b.length || (i < a.length && common[i + 1][j] >= common[i][j + 1])) {
      found.push(["out", a[i++]]);
    } else {
      found.push(["in", b[j++]]);
    }
  }
  return found;
}
