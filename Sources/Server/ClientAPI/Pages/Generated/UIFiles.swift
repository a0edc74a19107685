// Written by scripts/embed-ui from Pages/UI, where changes belong.

extension UIFile {
  static let all: [String: UIFile] = [
    "access.js": UIFile(
      "text/javascript; charset=utf-8", tag: "440589e1600e1dd9",
      ##"""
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

      """##),
    "actions.js": UIFile(
      "text/javascript; charset=utf-8", tag: "3430269d8b3655c5",
      ##"""
      // What changes the cluster. Each is asked back, with what it means.
      import { call, callMember } from "./api.js";
      import { ask, field } from "./dialog.js";
      import { note } from "./dom.js";
      import { count, hex } from "./format.js";
      import { title } from "./members.js";

      const on = (member, path, body) => (member.isSelf ? call(path, body) : callMember(member.id, path, body));

      export async function compact(revision) {
        await ask({
          title: "Compact history",
          text: ["Compaction discards the history before this revision. Current values are kept. This cannot be undone."],
          fields: [field("Up to revision", {
            name: "revision", inputmode: "numeric", pattern: "[0-9]+", required: true, value: revision, autocomplete: "off",
          }, `The current revision is ${count(revision)}.`)],
          action: "Compact", isDangerous: true,
        }, async (form) => {
          await call("kv/compaction", { revision: form.get("revision") });
          note(`Compacted up to revision ${count(form.get("revision"))}.`);
        });
      }

      export async function defragment(member) {
        await ask({
          title: `Defragment ${title(member)}?`,
          text: ["This returns the free pages of its database to the file system. Defragment one member at a time."],
          action: "Defragment",
        }, async () => {
          await on(member, "maintenance/defragment", {});
          note(`${title(member)} is defragmented.`);
        });
      }

      export async function moveLeader(member, cluster) {
        await ask({
          title: `Make ${title(member)} the leader?`,
          text: [`${title(cluster.leader)} transfers its leadership. Writes pause briefly.`],
          action: "Make leader",
        }, async () => {
          await on(cluster.leader, "maintenance/transfer-leadership", { targetID: member.ID });
          note(`${title(member)} is now the leader.`);
        });
      }

      export async function disarm(alarm, name) {
        await ask({
          title: `Disarm ${alarm.alarm} on ${name}?`,
          text: ["The alarm is raised again if its cause persists."],
          action: "Disarm",
        }, async () => {
          await call("maintenance/alarm", { action: "DEACTIVATE", memberID: alarm.memberID, alarm: alarm.alarm });
          note(`The alarm ${alarm.alarm} on ${name} (${hex(alarm.memberID)}) is disarmed.`);
        });
      }

      """##),
    "api.js": UIFile(
      "text/javascript; charset=utf-8", tag: "62205960dea93711",
      ##"""
      // Calls of the member that served this page, and of no one else.
      import { fromBase64, toBase64 } from "./bytes.js";
      import { askForLogin } from "./login.js";

      /** The gRPC status codes that the page acts on. */
      export const codes = { deadlineExceeded: 4, permissionDenied: 7, unimplemented: 12, unavailable: 14, unauthenticated: 16 };

      export class CallError extends Error {
        constructor(code, message) {
          super(message.replace(/^etcdserver: /, ""));
          this.code = code;
        }

        /** The member wants to know who asks. */
        get wantsLogin() {
          return this.code === codes.unauthenticated || /user name is empty|invalid auth token|revision of auth store is old/.test(this.message);
        }
      }

      // Only here, so that it ends with the page.
      let session = null;

      export const user = () => session?.name ?? null;
      export const forget = () => { session = null; };

      /** `fetch`, with an optional timeout in milliseconds. */
      export async function send(path, init, signal, timeout) {
        const timer = timeout && AbortSignal.timeout(timeout);
        try {
          return await fetch(path, { ...init, signal: AbortSignal.any([signal, timer].filter(Boolean)), cache: "no-store", redirect: "error" });
        } catch (error) {
          if (signal?.aborted) throw error;
          throw timer?.aborted ? new CallError(codes.deadlineExceeded, `no response within ${timeout / 1000} s`)
            : new CallError(codes.unavailable, "this member does not answer");
        }
      }

      /** Makes a request fail at once, instead of timing out, if the member has no leader. */
      const needsLeader = { headers: { "Grpc-Metadata-Hasleader": "true" } };
      const isLeaderless = (error) => error.message === "no leader";

      /** @param {{timeout?: number, headers?: object}} options The timeout is in milliseconds. */
      async function request(path, body, signal, { timeout, headers: extra } = {}) {
        const headers = { "Content-Type": "application/json", ...extra };
        if (session) headers.Authorization = session.token;
        const answer = await send(path, { method: "POST", headers, body: JSON.stringify(body) }, signal, timeout);
        if (answer.ok) return answer;
        const text = await answer.text();
        let failure;
        try {
          failure = JSON.parse(text);
        } catch {
          failure = { message: text.trim() };
        }
        throw new CallError(failure.code ?? 0, failure.message || answer.statusText);
      }

      /** Asks for a name and password when the member does, and then again. */
      async function admitted(attempt) {
        for (;;) {
          try {
            return await attempt();
          } catch (error) {
            if (!(error instanceof CallError) || !error.wantsLogin) throw error;
            await login(session ? "Your session has expired." : "");
          }
        }
      }

      let pending = null;

      /** One dialog, however many calls wait for it. */
      function login(reason) {
        session = null;
        pending ??= askForLogin(reason, async (name, password) => {
          const answer = await request("v3/auth/authenticate", { name, password }, undefined, needsLeader).catch((error) => {
            throw isLeaderless(error) ? new Error("this member has no leader, and a login needs a quorum; run apusctl doctor") : error;
          });
          session = { name, token: (await answer.json()).token };
          document.dispatchEvent(new Event("session"));
        }).finally(() => { pending = null; });
        return pending;
      }

      export const call = (path, body = {}, signal = undefined, options = {}) =>
        admitted(async () => (await request(`v3/${path}`, body, signal, options)).json());

      /** The same, asked of another member through this one. */
      export const callMember = (id, path, body = {}, signal = undefined, options = {}) =>
        admitted(async () => (await request(`members/${id}/v3/${path}`, body, signal, options)).json());

      /** The text of a member's /metrics, with its time in the first line. */
      export const metricsOf = (id, signal, options) =>
        admitted(async () => (await request(`members/${id}/metrics`, {}, signal, options)).text());

      /** What is wrong with a cluster that has these figures. */
      export const judge = (figures, signal) =>
        admitted(async () => (await request("judgement", figures, signal)).json());

      /** Hands over the messages of a call that goes on until the signal ends it. */
      export async function stream(path, body, signal, take) {
        const answer = await admitted(() => request(`v3/${path}`, body, signal));
        const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
        let rest = "";
        for (;;) {
          const { done, value } = await reader.read();
          if (done) return;
          const lines = (rest + value).split("\n");
          rest = lines.pop();
          for (const line of lines.filter(Boolean)) {
            const message = JSON.parse(line);
            if (message.error) throw new CallError(message.error.code, message.error.message);
            take(message.result);
          }
        }
      }

      /** A piece of the store, never without a limit. Without a leader it is this member's copy, and a banner says so. */
      export async function range(key, end, options = {}, signal = undefined) {
        const body = { key: toBase64(key), range_end: end ? toBase64(end) : undefined, limit: 1, ...options };
        let isStale = false;
        const answer = await call("kv/range", body, signal, needsLeader).catch((error) => {
          if (!isLeaderless(error)) throw error;
          isStale = true;
          return call("kv/range", { ...body, serializable: true }, signal);
        });
        document.dispatchEvent(new CustomEvent("read", { detail: { isStale } }));
        return {
          revision: Number(answer.header.revision), count: Number(answer.count ?? 0), more: answer.more ?? false,
          entries: (answer.kvs ?? []).map(entry),
        };
      }

      export const entry = (kv) => ({
        key: fromBase64(kv.key), value: fromBase64(kv.value), version: Number(kv.version ?? 0),
        created: Number(kv.create_revision ?? 0), modified: Number(kv.mod_revision ?? 0), lease: kv.lease ?? "0",
      });

      """##),
    "app.js": UIFile(
      "text/javascript; charset=utf-8", tag: "e4d40dcddba5d443",
      ##"""
      // Which view is shown, by the address behind the #.
      import { forget, user } from "./api.js";
      import { h } from "./dom.js";
      import { showAccess } from "./access.js";
      import { showChanges } from "./changes.js";
      import { showCheckup } from "./checkup.js";
      import { showCluster } from "./cluster.js";
      import { showKeys } from "./keys.js";
      import { showLeases } from "./leases.js";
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
      show();

      """##),
    "base.css": UIFile(
      "text/css; charset=utf-8", tag: "08be51d0f39bf230",
      ##"""
      /* Colours, type, and what all views share. */
      :root {
        --paper: #fafaf7;
        --surface: #ffffff;
        --ink: #1b2422;
        --soft: #5d6966;
        --line: #e3e6e0;
        --accent: #0b7069;
        --wash: #0b70691a;
        --on-accent: #ffffff;
        --bad: #b0281c;
        --bad-wash: #b0281c14;
        --radius: 10px;
        --mono: ui-monospace, "SF Mono", "Cascadia Code", "JetBrains Mono", Menlo, "DejaVu Sans Mono", monospace;
        font: 15px/1.5 system-ui, -apple-system, "Segoe UI", Roboto, "Noto Sans", "Helvetica Neue", Arial, sans-serif;
        font-variant-numeric: tabular-nums;
        color: var(--ink);
        background: var(--paper);
        -webkit-text-size-adjust: 100%;
      }

      @media (prefers-color-scheme: dark) {
        :root {
          --paper: #111615;
          --surface: #191f1e;
          --ink: #e4eae8;
          --soft: #97a5a1;
          --line: #29312f;
          --accent: #54c7bd;
          --wash: #54c7bd24;
          --on-accent: #06211f;
          --bad: #ff8d80;
          --bad-wash: #ff8d801f;
        }
      }

      *, ::before, ::after { box-sizing: border-box; }
      [hidden] { display: none !important; }
      body { margin: 0; min-height: 100vh; }
      h1, h2, p, ul, ol, dl, dd, figure, pre { margin: 0; padding: 0; }
      ul, ol { list-style: none; }
      h1 { font-size: 26px; line-height: 1.25; font-weight: 650; letter-spacing: -0.015em; text-wrap: balance; }
      h2 { font-size: 16px; font-weight: 650; }
      small, .hint { font-size: 13px; color: var(--soft); font-weight: 400; }
      a { color: var(--accent); text-decoration: none; }
      a:hover { text-decoration: underline; text-underline-offset: 3px; }
      code, pre, .key, .keyname, .preview { font-family: var(--mono); font-size: 13px; font-variant-ligatures: none; }
      bdi { unicode-bidi: isolate; }
      .escape { font-style: normal; color: var(--accent); background: var(--wash); border-radius: 3px; }
      :focus-visible { outline: 2px solid var(--accent); outline-offset: 2px; border-radius: 4px; }
      main:focus { outline: none; }

      /* The bar */
      .bar {
        position: sticky; top: 0; z-index: 2; display: flex; align-items: center; gap: 28px; height: 56px;
        padding: 0 max(24px, (100vw - 1200px) / 2); background: var(--paper); border-bottom: 1px solid var(--line);
      }
      .brand { display: flex; align-items: center; gap: 8px; color: var(--ink); font-weight: 650; font-size: 17px; }
      .brand:hover { text-decoration: none; }
      .brand svg { width: 24px; fill: var(--accent); }
      nav { display: flex; gap: 4px; height: 100%; }
      nav a { display: flex; align-items: center; padding: 0 12px; color: var(--soft); border-block: 2px solid transparent; }
      nav a:hover { color: var(--ink); text-decoration: none; }
      nav a[data-current] { color: var(--ink); border-bottom-color: var(--accent); }
      .who { margin-left: auto; display: flex; align-items: center; gap: 8px; color: var(--soft); }
      .skip { position: absolute; left: -999px; }
      .skip:focus { left: 12px; top: 12px; z-index: 3; padding: 8px 12px; background: var(--surface); }

      main { max-width: 1248px; margin: 0 auto; padding: 32px 24px 64px; }
      .view { display: grid; grid-template-columns: minmax(0, 1fr); gap: 32px; }
      .headline { display: grid; gap: 4px; }
      .summary { color: var(--soft); font-size: 16px; }
      .title { display: flex; align-items: center; justify-content: space-between; gap: 12px; min-height: 34px; margin-bottom: 10px; }
      .stale { padding: 10px 24px; text-align: center; color: var(--bad); background: var(--bad-wash); }
      .empty { color: var(--soft); padding: 32px 0; }

      .dot { display: inline-block; width: 9px; height: 9px; margin-right: 9px; border-radius: 50%; background: var(--accent); }
      .dot.idle { background: var(--soft); }
      .dot.bad { background: var(--bad); }
      .dot.live { animation: breathe 2.4s ease-in-out infinite; }
      @keyframes breathe { 50% { opacity: 0.35; } }

      /* Buttons and fields */
      button {
        font: inherit; font-size: 14px; color: var(--ink); background: var(--surface); border: 1px solid var(--line);
        border-radius: 7px; padding: 5px 12px; cursor: pointer; white-space: nowrap;
      }
      button:hover { border-color: var(--soft); }
      button:disabled { opacity: 0.5; cursor: default; }
      button.quiet { background: none; border-color: transparent; color: var(--accent); padding-inline: 8px; }
      button.quiet:hover { background: var(--wash); }
      button.primary { background: var(--accent); border-color: var(--accent); color: var(--on-accent); }
      button.danger { background: none; border-color: var(--bad); color: var(--bad); }
      button.danger:hover { background: var(--bad-wash); }
      .buttons { display: flex; gap: 8px; }
      input, textarea {
        font: inherit; color: inherit; background: var(--surface); border: 1px solid var(--line); border-radius: 7px;
        padding: 6px 10px; width: 100%; min-width: 0;
      }
      input:focus-visible, textarea:focus-visible { outline-offset: -1px; border-radius: 7px; }
      input::placeholder { color: var(--soft); opacity: 1; }
      textarea { font-family: var(--mono); font-size: 13px; resize: vertical; }
      .search { display: flex; gap: 8px; }
      .field { display: grid; gap: 4px; }
      .field > span { font-size: 13px; font-weight: 600; }

      meter { width: 100%; max-width: 150px; height: 4px; display: block; margin-top: 4px; border: 0; background: var(--line); border-radius: 2px; }
      meter::-webkit-meter-inner-element { display: block; }
      meter::-webkit-meter-bar { height: 4px; border: 0; border-radius: 2px; background: var(--line); }
      meter::-webkit-meter-optimum-value { background: var(--accent); border-radius: 2px; }
      meter::-webkit-meter-suboptimum-value, meter::-webkit-meter-even-less-good-value { background: var(--bad); border-radius: 2px; }
      meter::-moz-meter-bar { background: var(--accent); border-radius: 2px; }
      meter:-moz-meter-sub-optimum::-moz-meter-bar { background: var(--bad); }

      /* Tables */
      table { width: 100%; border-collapse: collapse; }
      th { text-align: left; font-size: 13px; font-weight: 500; color: var(--soft); padding: 6px 16px 6px 0; border-bottom: 1px solid var(--line); }
      td { padding: 12px 16px 12px 0; border-bottom: 1px solid var(--line); vertical-align: middle; }
      td:last-child, th:last-child { padding-right: 0; }
      td small { white-space: nowrap; }
      .actions { display: flex; justify-content: flex-end; gap: 2px; }

      /* Questions and notes */
      dialog {
        width: min(460px, calc(100vw - 32px)); max-height: calc(100vh - 32px); padding: 24px; color: inherit; background: var(--surface);
        border: 1px solid var(--line); border-radius: 14px; box-shadow: 0 20px 60px #0004; overflow-wrap: anywhere;
      }
      dialog::backdrop { background: #0b12108c; }
      dialog form { display: grid; gap: 14px; }
      dialog h2 { font-size: 18px; }
      dialog p { color: var(--soft); }
      dialog .buttons { justify-content: flex-end; margin-top: 6px; }
      dialog:has(textarea) { width: min(720px, calc(100vw - 32px)); }
      .failure { color: var(--bad); }
      .notes { position: fixed; z-index: 4; right: 20px; bottom: 20px; display: grid; gap: 8px; max-width: min(420px, calc(100vw - 40px)); }
      .note { padding: 10px 16px; color: var(--paper); background: var(--ink); border-radius: 8px; overflow-wrap: anywhere; }
      .note.error { color: var(--on-accent); background: var(--bad); }

      @media (max-width: 760px) {
        .bar { flex-wrap: wrap; gap: 0 12px; height: auto; padding: 10px 16px 0; }
        nav { order: 3; width: 100%; height: 42px; overflow-x: auto; margin-inline: -8px; scrollbar-width: none; }
        nav a { padding: 0 9px; }
        main { padding: 20px 16px 48px; }
        .view { gap: 26px; }
        h1 { font-size: 23px; }
        button { padding-block: 7px; }
        input, textarea, textarea { font-size: 16px; }
      }

      @media (prefers-reduced-motion: reduce) {
        *, ::before, ::after { animation: none !important; transition: none !important; }
      }

      """##),
    "bytes.js": UIFile(
      "text/javascript; charset=utf-8", tag: "ae531ee45a5fdb64",
      ##"""
      // Keys and values are bytes. Here they become base64, the bounds of ranges, and text.

      const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
      const encoder = new TextEncoder();

      export function fromBase64(text) {
        const binary = atob(text ?? "");
        const bytes = new Uint8Array(binary.length);
        for (let index = 0; index < binary.length; index++) bytes[index] = binary.charCodeAt(index);
        return bytes;
      }

      export function toBase64(bytes) {
        let binary = "";
        for (let start = 0; start < bytes.length; start += 0x8000) {
          binary += String.fromCharCode(...bytes.subarray(start, start + 0x8000));
        }
        return btoa(binary);
      }

      export const fromText = (text) => encoder.encode(text);

      /** For the address of a view. */
      export const toAddress = (bytes) => toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
      export const fromAddress = (text) => fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));

      /** Where the keys that begin so end; a zero byte stands for the end of all keys. */
      export function prefixEnd(prefix) {
        for (let index = prefix.length - 1; index >= 0; index--) {
          if (prefix[index] < 0xff) {
            const end = prefix.slice(0, index + 1);
            end[index] += 1;
            return end;
          }
        }
        return new Uint8Array(1);
      }

      /** The first key behind this one. */
      export function successor(key) {
        const next = new Uint8Array(key.length + 1);
        next.set(key);
        return next;
      }

      /** Whether the end of a range stands for the end of all keys. */
      export const isOpenEnd = (end) => end.length === 1 && end[0] === 0;

      /** Negative, zero or positive, in the order of keys. */
      export function compare(a, b) {
        const index = a.findIndex((byte, at) => byte !== b[at]);
        return index < 0 || index >= b.length ? a.length - b.length : a[index] - b[index];
      }

      export function startsWith(bytes, prefix) {
        return bytes.length >= prefix.length && prefix.every((byte, index) => bytes[index] === byte);
      }

      /** Text of what is UTF-8 as a whole; null of anything else. */
      export function plainText(bytes) {
        try {
          return decoder.decode(bytes);
        } catch {
          return null;
        }
      }

      // Controls, and characters that turn, join or hide what stands around them. In values, lines and tabs may stay.
      const unseen = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Co}\p{Cn}\p{Cs}]/u;
      const joiner = "\u200d";

      /**
       * Text in pieces: `{ text }` to be read as it is, and `{ text, isEscape: true }` for what has no safe look of its own.
       */
      export function pieces(bytes, { lines = false } = {}) {
        const result = [];
        const add = (text, isEscape) => {
          const last = result.at(-1);
          if (last && last.isEscape === isEscape) last.text += text;
          else result.push({ text, isEscape });
        };
        const whole = plainText(bytes);
        const sequences = whole === null ? split(bytes) : whole;
        for (const character of sequences) {
          if (typeof character === "number") add(`\\x${character.toString(16).padStart(2, "0")}`, true);
          else if (lines && (character === "\n" || character === "\t")) add(character, false);
          else if (character === joiner || !unseen.test(character)) add(character, false);
          else add(escaped(character), true);
        }
        return result;
      }

      const everyUnseen = new RegExp(`(?![\\n\\t${joiner}])${unseen.source}`, "gu");

      /** A string with escapes for the characters that could disguise it or its neighbours. Line breaks and tabs stay. */
      export const printable = (text) => text.replace(everyUnseen, escaped);

      function escaped(character) {
        const short = { "\n": "\\n", "\t": "\\t", "\r": "\\r" }[character];
        const code = character.codePointAt(0);
        return short ?? (code < 0x80 ? `\\x${code.toString(16).padStart(2, "0")}` : `\\u{${code.toString(16)}}`);
      }

      /** Characters, and as numbers the bytes that belong to none. */
      function* split(bytes) {
        for (let index = 0; index < bytes.length; ) {
          const lead = bytes[index];
          const length = lead < 0x80 ? 1 : lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
          const text = lead < 0x80 ? String.fromCharCode(lead) : plainText(bytes.subarray(index, index + length));
          yield text !== null && [...text].length === 1 ? text : lead;
          index += text !== null && [...text].length === 1 ? length : 1;
        }
      }

      export const readable = (bytes, options) => pieces(bytes, options).map((piece) => piece.text).join("");

      """##),
    "changes.js": UIFile(
      "text/javascript; charset=utf-8", tag: "fbe8cb001caecfef",
      ##"""
      // What is written while one looks.
      import { entry, stream } from "./api.js";
      import { fromText, prefixEnd, readable, toAddress, toBase64 } from "./bytes.js";
      import { h, put } from "./dom.js";
      import { bytes, clock, count } from "./format.js";
      import { permittedParts, permittedRange } from "./permitted.js";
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

        function stop(text) {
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
                if (message.created) put(state, h("span", { class: "dot live" }), `Live. Newest changes first.${scope}`);
                if (performance.now() - began > 1000) [began, seen] = [performance.now(), 0];
                const events = message.events ?? [];
                add(events.slice(0, Math.max(0, eventsPerSecond - seen)));
                seen += events.length;
                if (seen > eventsPerSecond) second.abort();
              });
            } catch (error) {
              if (ended.aborted) return;
              if (!second.signal.aborted) {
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

      """##),
    "chart.js": UIFile(
      "text/javascript; charset=utf-8", tag: "9cadbd74adeed443",
      ##"""
      // A small curve of the last minutes, drawn by hand.
      import { h, svg } from "./dom.js";

      const span = 300;
      const size = { width: 300, height: 64 };

      export class Chart {
        /**
         * @param {string} title what is drawn.
         * @param {(sample: object) => number | null} value of a sample.
         * @param {(value: number) => string} format
         * @param {(sample: object) => string} detail what stands beside the figure.
         */
        constructor(title, value, format, detail = () => "") {
          Object.assign(this, { value, format, detail, samples: [], pointed: null });
          this.figure = h("strong", {}, "–");
          this.aside = h("span", { class: "aside" });
          this.area = svg("path", { class: "area" });
          this.line = svg("path", { class: "line" });
          this.rule = svg("path", { class: "rule" });
          this.top = h("span", { class: "top" });
          this.plot = svg("svg", {
            viewBox: `0 0 ${size.width} ${size.height}`, preserveAspectRatio: "none", "aria-hidden": "true",
            onpointermove: (event) => this.point(event), onpointerleave: () => this.point(null),
          }, this.area, this.line, this.rule);
          this.element = h("figure", { class: "chart" },
            h("figcaption", {}, h("span", {}, title), this.figure, this.aside),
            h("div", { class: "plot" }, this.plot, this.top));
        }

        draw(samples) {
          this.samples = samples;
          const now = samples.at(-1)?.at ?? 0;
          const points = samples.map((sample) => [
            size.width * (1 - (now - sample.at) / span), this.value(sample), sample.at]);
          const peak = niceCeiling(Math.max(0, ...points.map(([, value]) => value ?? 0)));
          const y = (value) => (size.height - 2 - (size.height - 6) * (value / peak)).toFixed(1);
          let line = "";
          let area = "";
          let run = [];
          const close = () => {
            if (run.length < 2) return;
            const path = run.map(([x, value]) => `${x.toFixed(1)} ${y(value)}`).join("L");
            line += `M${path}`;
            area += `M${run[0][0].toFixed(1)} ${size.height}L${path}L${run.at(-1)[0].toFixed(1)} ${size.height}Z`;
          };
          for (const point of points) {
            // Where nothing was measured there is no line.
            const isGap = point[1] === null || (run.length > 0 && point[2] - run.at(-1)[2] > 8);
            if (isGap) {
              close();
              run = [];
            }
            if (point[1] !== null) run.push(point);
          }
          close();
          this.line.setAttribute("d", line);
          this.area.setAttribute("d", area);
          this.top.textContent = samples.length > 1 ? this.format(peak) : "";
          this.tell();
        }

        point(event) {
          this.pointed = null;
          if (event && this.samples.length > 0) {
            const box = this.plot.getBoundingClientRect();
            const at = this.samples.at(-1).at - span * (1 - (event.clientX - box.left) / box.width);
            this.pointed = this.samples.reduce((best, sample) =>
              Math.abs(sample.at - at) < Math.abs(best.at - at) ? sample : best);
          }
          this.tell();
        }

        tell() {
          const last = this.samples.at(-1);
          const sample = this.samples.includes(this.pointed) ? this.pointed : last;
          if (!sample) return;
          const value = this.value(sample);
          this.figure.textContent = value === null ? "–" : this.format(value);
          const x = size.width * (1 - (last.at - sample.at) / span);
          this.rule.setAttribute("d", sample === this.pointed ? `M${x} 0V${size.height}` : "");
          this.aside.textContent =
            sample === last ? this.detail(sample) : `${Math.round(last.at - sample.at)} s ago`;
        }
      }

      /** Samples that are still to be seen. */
      export const recent = (samples) => samples.filter((sample) => samples.at(-1).at - sample.at <= span);

      /** The next of 1, 2 and 5 times a power of ten. */
      function niceCeiling(value) {
        if (value <= 0) return 1;
        const power = 10 ** Math.floor(Math.log10(value));
        return [1, 2, 5, 10].find((factor) => value <= factor * power * 1.0001) * power;
      }

      """##),
    "checkup.js": UIFile(
      "text/javascript; charset=utf-8", tag: "ca7596124e858f31",
      ##"""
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

      function row({ check, state, seen, findings, unseen }) {
        const told = findings.length > 0
          ? findings.map(({ finding, advice }) => h("div", {}, h("p", { class: "finding" }, finding), h("p", { class: "hint" }, advice)))
          : [seen && h("p", {}, seen), ...unseen.map((text) => h("p", { class: "hint" }, state === "unseen" ? text : `not checked: ${text}`))];
        return h("li", { class: state },
          h("span", { class: `state ${state}` }, names[state]), h("strong", {}, check), h("div", {}, told));
      }

      """##),
    "cluster.js": UIFile(
      "text/javascript; charset=utf-8", tag: "8c9a91da167378a8",
      ##"""
      // The members, what this one does, and what operators do with them.
      import { compact, defragment, disarm, moveLeader } from "./actions.js";
      import { Chart, recent } from "./chart.js";
      import { every, h, put } from "./dom.js";
      import { bytes, count, hex, rate, seconds } from "./format.js";
      import { alarmPattern, apusVersion, survey, title } from "./members.js";
      import { between, readMetrics, roundTrip } from "./metrics.js";

      // Kept while other views are shown.
      let samples = [];
      let reading = null;

      const columns = ["Member", "Role", "Lag", "Latency", "Size", "Version", ""];

      export function showCluster(root, signal) {
        const summary = h("p", { class: "summary" }, "Querying the members…");
        const facts = h("dl", { class: "facts" });
        const alarms = h("div", { class: "alarms" });
        const rows = h("tbody");
        const charts = [
          new Chart("Puts per second", (sample) => sample.puts, rate),
          new Chart("Reads per second", (sample) => sample.reads, rate),
          new Chart("Watch events per second", (sample) => sample.events, rate,
            (sample) => `${count(sample.watchers)} ${sample.watchers === 1 ? "watcher" : "watchers"}`),
          new Chart("WAL fsync latency", (sample) => sample.sync, seconds,
            (sample) => (sample.slowSync ? `99 % within ${seconds(sample.slowSync)}` : "")),
        ];
        const state = { revision: 0, commit: 0, members: [] };
        root.append(
          h("div", { class: "headline" }, h("h1", {}, "Cluster"), summary),
          alarms, facts,
          h("section", { "aria-labelledby": "members" },
            h("div", { class: "title" }, h("h2", { id: "members" }, "Members"),
              h("button", { onclick: () => compact(state.revision) }, "Compact history…")),
            h("table", { class: "members" },
              h("thead", {}, h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)))), rows)),
          h("section", { "aria-labelledby": "activity" },
            h("div", { class: "title" }, h("h2", { id: "activity" }, "Activity of this member"),
              h("span", { class: "hint" }, "last 5 minutes")),
            h("div", { class: "charts" }, charts.map((chart) => chart.element))));

        every(2000, signal, async () => {
          try {
            const now = await readMetrics(signal);
            const sample = reading && between(reading, now);
            reading = now;
            if (sample) samples = recent([...samples, sample]);
            if (samples.length > 0) for (const chart of charts) chart.draw(samples);
            const cluster = await survey(signal);
            await Promise.all(cluster.members.map(async (member) => { member.apusVersion = await apusVersion(member, signal); }));
            // Every member should by now have applied what was committed at the previous survey.
            cluster.due = state.commit;
            state.commit = Math.max(...cluster.members.map((member) => Number(member.status?.raftIndex ?? 0)));
            state.revision = Number(cluster.own.header.revision);
            state.members = cluster.members;
            put(summary, tell(cluster));
            put(facts, figures(cluster, now));
            showAlarms(alarms, cluster);
            update(rows, cluster, now);
          } catch (error) {
            if (signal.aborted) return;
            put(summary, h("span", { class: "dot bad" }), `The status is unavailable: ${error.message}. Retrying.`);
            // The last known roles and figures would pass for current ones.
            put(facts);
            update(rows, { members: state.members.map(({ ID, id, name, isSelf }) => ({ ID, id, name, isSelf })) }, reading);
          }
        });
      }

      function tell({ members, own, leader, alarms }) {
        const silent = members.filter((member) => !member.status && !member.isOpaque);
        const problems = [
          !hasLeader(own) && "No leader: this member cannot accept writes",
          alarms.length > 0 && "An alarm is raised",
          silent.length > 0 && `${silent.map(title).join(", ")} ${silent.length === 1 ? "does" : "do"} not answer`,
          ...members.flatMap((member) => (member.status?.errors ?? [])
            .filter((error) => !alarmPattern.test(error) && (hasLeader(own) || !error.endsWith("no leader")))
            .map((error) => `${title(member)} reports: ${error.replace(/^etcdserver: /, "")}`)),
        ].filter(Boolean);
        const state = own.isLearner ? "This member is a learner and cannot list the others; open the web UI of a voter"
          : members.some((member) => member.isOpaque) ? `All ${members.length} members are running`
            : `${members.length === 1 ? "The member is" : `All ${members.length} members are`} healthy`;
        return [h("span", { class: problems.length > 0 ? "dot bad" : "dot" }),
          problems.join(". ") || state, leader ? `. ${title(leader)} is the leader.` : "."];
      }

      const hasLeader = (status) => (status.leader ?? "0") !== "0";

      function figures({ own }, sample) {
        const first = (name) => sample.series.get(name)?.[0][1] ?? 0;
        const rows = [
          ["Keys", count(first("etcd_debugging_mvcc_keys_total"))],
          ["Revision", count(own.header.revision)],
          ["Compacted to", first("etcd_debugging_mvcc_compact_revision") > 0 ? count(first("etcd_debugging_mvcc_compact_revision")) : "–"],
          ["Term", count(own.raftTerm)],
        ];
        return rows.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
      }

      /** Rows stay where they are, so that a button does not move away from under a finger or the focus. */
      function update(body, cluster, sample) {
        const known = new Map([...body.rows].map((row) => [row.dataset.id, row]));
        for (const member of cluster.members) {
          const row = known.get(member.id) ?? newRow(member);
          known.delete(member.id);
          describe(member, cluster, sample).forEach((cell, index) => put(row.cells[index], cell));
          row.lastChild.firstChild.refresh(member, cluster);
          // To append what is there already would take the focus from it.
          if (!row.isConnected) body.append(row);
        }
        for (const row of known.values()) row.remove();
      }

      const newRow = (member) => h("tr", { "data-id": member.id },
        columns.slice(0, -1).map((name, index) => h("td", { "data-label": index > 0 && name })), h("td", {}, actions()));

      function describe(member, cluster, sample) {
        const { status, isSelf } = member;
        // Without a leader, a member cannot know what it has missed.
        const lag = status && hasLeader(status) ? Math.max(0, cluster.due - Number(status.raftAppliedIndex ?? 0)) : null;
        const [name, style] = role(member, cluster);
        return [
          [h("strong", {}, title(member)), h("small", {}, isSelf ? "this member" : member.id)],
          [h("span", { class: `role ${style}`, title: member.failure }, name)],
          [lag === null ? "–" : lag === 0 ? "none" : `${count(lag)} ${lag === 1 ? "entry" : "entries"}`],
          [!isSelf && (status || member.isOpaque) ? seconds(roundTrip(sample, member.id)) : "–"],
          status ? size(status) : ["–"],
          member.apusVersion ? [`Apus ${member.apusVersion}`, h("small", {}, `etcd API ${status.version}`)]
            : [status?.version ?? (member.isOpaque ? "not reported" : "–")],
        ];
      }

      /** The label and the CSS class of a member's role. */
      function role({ ID, name, status, failure, isOpaque, isLearner }, { own }) {
        if (!status && !isOpaque) return failure ? [name ? "unreachable" : "not started", "silent"] : ["unknown", ""];
        // The role of a member that does not report is known only from this member's leader.
        const view = status ?? own;
        if (!hasLeader(view)) return status ? ["no leader", "silent"] : ["running", ""];
        const text = view.leader === ID ? "leader" : isLearner ? "learner" : "follower";
        return [text, text];
      }

      function size(status) {
        const quota = Number(status.dbSizeQuota ?? 0);
        const share = quota > 0 ? Number(status.dbSize) / quota : 0;
        const meter = h("meter", {
          min: 0, max: 1, high: 0.8, optimum: 0, value: share, "aria-label": "Quota usage",
        });
        const text = h("span", { title: `${bytes(status.dbSizeInUse)} in use` }, bytes(status.dbSize),
          quota > 0 && h("small", {}, ` of ${bytes(quota)}`));
        return quota > 0 ? [text, meter] : [text];
      }

      function actions() {
        let [member, cluster] = [];
        const lead = h("button", { class: "quiet", onclick: () => moveLeader(member, cluster) }, "Make leader");
        const defrag = h("button", { class: "quiet", onclick: () => defragment(member) }, "Defragment");
        const element = h("div", { class: "actions" }, lead, defrag);
        element.refresh = (...now) => {
          [member, cluster] = now;
          const canLead = (member.status || member.isOpaque) && cluster.leader?.status && !member.isLearner && member !== cluster.leader;
          lead.classList.toggle("away", !canLead);
          lead.disabled = !canLead;
          defrag.disabled = !member.status;
        };
        return element;
      }

      /** Made anew only when they have changed: somebody may be at their buttons. */
      function showAlarms(root, cluster) {
        const known = JSON.stringify(cluster.alarms);
        if (root.dataset.known === known) return;
        root.dataset.known = known;
        root.replaceChildren(...cluster.alarms.map((alarm) => alarmBox(alarm, cluster)));
      }

      function alarmBox(alarm, cluster) {
        const member = cluster.members.find((each) => each.ID === alarm.memberID);
        const name = member ? title(member) : hex(alarm.memberID);
        const advice = {
          NOSPACE: "The database has reached its quota, so writes are rejected. Compact the history, defragment each member, then disarm the alarm.",
          CORRUPT: "This member's data differs from the other members' data. Replace the member before you disarm the alarm.",
        }[alarm.alarm] ?? "";
        return h("div", { class: "alarm" }, h("p", {}, h("strong", {}, `${alarm.alarm} on ${name}. `), advice),
          h("button", { onclick: () => disarm(alarm, name) }, "Disarm…"));
      }

      """##),
    "dialog.js": UIFile(
      "text/javascript; charset=utf-8", tag: "6c14fae402e0a4bd",
      ##"""
      // Questions that stand in front of everything else.
      import { h, put } from "./dom.js";

      /**
       * Asks, does, and stays open with the reason if that fails.
       *
       * @param {{title: string, text?: (string|Node)[], fields?: Node[], action: string, isDangerous?: boolean,
       *   isRequired?: boolean}} question
       * @param {(form: FormData) => Promise<void>} act
       * @returns {Promise<boolean>} whether it was done.
       */
      export function ask({ title, text = [], fields = [], action, isDangerous = false, isRequired = false }, act) {
        const before = document.activeElement;
        return new Promise((resolve) => {
          const failure = h("p", { class: "failure", role: "alert", hidden: true });
          const button = h("button", { class: isDangerous ? "danger" : "primary", type: "submit" }, action);
          const finish = (isDone) => {
            dialog.close();
            dialog.remove();
            before?.focus?.();
            resolve(isDone);
          };
          const submit = async (event) => {
            event.preventDefault();
            button.disabled = true;
            failure.hidden = true;
            try {
              await act(new FormData(form));
              finish(true);
            } catch (error) {
              put(failure, error.message);
              failure.hidden = false;
              button.disabled = false;
              button.focus();
            }
          };
          const form = h("form", { method: "dialog", onsubmit: submit },
            h("h2", { id: "question" }, title),
            text.map((line) => h("p", {}, line)), fields, failure,
            h("div", { class: "buttons" },
              !isRequired && h("button", { type: "button", onclick: () => finish(false) }, "Cancel"), button));
          const dialog = h("dialog", {
            "aria-labelledby": "question",
            oncancel: (event) => {
              event.preventDefault();
              if (!isRequired) finish(false);
            },
          }, form);
          document.body.append(dialog);
          dialog.showModal();
          // What cannot be undone is not to happen by a second press of Enter.
          (form.querySelector("input, textarea, select") ?? (isDangerous ? form.querySelector("button") : button)).focus();
        });
      }

      export function field(label, attributes, help) {
        return h("label", { class: "field" }, h("span", {}, label), h("input", attributes), help && h("small", {}, help));
      }

      """##),
    "diff.js": UIFile(
      "text/javascript; charset=utf-8", tag: "4276d600b19b87cc",
      ##"""
      // Lines that were added and removed, with a few around them.

      const around = 2;
      /** Lines that may differ on both sides, multiplied: the table below is that large. */
      const mostCells = 4e6;

      /**
       * @returns {{sign: string, text: string}[] | null} signs are "+", "-", " " and "…" for what is left out; null: too much to
       *   compare.
       */
      export function difference(old, now) {
        let start = 0;
        while (start < old.length && start < now.length && old[start] === now[start]) start += 1;
        let same = 0;
        while (same < old.length - start && same < now.length - start && old.at(-1 - same) === now.at(-1 - same)) same += 1;
        const a = old.slice(start, old.length - same);
        const b = now.slice(start, now.length - same);
        if (a.length === 0 && b.length === 0) return [];
        if ((a.length + 1) * (b.length + 1) > mostCells) return null;
        const rows = [
          ...now.slice(0, start).map((text) => ({ sign: " ", text })), ...middle(a, b),
          ...now.slice(now.length - same).map((text) => ({ sign: " ", text })),
        ];
        const isNear = (index) => rows.slice(Math.max(0, index - around), index + around + 1).some((row) => row.sign !== " ");
        const near = rows.map((row, index) => isNear(index));
        return rows.flatMap((row, index) => (near[index] ? [row] : near[index - 1] ? [{ sign: "…", text: "" }] : []));
      }

      /** By the longest common subsequence. */
      function middle(a, b) {
        const width = b.length + 1;
        const common = new Uint32Array((a.length + 1) * width);
        for (let i = a.length - 1; i >= 0; i--) {
          for (let j = b.length - 1; j >= 0; j--) {
            common[i * width + j] = a[i] === b[j]
              ? common[(i + 1) * width + j + 1] + 1 : Math.max(common[(i + 1) * width + j], common[i * width + j + 1]);
          }
        }
        const rows = [];
        let [i, j] = [0, 0];
        while (i < a.length || j < b.length) {
          if (i < a.length && j < b.length && a[i] === b[j]) {
            rows.push({ sign: " ", text: b[j] });
            [i, j] = [i + 1, j + 1];
          } else if (i < a.length && (j === b.length || common[(i + 1) * width + j] >= common[i * width + j + 1])) {
            rows.push({ sign: "-", text: a[i++] });
          } else rows.push({ sign: "+", text: b[j++] });
        }
        return rows;
      }

      """##),
    "dom.js": UIFile(
      "text/javascript; charset=utf-8", tag: "dcb3ef3c7880d1df",
      ##"""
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

      """##),
    "edit.js": UIFile(
      "text/javascript; charset=utf-8", tag: "df02731093a56a12",
      ##"""
      // Changes of single keys. None overwrites what somebody else has written meanwhile.
      import { call } from "./api.js";
      import { fromText, plainText, readable, toBase64 } from "./bytes.js";
      import { ask, field } from "./dialog.js";
      import { h, note } from "./dom.js";
      import { count, hex } from "./format.js";

      async function unlessChanged(key, modified, operation) {
        const answer = await call("kv/txn", {
          compare: [{ key: toBase64(key), target: "MOD", result: "EQUAL", mod_revision: String(modified) }], success: [operation],
        });
        if (!answer.succeeded) {
          throw new Error(modified === 0 ? "this key already exists" : "another client has changed this key; reload it and try again");
        }
      }

      /**
       * Changes the value of an entry, or makes a new key of null.
       *
       * @returns {Promise<Uint8Array | null>} the key, if it was written.
       */
      export async function editKey(entry) {
        const text = entry ? plainText(entry.value) : "";
        // A text area makes one kind of line end of all.
        const lineEnd = text?.includes("\r\n") ? "\r\n" : "\n";
        const withLineEnd = (lines) => lines.replaceAll(/\r\n?/g, "\n").replaceAll("\n", lineEnd);
        if (text === null || text.includes("\0") || withLineEnd(text) !== text) {
          note("This value is not plain text and cannot be edited here.", true);
          return null;
        }
        const value = h("textarea", { name: "value", rows: 12, spellcheck: "false", autocapitalize: "none" });
        value.value = text;
        let key = null;
        const isDone = await ask({
          title: entry ? "Edit value" : "New key",
          text: entry ? [h("code", {}, readable(entry.key))] : [],
          fields: [!entry && field("Key", { name: "key", required: true, autocomplete: "off", spellcheck: "false", autocapitalize: "none" }),
            h("label", { class: "field" }, h("span", {}, "Value"), value)].filter(Boolean),
          action: "Write",
        }, async (form) => {
          key = entry?.key ?? fromText(form.get("key"));
          await unlessChanged(key, entry?.modified ?? 0, {
            request_put: { key: toBase64(key), value: toBase64(fromText(withLineEnd(value.value))), lease: entry?.lease },
          });
          note("Written.");
        });
        return isDone ? key : null;
      }

      /**
       * Writes an earlier value of a key as a new revision, with the lease that it had.
       *
       * @param current the entry that the key has now, or undefined if it is deleted.
       * @returns {Promise<boolean>} whether it was written.
       */
      export async function restoreKey(earlier, current) {
        const hasLease = earlier.lease !== "0";
        const isExpired = hasLease && Number((await call("lease/timetolive", { ID: earlier.lease })).TTL ?? 0) < 0;
        return ask({
          title: `Restore revision ${count(earlier.modified)}?`,
          text: [
            h("code", {}, readable(earlier.key)),
            "The value is written as a new revision, which watchers see. The version and the create revision are not restored.",
            isExpired && `Its lease ${hex(earlier.lease)} has expired, so the restored key has no lease and stays until it is deleted.`,
            !hasLease && current && current.lease !== "0" && "The key is detached from its current lease.",
          ].filter(Boolean),
          action: "Restore",
        }, async () => {
          await unlessChanged(earlier.key, current?.modified ?? 0, {
            request_put: { key: toBase64(earlier.key), value: toBase64(earlier.value), lease: isExpired ? undefined : earlier.lease },
          });
          note("Restored.");
        });
      }

      export function deleteKey(entry) {
        return ask({
          title: "Delete this key?", text: [h("code", {}, readable(entry.key))], action: "Delete", isDangerous: true,
        }, async () => {
          await unlessChanged(entry.key, entry.modified, { request_delete_range: { key: toBase64(entry.key) } });
          note("Deleted.");
        });
      }

      """##),
    "examination.js": UIFile(
      "text/javascript; charset=utf-8", tag: "c2e0da397298a802",
      ##"""
      // Asks the members for what `apusctl doctor` asks them, and this one to judge it.
      import { call, judge, metricsOf } from "./api.js";
      import { loadReports, survey, timeout } from "./members.js";

      // Milliseconds between the two looks at the metrics.
      const lookEvery = 3000;

      const now = () => Date.now() / 1000;

      /** The outcome of each check. */
      export async function examine(signal) {
        const look = async () => {
          const { own, members } = await survey(signal);
          if (own.isLearner) throw new Error("this member is a learner and cannot list the others; open the web UI of a voter");
          return Promise.all(members.map((member) => withMetrics(member, signal)));
        };
        const first = await look();
        const start = now();
        const figures = await usage(signal);
        await pause(lookEvery - 1000 * (now() - start), signal);
        const members = await look();
        for (const member of members) member.earlier = first.find(({ id }) => id === member.id)?.metrics;
        return judge({ ...figures, members, time: now(), window: now() - start }, signal);
      }

      const pause = (time, signal) => new Promise((resolve, reject) => {
        const timer = setTimeout(resolve, Math.max(0, time));
        signal.addEventListener("abort", () => {
          clearTimeout(timer);
          reject(signal.reason);
        }, { once: true });
      });

      async function withMetrics({ ID, id, name = "", clientURLs, isLearner, isOpaque, status, failure, answerTime }, signal) {
        const found = { id: ID, name, endpoint: clientURLs?.[0] ?? "", isLearner, isOpaque, status, failure, answerTime };
        if (!status) return found;
        try {
          found.sent = now();
          found.metrics = await metricsOf(id, signal, { timeout });
          found.received = now();
          found.date = /^# (.*)\n/.exec(found.metrics)?.[1];
        } catch (error) {
          if (signal.aborted) throw error;
          found.metricsFailure = error.message;
        }
        return found;
      }

      /** The largest prefixes, and the keys that are written most. */
      async function usage(signal) {
        try {
          const space = await call("apus/usage", { view: "largest", limit: 3 }, signal, { timeout });
          const { reports } = await loadReports((await survey(signal)).members, { view: "writes" }, signal);
          return { space, writes: reports };
        } catch (error) {
          if (signal.aborted) throw error;
          return { usageFailure: error.message };
        }
      }

      """##),
    "format.js": UIFile(
      "text/javascript; charset=utf-8", tag: "bf1a4a57b563cff6",
      ##"""
      // Figures as people read them.

      const units = ["B", "KiB", "MiB", "GiB", "TiB"];

      export function bytes(count) {
        let value = Number(count ?? 0);
        let unit = 0;
        while (value >= 1024 && unit < units.length - 1) {
          value /= 1024;
          unit += 1;
        }
        return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
      }

      export function count(value) {
        return Math.round(Number(value ?? 0)).toLocaleString("en-US");
      }

      /** One digit behind the point, if it says something. */
      const short = (value) => String(Number(value.toFixed(1)));

      export function rate(value) {
        return value >= 10 ? count(value) : short(value);
      }

      /** Seconds as the unit that needs no zeros. */
      export function seconds(value) {
        if (value === null || Number.isNaN(value)) return "–";
        if (value < 0.001) return `${Math.round(value * 1e6)} µs`;
        if (value < 1) return `${value < 0.01 ? short(value * 1e3) : Math.round(value * 1e3)} ms`;
        if (value < 120) return `${value < 10 ? short(value) : Math.round(value)} s`;
        if (value < 7200) return `${Math.round(value / 60)} min`;
        return value < 172800 ? `${Math.round(value / 3600)} h` : `${Math.round(value / 86400)} d`;
      }

      export function clock(date = new Date()) {
        return date.toLocaleTimeString("en-GB");
      }

      /** Identifiers are written as etcd's tools write them. */
      export function hex(id) {
        return BigInt.asUintN(64, BigInt(id ?? 0)).toString(16);
      }

      """##),
    "history.js": UIFile(
      "text/javascript; charset=utf-8", tag: "6881ec5d6027c7c6",
      ##"""
      // The earlier values of a key, the lines that changed, and the way back to any of them.
      import { CallError, range, stream } from "./api.js";
      import { fromText, readable, toBase64 } from "./bytes.js";
      import { difference } from "./diff.js";
      import { h, note, put } from "./dom.js";
      import { restoreKey } from "./edit.js";
      import { bytes, count } from "./format.js";
      import { asJSON } from "./json.js";
      import { asFields } from "./protobuf.js";

      const revisionsAtOnce = 10;

      const section = (...content) =>
        h("section", { "aria-labelledby": "history" }, h("div", { class: "title" }, h("h2", { id: "history" }, "History")), content);

      /** @param {() => void} restored is called when an earlier value has been written. */
      export function showHistory(current, restored, signal) {
        if (current.modified === current.created) return section(h("p", { class: "hint" }, "The key has not changed since it was created."));
        return section(revisions(current, current, restored, signal).elements);
      }

      /** The history of a key that does not exist, back from its latest deletion. */
      export function showDeletedHistory(key, restored, signal) {
        const body = h("div", {}, h("button", { onclick: () => search().catch(fail) }, "Show history"));
        const say = (text) => put(body, h("p", { class: "hint" }, text));
        const fail = (error) => { if (!signal.aborted) say(error.message); };
        let latest = 0;

        async function show(deletion) {
          latest = deletion;
          const last = await before({ key, modified: deletion }, signal);
          if (latest !== deletion) return;
          if (!last) return say("The value before the deletion has been compacted.");
          const { elements, load } = revisions(last, undefined, restored, signal);
          put(body, h("p", { class: "hint" }, `Deleted at revision ${count(deletion)}.`), elements);
          await load();
        }

        function search() {
          say("No deletion has been found so far. A deletion that has been compacted can be undone only from a backup.");
          return watchDeletions(key, 1, signal, (deletion) => show(deletion).catch(fail));
        }
        return section(body);
      }

      /** Only a watch can find past deletions. It cannot tell when it has reported the last one, so it stays open. */
      async function watchDeletions(key, start, signal, take) {
        const ended = new AbortController();
        const request = { create_request: { key: toBase64(key), start_revision: start, filters: ["NOPUT"] } };
        let compacted = 0;
        try {
          await stream("watch", request, AbortSignal.any([signal, ended.signal]), (message) => {
            if (message.events?.length > 0) take(Number(message.events.at(-1).kv.mod_revision));
            if (!message.canceled) return;
            compacted = Number(message.compact_revision ?? 0);
            throw new Error(message.cancel_reason || "the member cancelled the watch");
          });
        } catch (error) {
          if (compacted <= start) throw error;
        } finally {
          ended.abort();
        }
        if (compacted > start) await watchDeletions(key, compacted, signal, take);
      }

      /** The list of revisions from `newest` backwards. `current` is undefined if the key is deleted. */
      function revisions(newest, current, restored, signal) {
        const restore = (entry) => restoreKey(entry, current).then((isDone) => isDone && restored(), (error) => note(error.message, true));
        const list = h("ol", { class: "revisions" });
        const state = h("p", { class: "hint" });
        const more = h("button", { onclick: () => load().catch(fail) }, "Show history");
        const fail = (error) => {
          more.disabled = false;
          if (!signal.aborted) put(state, error.message);
        };
        let oldest = null;

        async function load() {
          more.disabled = true;
          const found = oldest ? [oldest] : [newest];
          const isFirst = !oldest;
          let end = "";
          while (found.length <= revisionsAtOnce) {
            const last = found.at(-1);
            if (last.modified === last.created) {
              end = "The key was created at this revision.";
              break;
            }
            const older = await before(last, signal);
            if (!older) {
              end = "Earlier revisions have been compacted.";
              break;
            }
            found.push(older);
          }
          // The last one is shown with its predecessor, which the next step begins with.
          const isOver = end !== "";
          const shown = isOver ? found : found.slice(0, -1);
          shown.forEach((entry, index) => {
            list.append(item(entry, found[index + 1], isFirst && index === 0, entry !== current && restore));
          });
          oldest = found.at(-1);
          state.textContent = end;
          more.textContent = "Show more";
          more.disabled = false;
          more.hidden = isOver;
        }
        return { elements: [list, state, more], load };
      }

      async function before(entry, signal) {
        try {
          return (await range(entry.key, null, { revision: entry.modified - 1 }, signal)).entries[0];
        } catch (error) {
          if (error instanceof CallError && /compacted/.test(error.message)) return null;
          throw error;
        }
      }

      function item(entry, older, isOpen, restore) {
        const body = h("div");
        const details = h("details", {
          ontoggle: () => { if (details.open && !body.hasChildNodes()) body.append(changes(entry, older)); },
        }, h("summary", {},
          h("span", {}, `Revision ${count(entry.modified)}`), h("span", { class: "hint" }, `version ${count(entry.version)}`),
          h("span", { class: "hint" }, bytes(entry.value.length))), body);
        details.open = isOpen;
        return h("li", {}, details, restore && h("button", { class: "quiet", onclick: () => restore(entry) }, "Restore…"));
      }

      function lines({ value }) {
        const laidOut = asJSON(value) ?? asFields(value);
        return readable(laidOut === null ? value : fromText(laidOut), { lines: true }).replace(/\n$/, "").split("\n");
      }

      function changes(entry, older) {
        const rows = difference(older ? lines(older) : [], lines(entry));
        if (!rows) return h("p", { class: "hint" }, "The values differ too much to compare line by line.");
        if (rows.length === 0) return h("p", { class: "hint" }, "Written again with the same value.");
        return h("pre", { class: "diff" }, rows.map(({ sign, text }) =>
          h("span", { class: { "+": "added", "-": "removed", "…": "gap" }[sign] ?? "" }, `${sign} ${text}\n`)));
      }

      """##),
    "icon.svg": UIFile(
      "image/svg+xml; charset=utf-8", tag: "72743ea565931a64",
      ##"""
      <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><path fill="#0f7b76" d="M2 9c7-1 11 2 14 7 3-5 7-8 14-7-5 2-8 5-9.500 9L17 28l-1-8-1 8-3.500-10C10 14 7 11 2 9z"/></svg>

      """##),
    "index.html": UIFile(
      "text/html; charset=utf-8", tag: "a08a36ea1d12523c",
      ##"""
      <!doctype html>
      <html lang="en">
      <head>
      <meta charset="utf-8">
      <meta name="viewport" content="width=device-width, initial-scale=1">
      <meta name="color-scheme" content="light dark">
      <title>Apus</title>
      <link rel="icon" href="icon.svg" type="image/svg+xml">
      <link rel="stylesheet" href="base.css">
      <link rel="stylesheet" href="views.css">
      <script type="module" src="app.js"></script>
      </head>
      <body>
      <a class="skip" href="#main">Skip to content</a>
      <header class="bar">
        <a class="brand" href="#/cluster" aria-label="Apus, cluster overview">
          <svg viewBox="0 0 32 32" aria-hidden="true"><path d="M2 9c7-1 11 2 14 7 3-5 7-8 14-7-5 2-8 5-9.500 9L17 28l-1-8-1 8-3.500-10C10 14 7 11 2 9z"/></svg>
          <span>Apus</span>
        </a>
        <nav aria-label="Views">
          <a href="#/cluster">Cluster</a>
          <a href="#/checkup">Checkup</a>
          <a href="#/keys">Keys</a>
          <a href="#/usage">Usage</a>
          <a href="#/changes">Changes</a>
          <a href="#/leases">Leases</a>
          <a href="#/access">Access</a>
        </nav>
        <div class="who" id="who"></div>
      </header>
      <p class="stale" id="stale" role="status" hidden>This member has no leader. These keys are its own copy and may be out of date.</p>
      <main id="main" tabindex="-1"></main>
      <div class="notes" id="notes" role="status" aria-live="polite"></div>
      <noscript><p class="empty">The web UI needs JavaScript. All its scripts are served by this member.</p></noscript>
      </body>
      </html>

      """##),
    "json.js": UIFile(
      "text/javascript; charset=utf-8", tag: "92ad64e4adda0e65",
      ##"""
      import { plainText } from "./bytes.js";

      const bytesAtMost = 1 << 20;

      /** A value laid out over lines if it is an object or a list in JSON; else null. Numbers stay as they are written. */
      export function asJSON(value) {
        const text = value.length <= bytesAtMost ? plainText(value) : null;
        if (!text || !/^\s*[[{]/.test(text)) return null;
        try {
          JSON.parse(text);
        } catch {
          return null;
        }
        const parts = [];
        let [depth, isEmpty] = [0, false];
        const line = () => `\n${"  ".repeat(depth)}`;
        for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/gs)) {
          const closes = token === "}" || token === "]";
          if (closes) depth -= 1;
          if (isEmpty !== closes) parts.push(line());
          isEmpty = token === "{" || token === "[";
          if (isEmpty) depth += 1;
          parts.push(token === ":" ? ": " : token);
          if (token === ",") parts.push(line());
        }
        return parts.join("");
      }

      """##),
    "keys.js": UIFile(
      "text/javascript; charset=utf-8", tag: "ad604dda44d2124e",
      ##"""
      // The store: a tree of its keys, a search, and the key that was picked.
      import { fromAddress, fromText, toAddress } from "./bytes.js";
      import { h, note, put } from "./dom.js";
      import { count } from "./format.js";
      import { editKey } from "./edit.js";
      import { shownKey } from "./text.js";
      import { Tree } from "./tree.js";
      import { showValue } from "./value.js";
      import { beginning, containing } from "./walk.js";

      const hitsAtOnce = 50;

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
              h("button", { onclick: () => editKey(null).then((key) => key && choose(key)) }, "New key…")),
            hits, tree.element),
          detail);

        let timer = 0;
        let lookInside = null;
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
          showValue(detail, key, mine).catch((error) => {
            if (!mine.aborted) detail.replaceChildren(h("p", { class: "empty" }, `The request failed: ${error.message}.`));
          });
        }

        search.addEventListener("keydown", (event) => {
          if (event.key === "Enter") lookInside?.().catch(report);
        });
        tree.load().catch(report);
        update(argument);
        return update;
      }

      """##),
    "leases.js": UIFile(
      "text/javascript; charset=utf-8", tag: "5fc91a5c1fc63e44",
      ##"""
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

      """##),
    "login.js": UIFile(
      "text/javascript; charset=utf-8", tag: "19857c98321cdeda",
      ##"""
      import { ask, field } from "./dialog.js";

      /** Asks until a name and password are right. They go to this member alone and are kept nowhere. */
      export function askForLogin(reason, authenticate) {
        return ask({
          title: "Log in",
          text: [reason || "This cluster requires authentication."],
          fields: [
            field("User", { name: "user", autocomplete: "username", autocapitalize: "none", spellcheck: "false", required: true }),
            field("Password", { name: "password", type: "password", autocomplete: "current-password", required: true }),
          ],
          action: "Log in", isRequired: true,
        }, (form) => authenticate(form.get("user"), form.get("password")));
      }

      """##),
    "members.js": UIFile(
      "text/javascript; charset=utf-8", tag: "4ae7b07355d709a1",
      ##"""
      // The members and their status. No request here needs a quorum or appends to the Raft log.
      import { call, callMember, codes, metricsOf } from "./api.js";
      import { hex } from "./format.js";

      /** Milliseconds to wait for a member, which may hang. */
      export const timeout = 3000;
      const versionLifetime = 60000;

      /**
       * All members, sorted by name. Each has a `status`, a `failure`, or `isOpaque` if it responds but does not accept
       * relayed requests, as etcd does.
       */
      export async function survey(signal) {
        const own = await call("maintenance/status", {}, signal, { timeout });
        const self = own.header.member_id;
        // A learner does not serve the member list.
        const { members: list = [] } = own.isLearner ? { members: [{ ID: self, name: hex(self), isLearner: true }] }
          : await call("cluster/member/list", { linearizable: false }, signal, { timeout });
        const members = await Promise.all(list.map(async (member) => {
          const known = { ...member, id: hex(member.ID), isSelf: member.ID === self };
          const start = performance.now();
          try {
            const status = known.isSelf ? own : await callMember(known.id, "maintenance/status", {}, signal, { timeout });
            return { ...known, status, answerTime: (performance.now() - start) / 1000 };
          } catch (error) {
            if (signal.aborted) throw error;
            return { ...known, failure: error.message, isOpaque: error.code === codes.unimplemented };
          }
        }));
        members.sort((a, b) => title(a).localeCompare(title(b), "en", { numeric: true }));
        return { members, own, leader: members.find((member) => member.ID === own.leader), alarms: alarms(members) };
      }

      /** Each member's report of its load, and the members that gave none. */
      export async function loadReports(members, request, signal) {
        const reports = await Promise.all(members.map(async ({ id, isSelf, status }) => {
          if (!status) return null;
          try {
            return await (isSelf ? call("apus/usage", request, signal, { timeout }) : callMember(id, "apus/usage", request, signal, { timeout }));
          } catch (error) {
            if (signal.aborted) throw error;
            return null;
          }
        }));
        return { reports: reports.filter(Boolean), missing: members.filter((_, index) => !reports[index]) };
      }

      export const title = (member) => member.name || member.id;

      /** An alarm among the errors of a status: `memberID:7 alarm:NOSPACE`. */
      export const alarmPattern = /^(?:memberID:(\d+) +)?alarm:(\w+) *$/;

      /** The alarms of the most recent member. */
      function alarms(members) {
        const applied = (status) => Number(status.raftAppliedIndex ?? 0);
        const [newest] = members.map((member) => member.status).filter(Boolean).sort((a, b) => applied(b) - applied(a));
        return (newest?.errors ?? []).map((text) => alarmPattern.exec(text)).filter(Boolean)
          .map(([, memberID = "0", alarm]) => ({ memberID, alarm }));
      }

      const versions = new Map();

      /** The member's version of Apus, if it reports one. It is cached, because it comes with all other metrics. */
      export async function apusVersion(member, signal) {
        if (!member.status) return void versions.delete(member.id);
        const known = versions.get(member.id);
        if (known && performance.now() - known.at < versionLifetime) return known.version;
        try {
          const version = /^apus_build_info\{version="(.*)"\}/m.exec(await metricsOf(member.id, signal, { timeout }))?.[1];
          versions.set(member.id, { version, at: performance.now() });
          return version;
        } catch {
          return known?.version;
        }
      }

      """##),
    "metrics.js": UIFile(
      "text/javascript; charset=utf-8", tag: "3a3698cb80e5a032",
      ##"""
      // The figures of /metrics that the page draws, and how they change.
      import { send } from "./api.js";
      import { timeout } from "./members.js";

      /** Counters and gauges by name, each with its series as `[labels, value]`. */
      export async function readMetrics(signal) {
        const answer = await send("../metrics", {}, signal, timeout);
        const series = new Map();
        for (const line of (await answer.text()).split("\n")) {
          if (!line.startsWith("etcd_")) continue;
          const match = /^(\w+)(?:\{(.*)\})? (\S+)$/.exec(line);
          if (!match) continue;
          if (!series.has(match[1])) series.set(match[1], []);
          series.get(match[1]).push([match[2] ?? "", Number(match[3])]);
        }
        return { at: performance.now() / 1000, series };
      }

      const total = (sample, name) => (sample.series.get(name) ?? []).reduce((sum, [, value]) => sum + value, 0);

      /** What happened between two readings; null if the member was started anew in between. */
      export function between(old, now) {
        const time = now.at - old.at;
        const grown = (name) => total(now, name) - total(old, name);
        if (grown("etcd_mvcc_put_total") < 0 || time <= 0) return null;
        const syncs = grown("etcd_disk_wal_fsync_duration_seconds_count");
        return {
          at: now.at,
          puts: grown("etcd_mvcc_put_total") / time,
          reads: grown("etcd_mvcc_range_total") / time,
          events: grown("etcd_debugging_mvcc_events_total") / time,
          watchers: total(now, "etcd_debugging_mvcc_watcher_total"),
          sync: syncs > 0 ? grown("etcd_disk_wal_fsync_duration_seconds_sum") / syncs : null,
          slowSync: quantile(old, now, "etcd_disk_wal_fsync_duration_seconds_bucket", 0.99),
        };
      }

      /** The upper bound of the bucket that the quantile falls into. */
      function quantile(old, now, name, share) {
        const before = new Map(old.series.get(name) ?? []);
        const buckets = (now.series.get(name) ?? [])
          .map(([labels, value]) => [Number(/le="([^"]+)"/.exec(labels)?.[1].replace("+Inf", "Infinity")),
            value - (before.get(labels) ?? 0)]).sort(([a], [b]) => a - b);
        const count = buckets.at(-1)?.[1] ?? 0;
        return count > 0 ? buckets.find(([, value]) => value >= share * count)[0] : null;
      }

      /** Mean round trip to a member, seconds, as this one measures it twice a minute. */
      export function roundTrip(sample, id) {
        const of = (name) => sample.series.get(`etcd_network_peer_round_trip_time_seconds_${name}`)
          ?.find(([labels]) => labels.includes(`"${id}"`))?.[1] ?? 0;
        return of("count") > 0 ? of("sum") / of("count") : null;
      }

      """##),
    "permitted.js": UIFile(
      "text/javascript; charset=utf-8", tag: "33d279ad6e017e2f",
      ##"""
      // Reads for a user who may see only some keys. The server refuses a whole range if any part of it is forbidden.
      import { call, codes, range, user } from "./api.js";
      import { compare, fromBase64, isOpenEnd, successor } from "./bytes.js";

      /** The ranges that `name` may read, once a request has been refused. */
      let known = { name: null, ranges: null };

      const isBefore = (key, end) => isOpenEnd(end) || compare(key, end) < 0;
      const compareEnds = (a, b) => isOpenEnd(a) - isOpenEnd(b) || compare(a, b);

      /** Sorted and without overlaps. A user may always read their own roles. */
      async function readableRanges(signal) {
        const { roles = [] } = await call("auth/user/get", { name: user() }, signal);
        const answers = await Promise.all(roles.map((role) => call("auth/role/get", { role }, signal)));
        const all = answers.flatMap(({ perm = [] }) => perm).filter(({ permType }) => permType !== "WRITE").map(({ key, range_end }) => {
          const start = key ? fromBase64(key) : new Uint8Array(1);
          return { start, end: range_end ? fromBase64(range_end) : successor(start) };
        });
        const merged = [];
        for (const next of all.sort((a, b) => compare(a.start, b.start))) {
          const last = merged.at(-1);
          if (!last || !isBefore(next.start, last.end)) merged.push(next);
          else if (compareEnds(last.end, next.end) < 0) last.end = next.end;
        }
        return merged;
      }

      /** Whether the user is known to be limited to some keys. */
      export const isRestricted = () => known.name === user() && known.ranges !== null;

      /** The parts of a range that the user is known to be allowed to read. */
      export function permittedParts(start, end) {
        if (!isRestricted()) return [{ start, end }];
        return known.ranges.map((each) => ({
          start: compare(each.start, start) > 0 ? each.start : start, end: compareEnds(each.end, end) < 0 ? each.end : end,
        })).filter((part) => isBefore(part.start, part.end));
      }

      /** Like `range`, but leaves out the keys that the user may not read. */
      export async function permittedRange(start, end, options, signal) {
        try {
          return await read(permittedParts(start, end), options, signal);
        } catch (error) {
          if (error.code !== codes.permissionDenied || !user()) throw error;
          known = { name: user(), ranges: await readableRanges(signal) };
          return read(permittedParts(start, end), options, signal);
        }
      }

      async function read(parts, { limit, ...options }, signal) {
        const entries = [];
        let count = 0;
        for (const { start, end } of parts) {
          const left = limit - entries.length;
          const answer = await range(start, end, left > 0 ? { ...options, limit: left } : { count_only: true }, signal);
          entries.push(...answer.entries);
          count += answer.count;
        }
        return { entries, count, more: count > entries.length };
      }

      """##),
    "protobuf.js": UIFile(
      "text/javascript; charset=utf-8", tag: "c8afc636360f8f21",
      ##"""
      // Values of Kubernetes are protobuf behind a mark of four bytes. Fields have names where all kinds share them, else numbers.
      import { pieces, plainText, readable, startsWith } from "./bytes.js";

      const mark = new Uint8Array([0x6b, 0x38, 0x73, 0x00]);
      const depthAtMost = 40;
      const pair = { isPair: true };
      const object = {
        1: { name: "metadata", fields: {
          1: { name: "name" }, 2: { name: "generateName" }, 3: { name: "namespace" }, 5: { name: "uid" },
          7: { name: "generation" }, 8: { name: "creationTimestamp" }, 9: { name: "deletionTimestamp" },
          11: { name: "label", ...pair }, 12: { name: "annotation", ...pair }, 13: { name: "ownerReference" }, 14: { name: "finalizer" },
        } },
      };

      /** Fields of a Kubernetes object, a line each; null of any other value. */
      export function asFields(value) {
        if (!startsWith(value, mark)) return null;
        const envelope = parse(value.subarray(mark.length));
        const type = envelope && parse(envelope.find(({ number }) => number === 1)?.bytes ?? new Uint8Array(0));
        const raw = envelope?.find(({ number }) => number === 2)?.bytes;
        const fields = raw && parse(raw);
        if (!type || !fields) return null;
        const name = type.map(({ bytes }) => (bytes ? readable(bytes) : "")).join(" ");
        return [`Kubernetes ${name}`, "", ...lines(fields, 0, object)].join("\n");
      }

      function lines(fields, depth, names = {}) {
        return fields.flatMap(({ number, bytes, text }) => {
          const known = names[number] ?? {};
          const start = `${"  ".repeat(depth)}${known.name ?? number}:`;
          if (!bytes) return [`${start} ${text}`];
          const inner = isText(bytes) || depth > depthAtMost ? null : parse(bytes);
          if (known.isPair && inner) return [`${start} ${inner.map((field) => readable(field.bytes ?? [])).join(" = ")}`];
          if (inner) return [start, ...lines(inner, depth + 1, known.fields)];
          return [`${start} ${bytes.length === 0 ? '""' : readable(bytes)}`];
        });
      }

      const isText = (bytes) => plainText(bytes) !== null && pieces(bytes, { lines: true }).every((piece) => !piece.isEscape);

      /** The fields of a message; null of bytes that are none. */
      function parse(bytes) {
        const fields = [];
        const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
        let at = 0;
        const varint = () => {
          let [value, shift] = [0n, 0n];
          while (at < bytes.length && shift < 70n) {
            const byte = bytes[at++];
            value |= BigInt(byte & 0x7f) << shift;
            if (byte < 0x80) return BigInt.asUintN(64, value);
            shift += 7n;
          }
          return null;
        };
        while (at < bytes.length) {
          const tag = varint();
          const number = Number((tag ?? 0n) >> 3n);
          if (number === 0 || number > 0x1fffffff) return null;
          const kind = Number(tag & 7n);
          const size = { 1: 8, 5: 4 }[kind];
          if (kind === 0) {
            const value = varint();
            if (value === null) return null;
            fields.push({ number, text: String(BigInt.asIntN(64, value)) });
          } else if (kind === 2) {
            const length = varint();
            if (length === null || length > BigInt(bytes.length - at)) return null;
            fields.push({ number, bytes: bytes.subarray(at, at + Number(length)) });
            at += Number(length);
          } else if (size && at + size <= bytes.length) {
            fields.push({ number, text: String(size === 8 ? view.getBigUint64(at, true) : view.getUint32(at, true)) });
            at += size;
          } else return null;
        }
        return fields;
      }

      """##),
    "text.js": UIFile(
      "text/javascript; charset=utf-8", tag: "248bc784979f4e6c",
      ##"""
      // Bytes as text that can be trusted to look like what it is.
      import { pieces } from "./bytes.js";
      import { h } from "./dom.js";

      /** Text, with escapes set apart from characters that merely look like one. */
      export const shown = (bytes, options) =>
        h("bdi", {}, pieces(bytes, options).map((piece) => (piece.isEscape ? h("i", { class: "escape" }, piece.text) : piece.text)));

      /** A key with room to break behind its slashes. */
      export function shownKey(bytes) {
        const element = h("bdi", { class: "key" });
        for (const piece of pieces(bytes)) {
          if (piece.isEscape) element.append(h("i", { class: "escape" }, piece.text));
          else element.append(...piece.text.split(/(?<=\/)/).flatMap((part) => [part, h("wbr")]));
        }
        return element;
      }

      """##),
    "tree.js": UIFile(
      "text/javascript; charset=utf-8", tag: "1a43e2768a56ca8c",
      ##"""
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

      """##),
    "usage.js": UIFile(
      "text/javascript; charset=utf-8", tag: "8fe17fc9987e77c0",
      ##"""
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
        ["Write rate", "write_rate", against("write_rate", (rate) => `${bytes(rate)}/s`)]];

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

      """##),
    "value.js": UIFile(
      "text/javascript; charset=utf-8", tag: "e447afa5fb698e92",
      ##"""
      // One key: its value as text, JSON or hex, and what it was before.
      import { range } from "./api.js";
      import { fromText, pieces } from "./bytes.js";
      import { h } from "./dom.js";
      import { deleteKey, editKey } from "./edit.js";
      import { bytes, count, hex } from "./format.js";
      import { showDeletedHistory, showHistory } from "./history.js";
      import { asJSON } from "./json.js";
      import { asFields } from "./protobuf.js";
      import { shown, shownKey } from "./text.js";

      /** More of a value is shown when it is asked for. */
      const bytesAtOnce = 32 << 10;

      export async function showValue(root, key, signal) {
        const { entries: [entry] } = await range(key, null, {}, signal);
        const back = h("a", { class: "back", href: "#/keys" }, "All keys");
        const title = h("h1", { class: "keyname", tabindex: "-1" }, shownKey(key));
        const replaced = new AbortController();
        const whileShown = AbortSignal.any([signal, replaced.signal]);
        const again = () => {
          replaced.abort();
          return showValue(root, key, signal);
        };
        if (!entry) {
          return root.replaceChildren(back, title, h("p", { class: "empty" }, "This key does not exist. It may have been deleted."),
            showDeletedHistory(key, again, whileShown));
        }
        const facts = [
          ["Size", bytes(entry.value.length)], ["Version", count(entry.version)], ["Mod revision", count(entry.modified)],
          ["Create revision", count(entry.created)], entry.lease !== "0" && ["Lease", h("a", { href: "#/leases" }, hex(entry.lease))],
        ].filter(Boolean);
        root.replaceChildren(back, title,
          h("dl", { class: "facts" }, facts.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))),
          forms(entry.value, h("div", { class: "buttons" },
            h("button", { onclick: () => editKey(entry).then((isDone) => isDone && again()) }, "Edit…"),
            h("button", { onclick: () => deleteKey(entry).then((isDone) => isDone && again()) }, "Delete…"))),
          showHistory(entry, again, whileShown));
      }

      /** The value, in the form that suits it best first. */
      function forms(value, buttons) {
        const [json, fields] = [asJSON(value), asFields(value)];
        const all = {
          Text: () => text(value), JSON: json && (() => text(fromText(json))), Fields: fields && (() => text(fromText(fields))),
          Hex: () => dump(value),
        };
        const body = h("div", { class: "value" });
        const tabs = Object.entries(all).filter(([, show]) => show).map(([name, show]) =>
          h("button", { onclick: (event) => pick(event.target), "data-form": name }, name));
        const pick = (tab) => {
          for (const other of tabs) other.setAttribute("aria-pressed", String(other === tab));
          body.replaceChildren(all[tab.dataset.form]());
        };
        const best = json ? "JSON" : fields ? "Fields" : isReadable(value) ? "Text" : "Hex";
        pick(tabs.find((tab) => tab.dataset.form === best));
        return h("section", { "aria-label": "Value" },
          h("div", { class: "title" }, h("div", { role: "group", class: "tabs", "aria-label": "Format" }, tabs), buttons), body);
      }

      const isReadable = (value) => {
        const start = pieces(value.subarray(0, 4096), { lines: true });
        return start.filter((piece) => piece.isEscape).reduce((sum, piece) => sum + piece.text.length, 0) < 64;
      };

      function text(value) {
        if (value.length === 0) return h("p", { class: "hint" }, "The value is empty.");
        return inPart(value, (part) => shown(part, { lines: true }));
      }

      function dump(value) {
        return inPart(value, (part) => {
          const lines = [];
          for (let at = 0; at < part.length; at += 16) {
            const row = part.subarray(at, at + 16);
            const digits = Array.from(row, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
            const letters = Array.from(row, (byte) => (byte > 0x1f && byte < 0x7f ? String.fromCharCode(byte) : "·")).join("");
            lines.push(`${at.toString(16).padStart(6, "0")}  ${digits.padEnd(47)}  ${letters}`);
          }
          return lines.join("\n");
        });
      }

      function inPart(value, show) {
        // Not in the middle of a character.
        let cut = bytesAtOnce;
        while ((value[cut] & 0xc0) === 0x80 && cut > bytesAtOnce - 4) cut -= 1;
        const element = h("pre", {}, show(value.subarray(0, cut)));
        if (value.length <= cut) return element;
        const all = h("button", {
          class: "quiet",
          onclick: () => {
            element.replaceChildren(show(value));
            all.remove();
          },
        }, `Show all ${bytes(value.length)}`);
        return h("div", {}, element, all);
      }

      """##),
    "views.css": UIFile(
      "text/css; charset=utf-8", tag: "fea214c1a2397a4c",
      ##"""
      /* What single views have of their own. */

      /* Cluster */
      .facts { display: flex; flex-wrap: wrap; gap: 16px 44px; }
      .facts dt { font-size: 13px; color: var(--soft); }
      .facts dd { font-size: 18px; font-weight: 550; }
      .members strong, .members small { display: block; }
      .members td:nth-child(5) small { display: inline; }
      .role { display: inline-block; padding: 1px 9px; font-size: 13px; border: 1px solid var(--line); border-radius: 99px; }
      .role.leader { color: var(--on-accent); background: var(--accent); border-color: var(--accent); }
      .role.silent { color: var(--bad); border-color: var(--bad); }
      .actions .away { visibility: hidden; }
      .alarms:empty { display: none; }
      .alarm {
        display: flex; align-items: center; justify-content: space-between; gap: 16px; padding: 14px 18px;
        background: var(--bad-wash); border-left: 3px solid var(--bad); border-radius: 4px var(--radius) var(--radius) 4px;
      }
      .alarm strong { color: var(--bad); }

      .charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(260px, 1fr)); gap: 16px; }
      .chart { padding: 14px 16px 12px; background: var(--surface); border: 1px solid var(--line); border-radius: var(--radius); }
      .chart figcaption { display: grid; grid-template-columns: 1fr auto; align-items: baseline; }
      .chart figcaption > span:first-child { grid-column: 1 / -1; color: var(--soft); font-size: 13px; }
      .chart strong { font-size: 24px; line-height: 1.3; font-weight: 600; letter-spacing: -0.01em; }
      .chart .aside { color: var(--soft); font-size: 13px; }
      .plot { position: relative; margin-top: 8px; }
      .plot svg { display: block; width: 100%; height: 64px; border-bottom: 1px solid var(--line); overflow: visible; touch-action: pan-y; }
      .plot .top { position: absolute; top: -3px; right: 0; font-size: 11px; color: var(--soft); pointer-events: none; }
      .plot path { fill: none; vector-effect: non-scaling-stroke; }
      .plot .area { fill: var(--wash); }
      .plot .line { stroke: var(--accent); stroke-width: 1.6; stroke-linejoin: round; }
      .plot .rule { stroke: var(--soft); stroke-width: 1; }

      /* Checkup */
      .checks { border-top: 1px solid var(--line); }
      .checks li {
        display: grid; grid-template-columns: 110px 110px minmax(0, 1fr); gap: 16px; align-items: baseline; padding: 12px 0;
        border-bottom: 1px solid var(--line); overflow-wrap: anywhere;
      }
      .checks li > div { display: grid; gap: 8px; }
      .checks .state { font-size: 13px; color: var(--soft); }
      .checks .state.ok { color: var(--accent); }
      .checks .state.warning, .checks .state.critical { color: var(--bad); }
      .checks .state.critical, .checks .finding { font-weight: 550; }

      /* Keys */
      .view.keys { grid-template-columns: minmax(280px, 380px) minmax(0, 1fr); gap: 40px; align-items: start; }
      .browser { display: grid; gap: 12px; position: sticky; top: 88px; }
      .tree, .hits { max-height: calc(100vh - 170px); overflow: auto; }
      .tree:focus-within { scroll-padding: 40px; }
      .tree li { outline: none; }
      .tree .name {
        display: block; padding: 4px 10px 4px calc(24px + var(--depth) * 16px); position: relative; overflow: hidden;
        text-overflow: ellipsis; white-space: nowrap; cursor: pointer; border-radius: 6px; font: 13px/1.6 var(--mono);
      }
      .tree .name:hover { background: var(--wash); }
      .tree li:focus-visible > .name { outline: 2px solid var(--accent); outline-offset: -2px; }
      .tree .folder > .name::before {
        content: ""; position: absolute; left: calc(10px + var(--depth) * 16px); top: 11px; width: 6px; height: 6px;
        border: solid var(--soft); border-width: 0 1.5px 1.5px 0; transform: rotate(-45deg); transition: transform 0.12s;
      }
      .tree .folder[aria-expanded="true"] > .name::before { transform: translateY(-2px) rotate(45deg); }
      .tree [aria-selected] > .name { color: var(--on-accent); background: var(--accent); }
      .tree [aria-selected] .escape { color: inherit; }
      .tree .more > .name { color: var(--accent); font-family: inherit; }
      .hits ul { display: grid; gap: 2px; margin-block: 8px; }
      .hits a { display: block; padding: 4px 10px; border-radius: 6px; overflow-wrap: anywhere; }
      .detail { display: grid; gap: 24px; min-width: 0; }
      .keyname { font-size: 17px; line-height: 1.5; font-weight: 600; letter-spacing: 0; overflow-wrap: anywhere; text-wrap: wrap; max-height: 9em; overflow-y: auto; }
      .keyname .key { font-size: inherit; }
      .detail .facts { gap: 12px 32px; }
      .detail .facts dd { font-size: 15px; }
      .back { display: none; }
      .tabs { display: flex; gap: 2px; padding: 2px; background: var(--line); border-radius: 8px; }
      .tabs button { border: 0; background: none; padding: 3px 14px; border-radius: 6px; color: var(--soft); }
      .tabs [aria-pressed="true"] { color: var(--ink); background: var(--surface); }
      .detail pre {
        max-height: 60vh; overflow: auto; padding: 14px 16px; line-height: 1.6; background: var(--surface);
        border: 1px solid var(--line); border-radius: var(--radius); white-space: pre-wrap; overflow-wrap: anywhere; tab-size: 4;
      }
      .revisions { margin-bottom: 10px; border-top: 1px solid var(--line); }
      .revisions li { position: relative; border-bottom: 1px solid var(--line); }
      .revisions li > button { position: absolute; top: 4px; right: 0; }
      .revisions summary { display: flex; flex-wrap: wrap; gap: 0 16px; align-items: baseline; padding: 9px 90px 9px 4px; cursor: pointer; }
      .revisions summary::before { content: "›"; width: 8px; color: var(--soft); }
      .revisions [open] summary::before { content: "⌄"; }
      .revisions details > div { padding: 0 0 14px 28px; }
      .diff span { display: block; }
      .diff .added { background: var(--wash); box-shadow: -16px 0 var(--wash), 16px 0 var(--wash); }
      .diff .removed { color: var(--bad); background: var(--bad-wash); box-shadow: -16px 0 var(--bad-wash), 16px 0 var(--bad-wash); }
      .diff .gap { color: var(--soft); }

      /* Usage */
      .usage td:first-child { width: 40%; overflow-wrap: anywhere; }

      /* Changes */
      .view.changes { gap: 20px; }
      .changes .search { max-width: 480px; }
      .feed li {
        display: grid; grid-template-columns: 70px 66px minmax(0, 3fr) minmax(0, 2fr) 70px 80px; gap: 14px; align-items: baseline;
        padding: 7px 0; border-bottom: 1px solid var(--line);
      }
      .feed time, .kind { font-size: 13px; color: var(--soft); }
      .feed .created .kind { color: var(--accent); }
      .feed .deleted .kind { color: var(--bad); }
      .feed a, .preview { overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
      .preview { color: var(--soft); }
      .size, .revision { text-align: right; }
      .feed .skipped { display: block; color: var(--soft); }

      /* Leases and access */
      .plain { display: grid; gap: 2px; overflow-wrap: anywhere; }
      .columns { display: grid; grid-template-columns: repeat(auto-fit, minmax(300px, 1fr)); gap: 40px; }
      .cards { margin-top: 10px; border-top: 1px solid var(--line); }
      .cards li { display: grid; grid-template-columns: minmax(90px, 1fr) 2fr; gap: 16px; padding: 11px 0; border-bottom: 1px solid var(--line); overflow-wrap: anywhere; }
      .cards .role { margin-right: 6px; }

      @media (max-width: 900px) {
        .members td, .members th { padding-right: 12px; }
        .members td:nth-child(5) span, .members td:nth-child(3) { white-space: nowrap; }
        .members .actions { flex-direction: column; align-items: flex-end; gap: 0; }
        .actions .away { display: none; }
        .view.keys { grid-template-columns: minmax(0, 1fr); }
        .browser { position: static; }
        .tree, .hits { max-height: none; }
        .keys:not(.has-key) .detail, .keys.has-key .browser { display: none; }
        .back { display: block; }
      }

      @media (max-width: 760px) {
        .facts { gap: 14px 32px; }
        thead { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
        table, tbody { display: block; }
        tr { display: grid; grid-template-columns: 1fr 1fr; gap: 10px 16px; padding: 16px 0; border-bottom: 1px solid var(--line); }
        tr:first-child { border-top: 1px solid var(--line); }
        td { display: block; padding: 0; border: 0; min-width: 0; }
        td[data-label]:not([data-label=""])::before { content: attr(data-label); display: block; font-size: 13px; color: var(--soft); }
        td:last-child { grid-column: 1 / -1; }
        .members td:nth-child(2)::before { content: none; }
        .members td:nth-child(2) { text-align: right; }
        .actions, .members .actions { flex-direction: row; justify-content: flex-start; margin-left: -8px; }
        .members td { padding: 0; }
        .usage td:first-child { width: auto; grid-column: 1 / -1; }
        .usage td:last-child { grid-column: auto; }
        .alarm { flex-direction: column; align-items: stretch; }
        .checks li { grid-template-columns: 1fr auto; gap: 6px 16px; }
        .checks .state { order: 2; }
        .checks li > div { order: 3; grid-column: 1 / -1; }
        .feed li { grid-template-columns: auto 1fr auto; gap: 2px 12px; }
        .feed a { grid-column: 1 / -1; grid-row: 2; white-space: normal; overflow-wrap: anywhere; }
        .feed .preview { grid-column: 1 / -1; grid-row: 3; }
        .feed .size { grid-column: 3; grid-row: 1; }
        .feed .revision { display: none; }
        .detail .title { flex-wrap: wrap; }
      }

      """##),
    "walk.js": UIFile(
      "text/javascript; charset=utf-8", tag: "7fc9029636f39c38",
      ##"""
      // Walks the store by small pieces: what is shown is asked for, whatever lies behind it is not.
      import { plainText, prefixEnd, startsWith, successor } from "./bytes.js";
      import { permittedRange } from "./permitted.js";

      const slash = 0x2f;
      const piece = { smallest: 8, first: 64, largest: 256 };

      /**
       * What follows a prefix up to the next slash: keys, and folders of keys. A slash right behind the prefix begins a name.
       *
       * A folder costs one short request whatever is in it, for the walk goes on behind its last key.
       *
       * @param {Uint8Array} prefix
       * @param {Uint8Array} from the first key to look at.
       * @param {number} wanted so many entries at most.
       * @returns {Promise<{found: {bytes: Uint8Array, isFolder: boolean}[], next: Uint8Array | null}>} `next`: where to go on.
       */
      export async function level(prefix, from, wanted, signal) {
        const end = prefixEnd(prefix);
        const found = [];
        let start = from;
        let limit = piece.first;
        while (found.length < wanted) {
          const { entries, more } = await permittedRange(start, end, { limit, keys_only: true }, signal);
          const before = found.length;
          let folder = null;
          for (const { key } of entries) {
            if (folder && startsWith(key, folder)) continue;
            if (found.length === wanted) return { found, next: start };
            const cut = key.indexOf(slash, prefix.length + 1);
            folder = cut < 0 ? null : key.slice(0, cut + 1);
            found.push({ bytes: folder ?? key, isFolder: folder !== null });
            start = folder ? prefixEnd(folder) : successor(key);
          }
          if (!more) return { found, next: null };
          const isDense = found.length - before > limit / 2;
          limit = isDense ? Math.min(limit * 2, piece.largest) : Math.max(limit / 2, piece.smallest);
        }
        return { found, next: start };
      }

      /** The first keys that begin so. */
      export async function beginning(prefix, wanted, signal) {
        const { entries, more } = await permittedRange(prefix, prefixEnd(prefix), { limit: wanted, keys_only: true }, signal);
        return { found: entries.map(({ key }) => key), more };
      }

      /** Keys that contain a text, in so many of the keys from `from` on. */
      export async function containing(text, from, { wanted, most }, signal) {
        const found = [];
        const needle = text.toLowerCase();
        let [start, seen] = [from, 0];
        while (found.length < wanted && seen < most) {
          const { entries, more } = await permittedRange(start, new Uint8Array(1), { limit: 1000, keys_only: true }, signal);
          for (const { key } of entries) {
            seen += 1;
            start = successor(key);
            if (plainText(key)?.toLowerCase().includes(needle)) found.push(key);
            if (found.length === wanted) return { found, seen, next: start };
          }
          if (!more) return { found, seen, next: null };
        }
        return { found, seen, next: start };
      }

      """##),
  ]
}
