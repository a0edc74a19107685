// Changes of single keys. None overwrites what somebody else has written meanwhile.
import { call } from "./api.js";
import { fromText, plainText, readable, toBase64 } from "./bytes.js";
import { ask, field } from "./dialog.js";
import { h, note } from "./dom.js";
import { count, hex } from "./format.js";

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

/**
 * Writes an earlier value of a key as a new revision, with the lease that it had.
 *
 * @param current the entry that the key has now, or undefined if it is deleted.
 * @returns {Promise<boolean>} whether it was written.
 */
export async function restoreKey(earlier, current) {
  const hasLease = earlier.lease !== "0";
  const isExpired = hasLease && Number((await call("lease/timetolive", { ID: earlier.lease })).TTL ?? 0) < 0;
  return ask({
    title: `Restore revision ${count(earlier.modified)}?`,
    text: [
      h("code", {}, readable(earlier.key)),
      "The value is written as a new revision, which watchers see. The version and the create revision are not restored.",
      isExpired && `Its lease ${hex(earlier.lease)} has expired, so the restored key has no lease and stays until it is deleted.`,
      !hasLease && current && current.lease !== "0" && "The key is detached from its current lease.",
    ].filter(Boolean),
    action: "Restore",
  }, async () => {
    await unlessChanged(earlier.key, current?.modified ?? 0, {
      request_put: { key: toBase64(earlier.key), value: toBase64(earlier.value), lease: isExpired ? undefined : earlier.lease },
    });
    note("Restored.");
  });
}

export function deleteKey(entry) {
  return ask({
    title: "Delete this key?", text: [h("code", {}, readable(entry.key))], action: "Delete", isDangerous: true,
  }, async () => {
    await unlessChanged(entry.key, entry.modified, { request_delete_range: { key: toBase64(entry.key) } });
    note("Deleted.");
  });
}
