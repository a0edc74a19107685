// What is wrong with the cluster, or slow, and what to do.
import { h, put } from "./dom.js";
import { examine } from "./examination.js";

const names = { ok: "ok", warning: "warning", critical: "critical", unseen: "not checked" };

export function showCheckup(root, signal) {
  const summary = h("p", { class: "summary", role: "status" });
  const again = h("button", { onclick: () => look() }, "Check again");
  const list = h("ul", { class: "checks" });
  root.append(
    h("div", { class: "headline" }, h("h1", {}, "Checkup"), summary),
    h("section", { "aria-label": "Checks" }, h("div", { class: "title" }, h("span", { class: "hint" }, "The same checks as apusctl doctor"), again),
      list));

  async function look() {
    again.disabled = true;
    put(summary, "Sampling the members for three seconds…");
    try {
      const { healthy, checks } = await examine(signal);
      const count = checks.reduce((sum, check) => sum + check.findings.length, 0);
      put(summary, h("span", { class: healthy ? "dot" : "dot bad" }),
        healthy ? "No problems found." : `${count} ${count === 1 ? "problem" : "problems"} found.`);
      // What asks for something stands above what does not.
      const order = ["critical", "warning", "ok", "unseen"];
      checks.sort((a, b) => order.indexOf(a.state) - order.indexOf(b.state));
      list.replaceChildren(...checks.map(row));
    } catch (error) {
      if (signal.aborted) return;
      put(summary, h("span", { class: "dot bad" }), `The checkup failed: ${error.message}.`);
    } finally {
      again.disabled = false;
    }
  }
  look();
}

function row({ check, state, seen, details, findings, unseen }) {
  const told = findings.length > 0
    ? findings.map(({ finding, advice }) => h("div", {}, h("p", { class: "finding" }, finding), h("p", { class: "hint" }, advice)))
    : [seen && h("p", {}, seen), ...details.map((text) => h("p", {}, text)),
      ...unseen.map((text) => h("p", { class: "hint" }, state === "unseen" ? text : `not checked: ${text}`))];
  return h("li", { class: state },
    h("span", { class: `state ${state}` }, names[state]), h("strong", {}, check), h("div", {}, told));
}
