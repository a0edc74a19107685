// Whether the member that served this page still answers, and where to go if it does not.
import { peek, send } from "./api.js";
import { every, h, put } from "./dom.js";
import { timeout } from "./members.js";

let others = [];
let silent = false;

/** The event "presence" of the document reports each change. */
export const isSilent = () => silent;

/** Keeps the other members' addresses, because nobody can be asked for them when they are needed. */
function remember({ header, members = [] }) {
  others = members.filter((member) => member.ID !== header.member_id && member.name)
    .map((member) => ({ name: member.name, url: member.clientURLs?.find((url) => /^https?:\/\//.test(url)) }))
    .filter(({ url }) => url).sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
}

/** An open watch cannot tell a member that hangs from one without changes, so this polls. */
export function watchPresence(banner) {
  const draw = () => {
    banner.hidden = !silent;
    put(banner, "This member does not answer, so this page is out of date.", others.length > 0 && " Try another member:",
      others.map(({ name, url }) => [" ", h("a", { href: `${url}/ui/${location.hash}` }, name)]));
  };
  addEventListener("hashchange", draw);
  every(2000, new AbortController().signal, async () => {
    const answers = await send("../version", {}, undefined, timeout).then((answer) => answer.status < 500, () => false);
    if (answers === silent) {
      silent = !answers;
      draw();
      document.dispatchEvent(new Event("presence"));
    }
    // A learner, or a member that wants a login, refuses the list.
    if (answers) await peek("cluster/member/list", { linearizable: false }, { timeout }).then(remember, () => {});
  });
}
