// Bytes as text that can be trusted to look like what it is.
import { pieces } from "./bytes.js";
import { h } from "./dom.js";

/** Text, with escapes set apart from characters that merely look like one. */
export const shown = (bytes, options) =>
  h("bdi", {}, pieces(bytes, options).map((piece) => (piece.isEscape ? h("i", { class: "escape" }, piece.text) : piece.text)));

/** A key with room to break behind its slashes. */
export function shownKey(bytes) {
  const element = h("bdi", { class: "key" });
  for (const piece of pieces(bytes)) {
    if (piece.isEscape) element.append(h("i", { class: "escape" }, piece.text));
    else element.append(...piece.text.split(/(?<=\/)/).flatMap((part) => [part, h("wbr")]));
  }
  return element;
}
