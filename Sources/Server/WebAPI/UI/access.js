// Users, their roles, and what roles may do.
import { call, codes, user } from "./api.js";
import { compare, fromBase64, isOpenEnd, prefixEnd } from "./bytes.js";
import { h, put } from "./dom.js";
import { shownKey } from "./text.js";

export function showAccess(root, signal) {
  const summary = h("p", { class: "summary" });
  const body = h("div", { class: "columns" });
  root.append(h("div", { class: "headline" }, h("h1", {}, "Access"), summary), body);
  load().catch((error) => { if (!signal.aborted) put(summary, `The request failed: ${error.message}.`); });

  async function load() {
    const { text, isOn, users, roles } = await everybody().catch((error) => {
      if (error.code !== codes.permissionDenied) throw error;
      return onlyTheUser();
    });
    put(summary, h("span", { class: isOn ? "dot" : "dot idle" }), text);
    const [ofUsers, ofRoles] = await Promise.all([
      Promise.all(users.map((name) => call("auth/user/get", { name }, signal))),
      Promise.all(roles.map((role) => call("auth/role/get", { role }, signal)))]);
    body.replaceChildren(
      list("Users", "There are no users.", users.map((name, index) =>
        entry(name, (ofUsers[index].roles ?? []).map((role) => h("span", { class: "role" }, role)), "no role"))),
      list("Roles", "There are no roles.", roles.map((name, index) =>
        entry(name, name === "root" ? ["everything"] : (ofRoles[index].perm ?? []).map(permission), "nothing"))));
  }

  async function everybody() {
    const [{ enabled }, { users = [] }, { roles = [] }] = await Promise.all(
      ["auth/status", "auth/user/list", "auth/role/list"].map((path) => call(path, {}, signal)));
    const text = enabled ? "Authentication is on." : "Authentication is off: any client that can reach this member has full access.";
    return { text, isOn: enabled, users, roles };
  }

  async function onlyTheUser() {
    const { roles = [] } = await call("auth/user/get", { name: user() }, signal);
    return { text: "Authentication is on. Only root may see other users and roles.", isOn: true, users: [user()], roles };
  }
}

const list = (title, empty, entries) =>
  h("section", {}, h("h2", {}, title), entries.length > 0 ? h("ul", { class: "cards" }, entries) : h("p", { class: "empty" }, empty));

const entry = (name, details, none) =>
  h("li", {}, h("strong", {}, name), h("div", {}, details.length > 0 ? details : h("span", { class: "hint" }, none)));

function permission({ permType = "READ", key, range_end }) {
  const rights = { READ: "read", WRITE: "write", READWRITE: "read and write" }[permType];
  const [from, end] = [fromBase64(key), fromBase64(range_end)];
  const isOpen = isOpenEnd(end);
  const where = end.length === 0 ? [shownKey(from)]
    : isOpen && from.length <= 1 && !from[0] ? ["all keys"]
      : compare(prefixEnd(from), end) === 0 ? [shownKey(from), "…"]
        : [shownKey(from), isOpen ? " and all keys after it" : " up to ", isOpen ? "" : shownKey(end)];
  return h("p", {}, h("span", { class: "hint" }, `${rights} `), where);
}
