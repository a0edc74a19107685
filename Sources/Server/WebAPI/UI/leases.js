// Leases: how long they last, and which keys hang on them.
import { call } from "./api.js";
import { fromBase64, toAddress } from "./bytes.js";
import { ask } from "./dialog.js";
import { h, note, put } from "./dom.js";
import { count, hex, seconds } from "./format.js";
import { shownKey } from "./text.js";

const leasesAtOnce = 50;
const keysShown = 3;

export function showLeases(root, signal) {
  const summary = h("p", { class: "summary" });
  const rows = h("tbody");
  const more = h("button", { hidden: true, onclick: () => load().catch(fail) }, "Show more");
  const fail = (error) => { if (!signal.aborted) put(summary, `The request failed: ${error.message}.`); };
  const table = h("table", { hidden: true },
    h("thead", {}, h("tr", {}, ["Lease", "Time left", "Keys", ""].map((name) => h("th", { scope: "col" }, name)))), rows);
  root.append(h("div", { class: "headline" }, h("h1", {}, "Leases"), summary), table, more);
  let leases = [];

  async function begin() {
    leases = (await call("lease/leases", {}, signal)).leases ?? [];
    summary.textContent = leases.length === 0 ? "There are no leases." : `${count(leases.length)} ${leases.length === 1 ? "lease" : "leases"}.`;
    table.hidden = leases.length === 0;
    await load();
  }

  async function load() {
    const next = leases.splice(0, leasesAtOnce);
    more.hidden = leases.length === 0;
    for (let at = 0; at < next.length; at += 10) {
      const some = next.slice(at, at + 10);
      rows.append(...await Promise.all(some.map(async ({ ID }) => row(ID, await call("lease/timetolive", { ID, keys: true }, signal)))));
    }
  }
  begin().catch(fail);
}

function row(id, lease) {
  const keys = (lease.keys ?? []).map(fromBase64);
  const granted = Number(lease.grantedTTL ?? 0);
  const left = Math.max(0, Number(lease.TTL ?? 0));
  const element = h("tr", {},
    h("td", {}, h("code", {}, hex(id))),
    h("td", { "data-label": "Time left" }, seconds(left), h("small", {}, ` of ${seconds(granted)}`),
      h("meter", { min: 0, max: granted || 1, value: left, "aria-label": "Time left" })),
    h("td", { "data-label": "Keys" }, keys.length === 0 ? h("span", { class: "hint" }, "none")
      : h("ul", { class: "plain" }, keys.slice(0, keysShown).map((key) => h("li", {}, h("a", { href: `#/keys/${toAddress(key)}` }, shownKey(key)))),
        keys.length > keysShown && h("li", { class: "hint" }, `and ${count(keys.length - keysShown)} more`))),
    h("td", {}, h("div", { class: "actions" }, h("button", { class: "quiet", onclick: () => revoke(id, keys.length, element) }, "Revoke…"))));
  return element;
}

async function revoke(id, keys, element) {
  const isDone = await ask({
    title: "Revoke this lease?",
    text: [h("code", {}, hex(id)), keys === 0 ? "No keys are attached to it." : `${count(keys)} ${keys === 1 ? "key" : "keys"} will be deleted with it.`],
    action: "Revoke", isDangerous: true,
  }, async () => {
    await call("lease/revoke", { ID: id });
    note("Revoked.");
  });
  if (isDone) element.remove();
}
