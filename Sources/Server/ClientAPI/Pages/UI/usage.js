// How many keys and bytes lie under each prefix.
import { fromAddress, prefixEnd, successor, toAddress } from "./bytes.js";
import { h, put } from "./dom.js";
import { bytes, count } from "./format.js";
import { isRestricted, permittedRange } from "./permitted.js";
import { shownKey } from "./text.js";
import { level } from "./walk.js";

const rowsMax = 200;
/** Keys per request. The first request knows nothing about the size of the values. */
const page = { first: 8, largest: 256, bytes: 2 << 20 };

/** A range of keys that is read page by page. Its size is extrapolated from the keys read so far. */
class Measurement {
  keys = 0;
  keysRead = 0;
  bytesRead = 0;
  limit = page.first;

  constructor(label, start, end) {
    Object.assign(this, { label, next: start, end });
  }

  get isExact() { return this.next === null; }

  get size() { return this.keysRead > 0 ? (this.bytesRead / this.keysRead) * this.keys : 0; }

  async step(signal) {
    const { entries, count: left, more } = await permittedRange(this.next, this.end, { limit: this.limit }, signal);
    const size = entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    this.keys = this.keysRead + left;
    this.keysRead += entries.length;
    this.bytesRead += size;
    this.next = more ? successor(entries.at(-1).key) : null;
    this.limit = Math.max(1, Math.min(page.largest, 4 * this.limit, Math.floor((page.bytes * entries.length) / size)));
  }
}

export function showUsage(root, signal, argument) {
  const path = h("p", { class: "summary" });
  const summary = h("span", { class: "hint", role: "status" }, "Counting…");
  const exactly = h("button", { hidden: true, onclick: () => measureExactly().catch(fail) }, "Measure exactly");
  const body = h("tbody");
  root.append(h("div", { class: "headline" }, h("h1", {}, "Usage"), path),
    h("section", { "aria-label": "Usage by prefix" }, h("div", { class: "title" }, summary, exactly),
      h("table", { class: "usage" },
        h("thead", {}, h("tr", {}, ["Prefix", "Keys", "Size"].map((name) => h("th", { scope: "col" }, name)))), body)));
  let rows = [];

  function fail(error) {
    exactly.disabled = false;
    if (!signal.aborted) put(summary, `The request failed: ${error.message}.`);
  }

  async function estimate() {
    const prefix = fromAddress(argument);
    put(path, prefix.length === 0 ? "The current keys and values, without their history."
      : [h("a", { href: "#/usage" }, "All keys"), " › ", shownKey(prefix)]);
    const { found, next } = await level(prefix, prefix.length > 0 ? prefix : new Uint8Array(1), rowsMax, signal);
    rows = found.map(({ bytes: key, isFolder }) => new Measurement(
      h("a", { href: `#/${isFolder ? "usage" : "keys"}/${toAddress(key)}` }, shownKey(key)),
      key, isFolder ? prefixEnd(key) : successor(key)));
    if (next) rows.push(new Measurement(h("em", {}, "all later keys"), next, prefixEnd(prefix)));
    for (const [index, row] of rows.entries()) {
      put(summary, `Counting ${index + 1} of ${rows.length}…`);
      await row.step(signal);
    }
    draw();
  }

  async function measureExactly() {
    exactly.disabled = true;
    for (const row of rows) {
      while (!row.isExact) {
        await row.step(signal);
        put(summary, `Read ${count(total("keysRead"))} of ${count(total("keys"))} keys…`);
      }
    }
    draw();
  }

  const total = (name) => rows.reduce((sum, row) => sum + row[name], 0);

  function draw() {
    const isExact = rows.every((row) => row.isExact);
    const size = total("size");
    put(summary, `${count(total("keys"))} ${total("keys") === 1 ? "key" : "keys"}${isRestricted() ? " that you may read" : ""}, `,
      isExact ? `${bytes(size)}.` : `about ${bytes(size)}, estimated from the first keys of each prefix.`);
    exactly.hidden = isExact;
    put(body, rows.toSorted((a, b) => b.size - a.size).map((row) => h("tr", {},
      h("td", {}, row.label), h("td", { "data-label": "Keys" }, count(row.keys)),
      h("td", { "data-label": "Size" }, row.isExact ? "" : "≈ ", bytes(row.size),
        h("meter", { min: 0, max: size || 1, value: row.size, "aria-label": "Share of the total size" })))));
  }

  estimate().catch(fail);
}
