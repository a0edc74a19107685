// Which view is shown, by the address behind the #.
import { forget, user } from "./api.js";
import { h } from "./dom.js";
import { showAccess } from "./access.js";
import { showChanges } from "./changes.js";
import { showCheckup } from "./checkup.js";
import { showCluster } from "./cluster.js";
import { showKeys } from "./keys.js";
import { showLeases } from "./leases.js";
import { watchPresence } from "./presence.js";
import { showUsage } from "./usage.js";

const views = {
  cluster: showCluster, checkup: showCheckup, keys: showKeys, usage: showUsage, changes: showChanges,
  leases: showLeases, access: showAccess,
};
const main = document.getElementById("main");
const stale = document.getElementById("stale");
let current = { name: null, controller: null, update: null };

function show() {
  const [, name = "", argument = ""] = location.hash.split("/");
  const view = views[name] ? name : "cluster";
  if (current.name === view && current.update) return current.update(argument);
  current.controller?.abort();
  const controller = new AbortController();
  current = { name: view, controller, update: null };
  for (const link of document.querySelectorAll("nav a")) {
    const isCurrent = link.hash === `#/${view}`;
    link.toggleAttribute("data-current", isCurrent);
    if (isCurrent) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  const root = h("div", { class: `view ${view}` });
  main.replaceChildren(root);
  stale.hidden = true;
  document.title = `${view[0].toUpperCase()}${view.slice(1)} · Apus`;
  current.update = views[view](root, controller.signal, argument) ?? null;
}

function showUser() {
  const logOut = () => {
    forget();
    showUser();
    current.name = null;
    show();
  };
  document.getElementById("who").replaceChildren(
    ...(user() ? [h("span", {}, user()), h("button", { class: "quiet", onclick: logOut }, "Log out")] : []));
}

addEventListener("hashchange", show);
document.addEventListener("session", showUser);
document.addEventListener("read", ({ detail }) => { stale.hidden = !detail.isStale; });
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});
watchPresence(document.getElementById("silent"));
show();
