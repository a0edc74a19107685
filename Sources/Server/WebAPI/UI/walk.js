// Walks the store by small pieces: what is shown is asked for, whatever lies behind it is not.
import { plainText, prefixEnd, startsWith, successor } from "./bytes.js";
import { permittedRange } from "./permitted.js";

const slash = 0x2f;
const piece = { smallest: 8, first: 64, largest: 256 };

/**
 * What follows a prefix up to the next slash: keys, and folders of keys. A slash right behind the prefix begins a name.
 *
 * A folder costs one short request whatever is in it, for the walk goes on behind its last key.
 *
 * @param {Uint8Array} prefix
 * @param {Uint8Array} from the first key to look at.
 * @param {number} wanted so many entries at most.
 * @returns {Promise<{found: {bytes: Uint8Array, isFolder: boolean}[], next: Uint8Array | null}>} `next`: where to go on.
 */
export async function level(prefix, from, wanted, signal) {
  const end = prefixEnd(prefix);
  const found = [];
  let start = from;
  let limit = piece.first;
  while (found.length < wanted) {
    const { entries, more } = await permittedRange(start, end, { limit, keys_only: true }, signal);
    const before = found.length;
    let folder = null;
    for (const { key } of entries) {
      if (folder && startsWith(key, folder)) continue;
      if (found.length === wanted) return { found, next: start };
      const cut = key.indexOf(slash, prefix.length + 1);
      folder = cut < 0 ? null : key.slice(0, cut + 1);
      found.push({ bytes: folder ?? key, isFolder: folder !== null });
      start = folder ? prefixEnd(folder) : successor(key);
    }
    if (!more) return { found, next: null };
    const isDense = found.length - before > limit / 2;
    limit = isDense ? Math.min(limit * 2, piece.largest) : Math.max(limit / 2, piece.smallest);
  }
  return { found, next: start };
}

/** The first keys that begin so. */
export async function beginning(prefix, wanted, signal) {
  const { entries, more } = await permittedRange(prefix, prefixEnd(prefix), { limit: wanted, keys_only: true }, signal);
  return { found: entries.map(({ key }) => key), more };
}

/** Keys that contain a text, in so many of the keys from `from` on. */
export async function containing(text, from, { wanted, most }, signal) {
  const found = [];
  const needle = text.toLowerCase();
  let [start, seen] = [from, 0];
  while (found.length < wanted && seen < most) {
    const { entries, more } = await permittedRange(start, new Uint8Array(1), { limit: 1000, keys_only: true }, signal);
    for (const { key } of entries) {
      seen += 1;
      start = successor(key);
      if (plainText(key)?.toLowerCase().includes(needle)) found.push(key);
      if (found.length === wanted) return { found, seen, next: start };
    }
    if (!more) return { found, seen, next: null };
  }
  return { found, seen, next: start };
}
