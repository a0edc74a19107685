// Lines that were added and removed, with a few around them.

const around = 2;
/** Lines that may differ on both sides, multiplied: the table below is that large. */
const mostCells = 4e6;

/**
 * @returns {{sign: string, text: string}[] | null} signs are "+", "-", " " and "…" for what is left out; null: too much to
 *   compare.
 */
export function difference(old, now) {
  let start = 0;
  while (start < old.length && start < now.length && old[start] === now[start]) start += 1;
  let same = 0;
  while (same < old.length - start && same < now.length - start && old.at(-1 - same) === now.at(-1 - same)) same += 1;
  const a = old.slice(start, old.length - same);
  const b = now.slice(start, now.length - same);
  if (a.length === 0 && b.length === 0) return [];
  if ((a.length + 1) * (b.length + 1) > mostCells) return null;
  const rows = [
    ...now.slice(0, start).map((text) => ({ sign: " ", text })), ...middle(a, b),
    ...now.slice(now.length - same).map((text) => ({ sign: " ", text })),
  ];
  const isNear = (index) => rows.slice(Math.max(0, index - around), index + around + 1).some((row) => row.sign !== " ");
  const near = rows.map((row, index) => isNear(index));
  return rows.flatMap((row, index) => (near[index] ? [row] : near[index - 1] ? [{ sign: "…", text: "" }] : []));
}

/** By the longest common subsequence. */
function middle(a, b) {
  const width = b.length + 1;
  const common = new Uint32Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i * width + j] = a[i] === b[j]
        ? common[(i + 1) * width + j + 1] + 1 : Math.max(common[(i + 1) * width + j], common[i * width + j + 1]);
    }
  }
  const rows = [];
  let [i, j] = [0, 0];
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      rows.push({ sign: " ", text: b[j] });
      [i, j] = [i + 1, j + 1];
    } else if (i < a.length && (j === b.length || common[(i + 1) * width + j] >= common[i * width + j + 1])) {
      rows.push({ sign: "-", text: a[i++] });
    } else rows.push({ sign: "+", text: b[j++] });
  }
  return rows;
}
