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
  }

  load() {
    this.loaded = this.begin();
    return this.loaded;
  }

  async begin() {
    this.element.replaceChildren();
    await this.fill(this.element, { prefix: new Uint8Array(0), depth: 0 }, new Uint8Array(1));
    const items = [...this.element.children];
    if (items.length === 0) {
      return this.element.append(h("li", { class: "empty" }, isRestricted() ? "There are no keys that you may read." : "There are no keys yet."));
    }
    items[0].tabIndex = 0;
    if (items.length === 1 && this.nodes.get(items[0]).isFolder) await this.open(items[0]);
  }

  /** Appends what is below a prefix, from a key on. */
  async fill(list, { prefix, depth }, from) {
    const { found, next } = await level(prefix, from, entriesAtOnce, this.signal);
    for (const { bytes, isFolder } of found) {
      const name = bytes.slice(prefix.length);
      const item = this.item({ bytes, isFolder, depth }, name.length > 0 ? shown(name) : h("em", {}, "the prefix itself"));
      if (isFolder) item.setAttribute("aria-expanded", "false");
      list.append(item);
    }
    if (next) list.append(this.item({ next, prefix, depth, isMore: true }, "Show more"));
  }

  item(node, label) {
    const kind = node.isMore ? "more" : node.isFolder ? "folder" : "leaf";
    const item = h("li", { role: "treeitem", tabindex: "-1", class: kind, "aria-level": node.depth + 1 },
      h("span", { class: "name" }, label));
    item.firstChild.style.setProperty("--depth", node.depth);
    this.nodes.set(item, node);
    return item;
  }

  async activate(item) {
    const node = this.nodes.get(item);
    this.focus(item);
    if (node.isMore) return this.more(item, node);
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
    await this.loaded;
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
      await this.fill(list, { prefix: node.bytes, depth: node.depth + 1 }, node.bytes);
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

  async more(item, node) {
    const list = item.parentElement;
    const position = list.children.length - 1;
    await this.fill(list, node, node.next);
    item.remove();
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
