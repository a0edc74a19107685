// What is written while one looks.
import { entry, stream } from "./api.js";
import { fromText, prefixEnd, readable, toAddress, toBase64 } from "./bytes.js";
import { h, put } from "./dom.js";
import { bytes, clock, count } from "./format.js";
import { permittedParts, permittedRange } from "./permitted.js";
import { isSilent } from "./presence.js";
import { shownKey } from "./text.js";

const rowsAtMost = 200;
/** Nobody reads more in a second; what comes beyond is left out, and the next second begins with what is new then. */
const eventsPerSecond = 200;

export function showChanges(root, signal) {
  const rows = h("ol", { class: "feed", "aria-label": "Changes" });
  const state = h("p", { class: "summary" });
  const pause = h("button", { "aria-pressed": "false", onclick: () => (watching ? stop("Paused.") : start()) }, "Pause");
  const prefix = h("input", {
    type: "search", placeholder: "Key prefix…", "aria-label": "Key prefix", autocomplete: "off",
    spellcheck: "false", autocapitalize: "none",
    oninput: () => {
      clearTimeout(timer);
      timer = setTimeout(() => { rows.replaceChildren(); start(); }, 300);
    },
  });
  root.append(h("div", { class: "headline" }, h("h1", {}, "Changes"), state), h("div", { class: "search" }, prefix, pause), rows);
  let timer = 0;
  let watching = null;
  let liveText = null;

  function showLive() {
    if (!liveText) return;
    put(state, h("span", { class: isSilent() ? "dot bad" : "dot live" }), isSilent() ? "Waiting for this member to answer." : liveText);
  }
  document.addEventListener("presence", showLive, { signal });

  function stop(text) {
    liveText = null;
    watching?.abort();
    watching = null;
    put(state, h("span", { class: "dot idle" }), text);
    pause.textContent = "Resume";
    pause.setAttribute("aria-pressed", "true");
  }

  function start() {
    watching?.abort();
    watching = new AbortController();
    pause.textContent = "Pause";
    pause.setAttribute("aria-pressed", "false");
    const ended = watching.signal;
    follow(ended).catch((error) => { if (!ended.aborted) stop(`${error.message}.`); });
  }

  async function follow(ended) {
    const from = prefix.value ? fromText(prefix.value) : new Uint8Array(1);
    const end = prefix.value ? prefixEnd(from) : from;
    // A refused read reveals which keys the user may watch.
    await permittedRange(from, end, { limit: 0 }, ended);
    const [part, ...others] = permittedParts(from, end);
    if (!part) throw new Error("You may not read any of these keys");
    const request = { key: toBase64(part.start), range_end: toBase64(part.end) };
    const scope = others.length > 0
      ? ` Only your range from ${readable(part.start)} is watched; type a prefix to watch another.` : "";
    while (!ended.aborted) {
      const second = new AbortController();
      ended.addEventListener("abort", () => second.abort(), { once: true });
      let [began, seen] = [performance.now(), 0];
      try {
        await stream("watch", { create_request: request }, second.signal, (message) => {
          if (second.signal.aborted) return;
          if (message.canceled) {
            delete request.start_revision;
            throw new Error(message.cancel_reason || "the member cancelled the watch");
          }
          // A watch that breaks off goes on where it was.
          request.start_revision = Number(message.header.revision) + 1;
          if (message.created) {
            liveText = `Live. Newest changes first.${scope}`;
            showLive();
          }
          if (performance.now() - began > 1000) [began, seen] = [performance.now(), 0];
          const events = message.events ?? [];
          add(events.slice(0, Math.max(0, eventsPerSecond - seen)));
          seen += events.length;
          if (seen > eventsPerSecond) second.abort();
        });
      } catch (error) {
        if (ended.aborted) return;
        if (!second.signal.aborted) {
          liveText = null;
          put(state, h("span", { class: "dot bad" }), `${error.message}. Retrying.`);
          await wait(2000);
          continue;
        }
      }
      if (ended.aborted) return;
      if (second.signal.aborted) {
        delete request.start_revision;
        rows.prepend(h("li", { class: "skipped" }, `More than ${count(eventsPerSecond)} changes per second: some are not shown.`));
      }
      await wait(1000);
    }
  }

  function add(events) {
    rows.prepend(...events.map(row).reverse());
    while (rows.children.length > rowsAtMost) rows.lastChild.remove();
  }

  signal.addEventListener("abort", () => watching?.abort());
  start();
}

const wait = (milliseconds) => new Promise((resolve) => { setTimeout(resolve, milliseconds); });

function row(event) {
  const { key, value, modified, version } = entry(event.kv);
  const isDelete = event.type === "DELETE";
  const kind = isDelete ? "deleted" : version === 1 ? "created" : "changed";
  return h("li", { class: kind },
    h("time", {}, clock()), h("span", { class: "kind" }, kind),
    h("a", { href: `#/keys/${toAddress(key)}` }, shownKey(key)),
    h("span", { class: "preview" }, isDelete ? "" : readable(value.subarray(0, 160))),
    h("span", { class: "hint size" }, isDelete ? "" : bytes(value.length)), h("span", { class: "hint revision" }, count(modified)));
}
