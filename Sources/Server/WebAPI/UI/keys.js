// The store: a tree of its keys, a search, and the key that was picked.
import { fromAddress, fromText, toAddress } from "./bytes.js";
import { every, h, note, put } from "./dom.js";
import { count } from "./format.js";
import { editKey } from "./edit.js";
import { shownKey } from "./text.js";
import { Tree } from "./tree.js";
import { showValue } from "./value.js";
import { beginning, containing } from "./walk.js";

const hitsAtOnce = 50;
const refreshMilliseconds = 3000;

export function showKeys(root, signal, argument) {
  const choose = (key) => { location.hash = `#/keys/${toAddress(key)}`; };
  const tree = new Tree(choose, signal);
  const hits = h("div", { class: "hits", hidden: true });
  const search = h("input", {
    type: "search", placeholder: "Find keys", "aria-label": "Find keys", autocomplete: "off", spellcheck: "false",
    autocapitalize: "none", oninput: () => later(),
  });
  const detail = h("article", { class: "detail" });
  const report = (error) => { if (!signal.aborted) note(error.message, true); };
  tree.failed = report;
  root.append(
    h("section", { class: "browser", "aria-label": "Keys" },
      h("div", { class: "search" }, search,
        h("button", { onclick: () => editKey(null).then((key) => key && created(key)) }, "New key…")),
      hits, tree.element),
    detail);

  let timer = 0;
  let lookInside = null;
  let showsPrefixHits = false;
  let asked = new AbortController();
  const later = () => {
    clearTimeout(timer);
    timer = setTimeout(() => find(search.value).catch((error) => { if (!asked.signal.aborted) report(error); }), 200);
  };
  const link = (key) => h("li", {}, h("a", { href: `#/keys/${toAddress(key)}` }, shownKey(key)));

  async function find(text) {
    asked.abort();
    asked = new AbortController();
    const mine = asked.signal;
    signal.addEventListener("abort", () => asked.abort(), { once: true });
    hits.hidden = text === "";
    tree.element.hidden = text !== "";
    lookInside = null;
    showsPrefixHits = text !== "";
    if (text === "") return;
    const { found, more } = await beginning(fromText(text), hitsAtOnce, mine);
    const list = h("ul", {}, found.map(link));
    const state = h("p", { class: "hint" },
      found.length === 0 ? "No key has this prefix." : more ? `The first ${found.length} keys with this prefix.` : `Keys with this prefix: ${found.length}.`);
    const within = h("button", { class: "quiet", onclick: () => lookInside().catch(report) }, "Search anywhere in key names");
    const deleted = found.length === 0 && h("a", { href: `#/keys/${toAddress(fromText(text))}` }, "Look for a deleted key of this name");
    put(hits, state, list, deleted, within);
    // Goes through the store, so only when asked to, and so many keys at a time.
    let [from, seen, hit] = [new Uint8Array(1), 0, 0];
    lookInside = async () => {
      showsPrefixHits = false;
      if (seen === 0) list.replaceChildren();
      within.disabled = true;
      const result = await containing(text, from, { wanted: hitsAtOnce, most: 20000 }, mine);
      [from, seen, hit] = [result.next, seen + result.seen, hit + result.found.length];
      list.append(...result.found.map(link));
      put(state, `${count(hit)} with “${text}” among ${result.next ? "the first " : "all "}${count(seen)} keys.`);
      within.disabled = false;
      within.textContent = "Continue";
      within.hidden = result.next === null;
    };
  }

  /** Shows the user's own write. A search inside names is not repeated, because it reads the whole store. */
  function refresh() {
    if (showsPrefixHits) later();
    return tree.refresh().catch(report);
  }

  async function created(key) {
    await refresh();
    if (signal.aborted) return;
    if (location.hash === `#/keys/${toAddress(key)}`) update(toAddress(key));
    else choose(key);
  }

  let shown = new AbortController();
  function update(address) {
    shown.abort();
    shown = new AbortController();
    signal.addEventListener("abort", () => shown.abort(), { once: true });
    root.classList.toggle("has-key", Boolean(address));
    if (!address) {
      return detail.replaceChildren(h("p", { class: "empty" }, "Select a key to see its value and history."));
    }
    let key;
    try {
      key = fromAddress(address);
    } catch {
      return detail.replaceChildren(h("p", { class: "empty" }, "This URL does not refer to a valid key."));
    }
    const mine = shown.signal;
    tree.reveal(key).catch(() => {});
    showValue(detail, key, () => refresh().then(() => mine.aborted || tree.reveal(key)).catch(report), mine).catch((error) => {
      if (!mine.aborted) detail.replaceChildren(h("p", { class: "empty" }, `The request failed: ${error.message}.`));
    });
  }

  search.addEventListener("keydown", (event) => {
    if (event.key === "Enter") lookInside?.().catch(report);
  });
  tree.load().catch(report);
  // Polling costs only what is shown, whereas a watch would deliver every value that any client writes.
  let due = performance.now() + refreshMilliseconds / 2;
  every(refreshMilliseconds, signal, async () => {
    const start = performance.now();
    if (start < due || tree.element.hidden) return;
    await tree.refresh().catch(() => {}); // The next round tries again.
    // A large tree or a busy member is read less often.
    due = start + Math.min(10 * (performance.now() - start), 60000);
  });
  update(argument);
  return update;
}
