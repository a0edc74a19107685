// What a key was before, and the lines that changed.
import { CallError, range } from "./api.js";
import { fromText, readable } from "./bytes.js";
import { difference } from "./diff.js";
import { h } from "./dom.js";
import { bytes, count } from "./format.js";
import { asJSON } from "./json.js";
import { asFields } from "./protobuf.js";

const revisionsAtOnce = 10;

export function showHistory(newest, signal) {
  const title = h("div", { class: "title" }, h("h2", { id: "history" }, "History"));
  if (newest.modified === newest.created) {
    return h("section", { "aria-labelledby": "history" }, title, h("p", { class: "hint" }, "The key has not changed since it was created."));
  }
  const list = h("ol", { class: "revisions" });
  const state = h("p", { class: "hint" });
  const more = h("button", { onclick: () => load().catch(fail) }, "Show history");
  const fail = (error) => {
    more.disabled = false;
    if (!signal.aborted) state.textContent = error.message;
  };
  let oldest = null;

  async function load() {
    more.disabled = true;
    const found = oldest ? [oldest] : [newest];
    const isFirst = !oldest;
    let end = "";
    while (found.length <= revisionsAtOnce) {
      const last = found.at(-1);
      if (last.modified === last.created) {
        end = "The key was created at this revision.";
        break;
      }
      const older = await before(last, signal);
      if (!older) {
        end = "Earlier revisions have been compacted.";
        break;
      }
      found.push(older);
    }
    // The last one is shown with its predecessor, which the next step begins with.
    const isOver = end !== "";
    const shown = isOver ? found : found.slice(0, -1);
    shown.forEach((entry, index) => list.append(item(entry, found[index + 1], isFirst && index === 0)));
    oldest = found.at(-1);
    state.textContent = end;
    more.textContent = "Show more";
    more.disabled = false;
    more.hidden = isOver;
  }
  return h("section", { "aria-labelledby": "history" }, title, list, state, more);
}

async function before(entry, signal) {
  try {
    return (await range(entry.key, null, { revision: entry.modified - 1 }, signal)).entries[0];
  } catch (error) {
    if (error instanceof CallError && /compacted/.test(error.message)) return null;
    throw error;
  }
}

function item(entry, older, isOpen) {
  const body = h("div");
  const details = h("details", {
    ontoggle: () => { if (details.open && !body.hasChildNodes()) body.append(changes(entry, older)); },
  }, h("summary", {},
    h("span", {}, `Revision ${count(entry.modified)}`), h("span", { class: "hint" }, `version ${count(entry.version)}`),
    h("span", { class: "hint" }, bytes(entry.value.length))), body);
  details.open = isOpen;
  return h("li", {}, details);
}

function lines({ value }) {
  const laidOut = asJSON(value) ?? asFields(value);
  return readable(laidOut === null ? value : fromText(laidOut), { lines: true }).replace(/\n$/, "").split("\n");
}

function changes(entry, older) {
  const rows = difference(older ? lines(older) : [], lines(entry));
  if (!rows) return h("p", { class: "hint" }, "The values differ too much to compare line by line.");
  if (rows.length === 0) return h("p", { class: "hint" }, "Written again with the same value.");
  return h("pre", { class: "diff" }, rows.map(({ sign, text }) =>
    h("span", { class: { "+": "added", "-": "removed", "…": "gap" }[sign] ?? "" }, `${sign} ${text}\n`)));
}
