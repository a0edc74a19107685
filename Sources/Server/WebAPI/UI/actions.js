// What changes the cluster. Each is asked back, with what it means.
import { call, callMember } from "./api.js";
import { ask, field } from "./dialog.js";
import { note } from "./dom.js";
import { count, hex } from "./format.js";
import { readJobs } from "./jobs.js";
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
    try {
      await on(member, "maintenance/defragment", {});
    } catch (error) {
      // A call that another member relays has a time limit, but the job continues.
      if (!(await readJobs(member)).some(({ kind }) => kind === "defragmentation")) throw error;
      return note(`${title(member)} is still defragmenting. Its row shows the progress.`);
    }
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
