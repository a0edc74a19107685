// Keys as a tree: arrows, Home and End move in it, Enter opens.
import { startsWith } from "./bytes.js";
import { h } from "./dom.js";
import { isRestricted } from "./permitted.js";
import { shown } from "./text.js";
import { level } from "./walk.js";

const entriesAtOnce = 50;

export class Tree {
  /** @param {(key: Uint8Array) => void} choose a key was picked. */
  constructor(choose, signal) {
    Object.assign(this, { choose, signal });
    this.element = h("ul", {
      role: "tree", "aria-label": "Keys", class: "tree",
      onkeydown: (event) => this.pressed(event), onclick: (event) => this.clicked(event),
    });
    this.nodes = new WeakMap();
    this.levels = new WeakMap();
    this.addLevel(this.element, new Uint8Array(0), 0);
  }

  load() {
    this.loaded = this.begin();
    return this.loaded;
  }

  async begin() {
    await this.read(this.element);
    const [first, second] = this.element.children;
    if (!second && this.nodes.get(first)?.isFolder) await this.open(first);
  }

  addLevel(list, prefix, depth) {
    this.levels.set(list, { prefix, depth, found: [], next: null, wanted: entriesAtOnce, queue: Promise.resolve() });
  }

  /** Reads a list's entries again, or its next ones. Reads of one list run in turn, so that the newest is drawn last. */
  read(list, { isMore = false } = {}) {
    const state = this.levels.get(list);
    state.queue = state.queue.catch(() => {}).then(async () => {
      const from = isMore ? state.next : state.prefix.length > 0 ? state.prefix : new Uint8Array(1);
      if (!from) return;
      const { found, next } = await level(state.prefix, from, isMore ? entriesAtOnce : state.wanted, this.signal);
      Object.assign(state, isMore ? { found: state.found.concat(found), wanted: state.wanted + entriesAtOnce } : { found }, { next });
      this.draw(list, state);
    });
    return state.queue;
  }

  /** Brings all open folders up to date. */
  async refresh() {
    for (const list of [this.element, ...this.element.querySelectorAll("ul")]) {
      if (list.isConnected) await this.read(list);
    }
  }

  /** Items that remain are not touched, so they keep their focus, their selection and their open folders. */
  draw(list, { prefix, depth, found, next }) {
    const hadFocus = list.contains(document.activeElement);
    const identity = (node) => (node?.isMore ? "more" : node?.bytes.join());
    const old = new Map([...list.children].map((item) => [identity(this.nodes.get(item)), item]));
    const items = found.map((entry) => {
      const name = entry.bytes.slice(prefix.length);
      return old.get(identity(entry)) ?? this.item({ ...entry, depth }, name.length > 0 ? shown(name) : h("em", {}, "the prefix itself"));
    });
    if (next) items.push(old.get("more") ?? this.item({ depth, isMore: true }, "Show more"));
    if (items.length === 0 && depth === 0) {
      items.push(h("li", { class: "empty" }, isRestricted() ? "There are no keys that you may read." : "There are no keys yet."));
    }
    const kept = new Set(items);
    for (const item of old.values()) if (!kept.has(item)) item.remove();
    let following = list.firstChild;
    for (const item of items) {
      if (item === following) following = item.nextSibling;
      else list.insertBefore(item, following);
    }
    // The keyboard needs one item to enter the tree by.
    const entrance = list.closest('[role="treeitem"]') ?? list.querySelector('[role="treeitem"]');
    if (!entrance || this.element.querySelector('[tabindex="0"]')) return;
    entrance.tabIndex = 0;
    if (hadFocus) entrance.focus({ preventScroll: true });
  }

  item(node, label) {
    const kind = node.isMore ? "more" : node.isFolder ? "folder" : "leaf";
    const item = h("li", { role: "treeitem", tabindex: "-1", class: kind, "aria-level": node.depth + 1 },
      h("span", { class: "name" }, label));
    item.firstChild.style.setProperty("--depth", node.depth);
    if (node.isFolder) item.setAttribute("aria-expanded", "false");
    this.nodes.set(item, node);
    return item;
  }

  async activate(item) {
    const node = this.nodes.get(item);
    this.focus(item);
    if (node.isMore) return this.more(item);
    if (node.isFolder) return item.ariaExpanded === "true" ? this.close(item) : this.open(item);
    this.select(item);
    this.choose(node.bytes);
  }

  select(item) {
    this.element.querySelector("[aria-selected]")?.removeAttribute("aria-selected");
    item?.setAttribute("aria-selected", "true");
  }

  /** Opens the folders of a key, as far as they are among the entries that are shown. */
  async reveal(key) {
    await this.loaded.catch(() => {}); // A refresh may have succeeded since.
    let list = this.element;
    while (list) {
      const item = [...list.children].find((each) => {
        const { bytes, isFolder } = this.nodes.get(each) ?? {};
        return bytes && startsWith(key, bytes) && (isFolder || key.length === bytes.length);
      });
      if (!item || item.classList.contains("leaf")) {
        this.select(item);
        return item?.firstChild.scrollIntoView({ block: "nearest" });
      }
      if (item.ariaExpanded !== "true") await this.open(item);
      list = item.querySelector(":scope > ul");
    }
  }

  async open(item) {
    const node = this.nodes.get(item);
    const list = h("ul", { role: "group" });
    item.setAttribute("aria-expanded", "true");
    item.setAttribute("aria-busy", "true");
    try {
      this.addLevel(list, node.bytes, node.depth + 1);
      await this.read(list);
      if (item.ariaExpanded === "true") item.append(list);
    } catch (error) {
      item.setAttribute("aria-expanded", "false");
      throw error;
    } finally {
      item.removeAttribute("aria-busy");
    }
  }

  close(item) {
    item.setAttribute("aria-expanded", "false");
    item.querySelector(":scope > ul")?.remove();
  }

  async more(item) {
    const list = item.parentElement;
    const position = list.children.length - 1;
    await this.read(list, { isMore: true });
    if (list.children[position]) this.focus(list.children[position]);
  }

  focus(item) {
    for (const other of this.element.querySelectorAll('[tabindex="0"]')) other.tabIndex = -1;
    item.tabIndex = 0;
    item.focus();
  }

  clicked(event) {
    const item = event.target.closest('[role="treeitem"]');
    if (item) this.activate(item).catch(this.failed);
  }

  pressed(event) {
    const item = event.target.closest('[role="treeitem"]');
    if (!item || event.altKey || event.ctrlKey || event.metaKey) return;
    const items = [...this.element.querySelectorAll('[role="treeitem"]')];
    const at = items.indexOf(item);
    const isOpen = item.ariaExpanded === "true";
    const steps = {
      ArrowDown: () => items[at + 1], ArrowUp: () => items[at - 1], Home: () => items[0], End: () => items.at(-1),
      ArrowRight: () => (item.ariaExpanded === "false" ? void this.open(item).catch(this.failed) : isOpen && items[at + 1]),
      ArrowLeft: () => (isOpen ? void this.close(item) : item.parentElement.closest('[role="treeitem"]')),
      Enter: () => void this.activate(item).catch(this.failed), " ": () => void this.activate(item).catch(this.failed),
    };
    if (!steps[event.key]) return;
    event.preventDefault();
    const target = steps[event.key]();
    if (target) this.focus(target);
  }

  failed = () => {};
}
