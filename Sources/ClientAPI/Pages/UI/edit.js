// Changes of single keys. None overwrites what somebody else has written meanwhile.
import { call } from "./api.js";
import { fromText, plainText, readable, toBase64 } from "./bytes.js";
import { ask, field } from "./dialog.js";
import { h, note } from "./dom.js";

async function unlessChanged(key, modified, operation) {
  const answer = await call("kv/txn", {
    compare: [{ key: toBase64(key), target: "MOD", result: "EQUAL", mod_revision: String(modified) }], success: [operation],
  });
  if (!answer.succeeded) {
    throw new Error(modified === 0 ? "this key already exists" : "another client has changed this key; reload it and try again");
  }
}

/**
 * Changes the value of an entry, or makes a new key of null.
 *
 * @returns {Promise<Uint8Array | null>} the key, if it was written.
 */
export async function editKey(entry) {
  const text = entry ? plainText(entry.value) : "";
  // A text area makes one kind of line end of all.
  const lineEnd = text?.includes("\r\n") ? "\r\n" : "\n";
  const withLineEnd = (lines) => lines.replaceAll(/\r\n?/g, "\n").replaceAll("\n", lineEnd);
  if (text === null || text.includes("\0") || withLineEnd(text) !== text) {
    note("This value is not plain text and cannot be edited here.", true);
    return null;
  }
  const value = h("textarea", { name: "value", rows: 12, spellcheck: "false", autocapitalize: "none" });
  value.value = text;
  let key = null;
  const isDone = await ask({
    title: entry ? "Edit value" : "New key",
    text: entry ? [h("code", {}, readable(entry.key))] : [],
    fields: [!entry && field("Key", { name: "key", required: true, autocomplete: "off", spellcheck: "false", autocapitalize: "none" }),
      h("label", { class: "field" }, h("span", {}, "Value"), value)].filter(Boolean),
    action: "Write",
  }, async (form) => {
    key = entry?.key ?? fromText(form.get("key"));
    await unlessChanged(key, entry?.modified ?? 0, {
      request_put: { key: toBase64(key), value: toBase64(fromText(withLineEnd(value.value))), lease: entry?.lease },
    });
    note("Written.");
  });
  return isDone ? key : null;
}

export function deleteKey(entry) {
  return ask({
    title: "Delete this key?", text: [h("code", {}, readable(entry.key))], action: "Delete", isDangerous: true,
  }, async () => {
    await unlessChanged(entry.key, entry.modified, { request_delete_range: { key: toBase64(entry.key) } });
    note("Deleted.");
  });
}
