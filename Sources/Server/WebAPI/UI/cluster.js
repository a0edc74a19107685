// The members, what this one does, and what operators do with them.
import { compact, defragment, disarm, moveLeader } from "./actions.js";
import { Chart, recent } from "./chart.js";
import { every, h, put } from "./dom.js";
import { bytes, count, hex, rate, seconds } from "./format.js";
import { pollJobs } from "./jobs.js";
import { alarmPattern, apusVersion, learnerLag, survey, title } from "./members.js";
import { between, readMetrics, roundTrip } from "./metrics.js";
import { isSilent } from "./presence.js";
import { Timeline } from "./timeline.js";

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
  const timeline = new Timeline();
  const state = { revision: 0, commit: 0, members: [] };
  root.append(
    h("div", { class: "headline" }, h("h1", {}, "Cluster"), summary),
    alarms, facts,
    h("section", { "aria-labelledby": "members" },
      h("div", { class: "title" }, h("h2", { id: "members" }, "Members"),
        h("button", { onclick: () => compact(state.revision) }, "Compact history…")),
      h("table", { class: "members" },
        h("thead", {}, h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)))), rows)),
    timeline.element,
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
      await Promise.all(cluster.members.map(async (member) => {
        member.apusVersion = await apusVersion(member, signal);
        member.lagSeconds = await learnerLag(member, signal);
        member.jobs = await pollJobs(member, signal);
      }));
      // Every member should by now have applied what was committed at the previous survey.
      cluster.due = state.commit;
      state.commit = Math.max(...cluster.members.map((member) => Number(member.status?.raftIndex ?? 0)));
      state.revision = Number(cluster.own.header.revision);
      state.members = cluster.members;
      put(summary, tell(cluster));
      put(facts, figures(cluster, now));
      showAlarms(alarms, cluster);
      update(rows, cluster, now);
      await timeline.update(cluster.members, signal);
    } catch (error) {
      if (signal.aborted) return;
      put(summary, h("span", { class: "dot bad" }), `The status is unavailable: ${error.message}. Retrying.`);
      // The last known roles and figures would pass for current ones.
      put(facts);
      const failure = isSilent() && error.message;
      update(rows, { members: state.members.map(({ ID, id, name, isSelf }) => ({ ID, id, name, isSelf, failure: isSelf && failure })) }, reading);
    }
  });
}

function tell({ members, own, isUnlisted, leader, alarms }) {
  const silent = members.filter((member) => !member.status && !member.isOpaque);
  const problems = [
    !hasLeader(own) && "No leader: this member cannot accept writes",
    alarms.length > 0 && "An alarm is raised",
    silent.length > 0 && `${silent.map(title).join(", ")} ${silent.length === 1 ? "does" : "do"} not answer`,
    ...members.filter(isJoining).map((member) => `${title(member)} is catching up`),
    ...members.flatMap((member) => (member.status?.errors ?? [])
      .filter((error) => !alarmPattern.test(error) && (hasLeader(own) || !error.endsWith("no leader")))
      .map((error) => `${title(member)} reports: ${error.replace(/^etcdserver: /, "")}`)),
  ].filter(Boolean);
  const state = isUnlisted ? "This member is a learner and cannot list the others; open the web UI of a voter"
    : members.some((member) => member.isOpaque) ? `All ${members.length} members are running`
      : `${members.length === 1 ? "The member is" : `All ${members.length} members are`} healthy`;
  return [h("span", { class: problems.length > 0 ? "dot bad" : "dot" }),
    problems.join(". ") || state, leader ? `. ${title(leader)} is the leader.` : "."];
}

/** A member publishes its name only when it has caught up. */
const isJoining = ({ name, status, isOpaque }) => !name && (status || isOpaque);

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
    [h("span", { class: `role ${style}`, title: member.failure }, name),
      (member.jobs ?? []).map(({ text }) => h("small", {}, text))],
    member.lagSeconds !== undefined ? [`${count(member.lagSeconds)} s`, h("small", {}, "permanent learner")]
      : [lag === null ? "–" : lag === 0 ? "none" : `${count(lag)} ${lag === 1 ? "entry" : "entries"}`],
    [!isSelf && (status || member.isOpaque) ? seconds(roundTrip(sample, member.id)) : "–"],
    status ? size(status) : ["–"],
    member.apusVersion ? [`Apus ${member.apusVersion}`, h("small", {}, `etcd API ${status.version}`)]
      : [status?.version ?? (member.isOpaque ? "not reported" : "–")],
  ];
}

/** The label and the CSS class of a member's role. */
function role({ ID, name, status, failure, isOpaque, isLearner }, { own }) {
  if (!status && !isOpaque) return failure ? [name ? "unreachable" : "not started", "silent"] : ["unknown", ""];
  if (isJoining({ name, status, isOpaque })) return ["joining", ""];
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
