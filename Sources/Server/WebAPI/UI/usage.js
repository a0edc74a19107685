// The size, the load and the quotas of prefixes, as `apusctl usage` and `apusctl quota list` show them.
import { call, user } from "./api.js";
import { fromAddress, fromBase64, toAddress, toBase64 } from "./bytes.js";
import { h, put } from "./dom.js";
import { bytes, count } from "./format.js";
import { loadReports, survey, title } from "./members.js";
import { shownKey } from "./text.js";

const loadRowsMax = 20;
const spaceColumns = [["Keys", "keys", count], ["Live", "live_bytes", bytes], ["History", "history_bytes", bytes]];
const loadColumns = [["Reads", "reads", count], ["Writes", "writes", count], ["In", "bytes_in", bytes],
  ["Out", "bytes_out", bytes], ["Events", "watch_events", count]];
const against = (limit, format) => (use, { limits }) => limit in limits ? `${format(use)} of ${format(limits[limit])}` : format(use);
const quotaColumns = [["Bytes", "live_bytes", against("bytes", bytes)], ["Keys", "keys", against("keys", count)],
  ["Write rate", "write_rate", against("write_rate", (rate) => `${bytes(rate)}/s`)], ["Leases", "leases", against("leases", count)]];

function link(row) {
  const name = fromBase64(row.name);
  return h("a", { href: `#/${row.is_prefix ? "usage" : "keys"}/${toAddress(name)}` }, name.length > 0 ? shownKey(name) : "All keys");
}

/** The rows of a report, and one more for the rest of its total. */
function table(heading, label, columns, { rows, total }) {
  const line = (name, row) => h("tr", {}, h("td", {}, name),
    columns.map(([column, field, format]) => h("td", { "data-label": column }, format(row[field], row))));
  const lines = rows.map((row) => line(label(row), row));
  const rest = Object.entries(total ?? {}).map(([field, sum]) => [field, rows.reduce((left, row) => left - row[field], sum)]);
  if (rest.some(([, left]) => left > 0)) lines.push(line(h("em", {}, "all others"), Object.fromEntries(rest)));
  return h("table", { class: "usage" },
    h("thead", {}, h("tr", {}, [heading, ...columns.map(([column]) => column)].map((name) => h("th", { scope: "col" }, name)))),
    h("tbody", {}, lines));
}

/** What the store holds besides keys. Only a report on all keys has it. */
function remainder({ leases = [], overhead_bytes: overhead, free_bytes: free }) {
  const rows = leases.map((row) => ({
    bytes: row.bytes,
    label: h("span", {}, `${count(row.count)} ${row.count === 1 ? "lease" : "leases"}`, row.user ? [" of user ", shownKey(fromBase64(row.user))] : ""),
  }));
  return overhead === undefined ? rows : [...rows, { label: "Database overhead", bytes: overhead }, { label: "Free space", bytes: free }];
}

/** Adds up the members' reports, and ranks the rows as a member does. */
function summed(reports) {
  const add = (sum, row) => ({ ...row, ...Object.fromEntries(loadColumns.map(([, field]) => [field, (sum?.[field] ?? 0) + row[field]])) });
  const weight = (row) => 1024 * (row.reads + row.writes + row.watch_events) + row.bytes_in + row.bytes_out;
  const rows = new Map();
  for (const row of reports.flatMap((report) => report.rows)) rows.set(row.name, add(rows.get(row.name), row));
  return {
    rows: [...rows.values()].sort((a, b) => weight(b) - weight(a)).slice(0, loadRowsMax),
    total: reports.map((report) => report.total).reduce(add, undefined),
  };
}

export function showUsage(root, signal, argument) {
  const path = h("p", { class: "summary" });
  const status = h("p", { class: "hint", role: "status" }, "Counting…");
  root.append(h("div", { class: "headline" }, h("h1", {}, "Usage"), path), status);

  function addSection(name, hint, content) {
    status.before(h("section", { "aria-label": name },
      h("div", { class: "title" }, h("h2", {}, name), h("span", { class: "hint" }, hint)), content));
  }

  async function addLoad(heading, label, request, members) {
    const { reports, missing } = await loadReports(members, request, signal);
    const hint = ["The last minute", reports.some((report) => report.is_estimate) && "estimated from a sample",
      missing.length > 0 && `without ${missing.map(title).join(", ")}`];
    addSection(`Load by ${heading.toLowerCase()}`, hint.filter(Boolean).join(", "), table(heading, label, loadColumns, summed(reports)));
  }

  async function show() {
    const key = fromAddress(argument);
    const prefix = toBase64(key);
    put(path, key.length === 0 ? "What fills and loads the cluster." : [h("a", { href: "#/usage" }, "All keys"), " › ", shownKey(key)]);
    const space = await call("apus/usage", { view: "space", prefix }, signal);
    const { keys, live_bytes: live, history_bytes: history } = space.total;
    addSection("Space", `${count(keys)} ${keys === 1 ? "key" : "keys"}${user() ? " that you may read" : ""}, ${bytes(live)} live, ${bytes(history)} of history`,
      table("Prefix", link, spaceColumns, space));
    const rows = remainder(space);
    if (rows.length > 0) addSection("Besides keys", "", table("Part", (row) => row.label, [["Size", "bytes", bytes]], { rows }));
    const quotas = await call("apus/usage", { view: "quotas", prefix }, signal);
    if (quotas.rows.length > 0) addSection("Quotas", "", table("Prefix", link, quotaColumns, quotas));
    const { own, members } = await survey(signal);
    document.dispatchEvent(new CustomEvent("read", { detail: { isStale: !own.leader } }));
    await addLoad("Prefix", link, { view: "load", prefix }, members);
    await addLoad("Client", (row) => shownKey(fromBase64(row.name)), { view: "clients", prefix }, members);
    put(status, "");
  }

  show().catch((error) => {
    if (!signal.aborted) put(status, `The request failed: ${error.message}.`);
  });
}
