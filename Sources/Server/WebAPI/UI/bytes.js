// Keys and values are bytes. Here they become base64, the bounds of ranges, and text.

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

export function fromBase64(text) {
  const binary = atob(text ?? "");
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < binary.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

export function toBase64(bytes) {
  let binary = "";
  for (let start = 0; start < bytes.length; start += 0x8000) {
    binary += String.fromCharCode(...bytes.subarray(start, start + 0x8000));
  }
  return btoa(binary);
}

export const fromText = (text) => encoder.encode(text);

/** For the address of a view. */
export const toAddress = (bytes) => toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
export const fromAddress = (text) => fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));

/** Where the keys that begin so end; a zero byte stands for the end of all keys. */
export function prefixEnd(prefix) {
  for (let index = prefix.length - 1; index >= 0; index--) {
    if (prefix[index] < 0xff) {
      const end = prefix.slice(0, index + 1);
      end[index] += 1;
      return end;
    }
  }
  return new Uint8Array(1);
}

/** The first key behind this one. */
export function successor(key) {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** Whether the end of a range stands for the end of all keys. */
export const isOpenEnd = (end) => end.length === 1 && end[0] === 0;

/** Negative, zero or positive, in the order of keys. */
export function compare(a, b) {
  const index = a.findIndex((byte, at) => byte !== b[at]);
  return index < 0 || index >= b.length ? a.length - b.length : a[index] - b[index];
}

export function startsWith(bytes, prefix) {
  return bytes.length >= prefix.length && prefix.every((byte, index) => bytes[index] === byte);
}

/** Text of what is UTF-8 as a whole; null of anything else. */
export function plainText(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return null;
  }
}

// Controls, and characters that turn, join or hide what stands around them. In values, lines and tabs may stay.
const unseen = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Co}\p{Cn}\p{Cs}]/u;
const joiner = "\u200d";

/**
 * Text in pieces: `{ text }` to be read as it is, and `{ text, isEscape: true }` for what has no safe look of its own.
 */
export function pieces(bytes, { lines = false } = {}) {
  const result = [];
  const add = (text, isEscape) => {
    const last = result.at(-1);
    if (last && last.isEscape === isEscape) last.text += text;
    else result.push({ text, isEscape });
  };
  const whole = plainText(bytes);
  const sequences = whole === null ? split(bytes) : whole;
  for (const character of sequences) {
    if (typeof character === "number") add(`\\x${character.toString(16).padStart(2, "0")}`, true);
    else if (lines && (character === "\n" || character === "\t")) add(character, false);
    else if (character === joiner || !unseen.test(character)) add(character, false);
    else add(escaped(character), true);
  }
  return result;
}

const everyUnseen = new RegExp(`(?![\\n\\t${joiner}])${unseen.source}`, "gu");

/** A string with escapes for the characters that could disguise it or its neighbours. Line breaks and tabs stay. */
export const printable = (text) => text.replace(everyUnseen, escaped);

function escaped(character) {
  const short = { "\n": "\\n", "\t": "\\t", "\r": "\\r" }[character];
  const code = character.codePointAt(0);
  return short ?? (code < 0x80 ? `\\x${code.toString(16).padStart(2, "0")}` : `\\u{${code.toString(16)}}`);
}

/** Characters, and as numbers the bytes that belong to none. */
function* split(bytes) {
  for (let index = 0; index < bytes.length; ) {
    const lead = bytes[index];
    const length = lead < 0x80 ? 1 : lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
    const text = lead < 0x80 ? String.fromCharCode(lead) : plainText(bytes.subarray(index, index + length));
    yield text !== null && [...text].length === 1 ? text : lead;
    index += text !== null && [...text].length === 1 ? length : 1;
  }
}

export const readable = (bytes, options) => pieces(bytes, options).map((piece) => piece.text).join("");
