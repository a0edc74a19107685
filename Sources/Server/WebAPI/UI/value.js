// One key: its value as text, JSON or hex, and what it was before.
import { range } from "./api.js";
import { fromText, pieces } from "./bytes.js";
import { every, h, note } from "./dom.js";
import { deleteKey, editKey } from "./edit.js";
import { bytes, count, hex } from "./format.js";
import { showDeletedHistory, showHistory } from "./history.js";
import { asJSON } from "./json.js";
import { asFields } from "./protobuf.js";
import { shown, shownKey } from "./text.js";

/** More of a value is shown when it is asked for. */
const bytesAtOnce = 32 << 10;
const refreshMilliseconds = 3000;

/** @param {() => void} written called after the user has changed the key. */
export async function showValue(root, key, written, signal) {
  draw(root, key, await read(key, {}, signal), written, signal);
}

const read = async (key, options, signal) => (await range(key, null, options, signal)).entries[0];

/** Redraws when another client changes the key. A user who is working with the old value gets a notice instead. */
function follow(root, key, entry, redraw, signal) {
  let isInUse = false;
  root.addEventListener("click", () => { isInUse = true; }, { signal });
  const notice = h("p", { class: "hint", role: "status" }, "This key has changed. ",
    h("button", { class: "quiet", onclick: () => redraw().catch((error) => signal.aborted || note(error.message, true)) }, "Show the current value"));
  const check = async () => {
    if (notice.isConnected || (await read(key, { keys_only: true }, signal))?.modified === entry?.modified) return;
    if (isInUse) root.querySelector("h1").after(notice);
    else await redraw();
  };
  every(refreshMilliseconds, signal, () => check().catch(() => {})); // The next round tries again.
}

function draw(root, key, entry, written, signal) {
  const back = h("a", { class: "back", href: "#/keys" }, "All keys");
  const title = h("h1", { class: "keyname", tabindex: "-1" }, shownKey(key));
  const replaced = new AbortController();
  const whileShown = AbortSignal.any([signal, replaced.signal]);
  const again = () => {
    replaced.abort();
    written();
    return showValue(root, key, written, signal);
  };
  follow(root, key, entry, async () => {
    const current = await read(key, {}, whileShown);
    replaced.abort();
    draw(root, key, current, written, signal);
  }, whileShown);
  if (!entry) {
    return root.replaceChildren(back, title, h("p", { class: "empty" }, "This key does not exist. It may have been deleted."),
      showDeletedHistory(key, again, whileShown));
  }
  const facts = [
    ["Size", bytes(entry.value.length)], ["Version", count(entry.version)], ["Mod revision", count(entry.modified)],
    ["Create revision", count(entry.created)], entry.lease !== "0" && ["Lease", h("a", { href: "#/leases" }, hex(entry.lease))],
  ].filter(Boolean);
  root.replaceChildren(back, title,
    h("dl", { class: "facts" }, facts.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))),
    forms(entry.value, h("div", { class: "buttons" },
      h("button", { onclick: () => editKey(entry).then((isDone) => isDone && again()) }, "Edit…"),
      h("button", { onclick: () => deleteKey(entry).then((isDone) => isDone && again()) }, "Delete…"))),
    showHistory(entry, again, whileShown));
}

/** The value, in the form that suits it best first. */
function forms(value, buttons) {
  const [json, fields] = [asJSON(value), asFields(value)];
  const all = {
    Text: () => text(value), JSON: json && (() => text(fromText(json))), Fields: fields && (() => text(fromText(fields))),
    Hex: () => dump(value),
  };
  const body = h("div", { class: "value" });
  const tabs = Object.entries(all).filter(([, show]) => show).map(([name, show]) =>
    h("button", { onclick: (event) => pick(event.target), "data-form": name }, name));
  const pick = (tab) => {
    for (const other of tabs) other.setAttribute("aria-pressed", String(other === tab));
    body.replaceChildren(all[tab.dataset.form]());
  };
  const best = json ? "JSON" : fields ? "Fields" : isReadable(value) ? "Text" : "Hex";
  pick(tabs.find((tab) => tab.dataset.form === best));
  return h("section", { "aria-label": "Value" },
    h("div", { class: "title" }, h("div", { role: "group", class: "tabs", "aria-label": "Format" }, tabs), buttons), body);
}

const isReadable = (value) => {
  const start = pieces(value.subarray(0, 4096), { lines: true });
  return start.filter((piece) => piece.isEscape).reduce((sum, piece) => sum + piece.text.length, 0) < 64;
};

function text(value) {
  if (value.length === 0) return h("p", { class: "hint" }, "The value is empty.");
  return inPart(value, (part) => shown(part, { lines: true }));
}

function dump(value) {
  return inPart(value, (part) => {
    const lines = [];
    for (let at = 0; at < part.length; at += 16) {
      const row = part.subarray(at, at + 16);
      const digits = Array.from(row, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
      const letters = Array.from(row, (byte) => (byte > 0x1f && byte < 0x7f ? String.fromCharCode(byte) : "·")).join("");
      lines.push(`${at.toString(16).padStart(6, "0")}  ${digits.padEnd(47)}  ${letters}`);
    }
    return lines.join("\n");
  });
}

function inPart(value, show) {
  // Not in the middle of a character.
  let cut = bytesAtOnce;
  while ((value[cut] & 0xc0) === 0x80 && cut > bytesAtOnce - 4) cut -= 1;
  const element = h("pre", {}, show(value.subarray(0, cut)));
  if (value.length <= cut) return element;
  const all = h("button", {
    class: "quiet",
    onclick: () => {
      element.replaceChildren(show(value));
      all.remove();
    },
  }, `Show all ${bytes(value.length)}`);
  return h("div", {}, element, all);
}
