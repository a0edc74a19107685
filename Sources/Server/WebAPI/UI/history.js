// The earlier values of a key, the lines that changed, and the way back to any of them.
import { CallError, range, stream } from "./api.js";
import { fromText, readable, toBase64 } from "./bytes.js";
import { difference } from "./diff.js";
import { h, note, put } from "./dom.js";
import { restoreKey } from "./edit.js";
import { bytes, count } from "./format.js";
import { asJSON } from "./json.js";
import { asFields } from "./protobuf.js";

const revisionsAtOnce = 10;

const section = (...content) =>
  h("section", { "aria-labelledby": "history" }, h("div", { class: "title" }, h("h2", { id: "history" }, "History")), content);

/** @param {() => void} restored is called when an earlier value has been written. */
export function showHistory(current, restored, signal) {
  if (current.modified === current.created) return section(h("p", { class: "hint" }, "The key has not changed since it was created."));
  return section(revisions(current, current, restored, signal).elements);
}

/** The history of a key that does not exist, back from its latest deletion. */
export function showDeletedHistory(key, restored, signal) {
  const body = h("div", {}, h("button", { onclick: () => search().catch(fail) }, "Show history"));
  const say = (text) => put(body, h("p", { class: "hint" }, text));
  const fail = (error) => { if (!signal.aborted) say(error.message); };
  let latest = 0;

  async function show(deletion) {
    latest = deletion;
    const last = await before({ key, modified: deletion }, signal);
    if (latest !== deletion) return;
    if (!last) return say("The value before the deletion has been compacted.");
    const { elements, load } = revisions(last, undefined, restored, signal);
    put(body, h("p", { class: "hint" }, `Deleted at revision ${count(deletion)}.`), elements);
    await load();
  }

  function search() {
    say("No deletion has been found so far. A deletion that has been compacted can be undone only from a backup.");
    return watchDeletions(key, 1, signal, (deletion) => show(deletion).catch(fail));
  }
  return section(body);
}

/** Only a watch can find past deletions. It cannot tell when it has reported the last one, so it stays open. */
async function watchDeletions(key, start, signal, take) {
  const ended = new AbortController();
  const request = { create_request: { key: toBase64(key), start_revision: start, filters: ["NOPUT"] } };
  let compacted = 0;
  try {
    await stream("watch", request, AbortSignal.any([signal, ended.signal]), (message) => {
      if (message.events?.length > 0) take(Number(message.events.at(-1).kv.mod_revision));
      if (!message.canceled) return;
      compacted = Number(message.compact_revision ?? 0);
      throw new Error(message.cancel_reason || "the member cancelled the watch");
    });
  } catch (error) {
    if (compacted <= start) throw error;
  } finally {
    ended.abort();
  }
  if (compacted > start) await watchDeletions(key, compacted, signal, take);
}

/** The list of revisions from `newest` backwards. `current` is undefined if the key is deleted. */
function revisions(newest, current, restored, signal) {
  const restore = (entry) => restoreKey(entry, current).then((isDone) => isDone && restored(), (error) => note(error.message, true));
  const list = h("ol", { class: "revisions" });
  const state = h("p", { class: "hint" });
  const more = h("button", { onclick: () => load().catch(fail) }, "Show history");
  const fail = (error) => {
    more.disabled = false;
    if (!signal.aborted) put(state, error.message);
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
    shown.forEach((entry, index) => {
      list.append(item(entry, found[index + 1], isFirst && index === 0, entry !== current && restore));
    });
    oldest = found.at(-1);
    state.textContent = end;
    more.textContent = "Show more";
    more.disabled = false;
    more.hidden = isOver;
  }
  return { elements: [list, state, more], load };
}

async function before(entry, signal) {
  try {
    return (await range(entry.key, null, { revision: entry.modified - 1 }, signal)).entries[0];
  } catch (error) {
    if (error instanceof CallError && /compacted/.test(error.message)) return null;
    throw error;
  }
}

function item(entry, older, isOpen, restore) {
  const body = h("div");
  const details = h("details", {
    ontoggle: () => { if (details.open && !body.hasChildNodes()) body.append(changes(entry, older)); },
  }, h("summary", {},
    h("span", {}, `Revision ${count(entry.modified)}`), h("span", { class: "hint" }, `version ${count(entry.version)}`),
    h("span", { class: "hint" }, bytes(entry.value.length))), body);
  details.open = isOpen;
  return h("li", {}, details, restore && h("button", { class: "quiet", onclick: () => restore(entry) }, "Restore…"));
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
