// Elements, made without markup: what a key or value contains is shown, never run.
import { printable } from "./bytes.js";

/** Makes an element. Attributes that begin with "on" are listeners; null, undefined and false are left out. */
export function h(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value === true ? "" : printable(String(value)));
  }
  put(element, ...children);
  return element;
}

/** Replaces the content of an element. Strings are escaped here, because names and errors come from users too. */
export function put(element, ...children) {
  element.replaceChildren(...children.flat(2).filter((child) => child !== null && child !== undefined && child !== false)
    .map((child) => (typeof child === "string" ? printable(child) : child)));
}

/** A short note in the corner. */
export function note(text, isError = false) {
  const element = h("p", { class: isError ? "note error" : "note" }, text);
  document.getElementById("notes").append(element);
  setTimeout(() => element.remove(), isError ? 12000 : 5000);
}

/** Runs a task every so many milliseconds while the page is seen, until the signal ends it. */
export function every(milliseconds, signal, task) {
  let isRunning = false;
  const run = async () => {
    if (isRunning || document.hidden || signal.aborted) return;
    isRunning = true;
    try {
      await task();
    } finally {
      isRunning = false;
    }
  };
  const timer = setInterval(run, milliseconds);
  document.addEventListener("visibilitychange", run, { signal });
  signal.addEventListener("abort", () => clearInterval(timer));
  return run();
}
