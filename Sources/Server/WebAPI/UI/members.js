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
  // Only a serving learner gives the member list.
  const isUnlisted = own.isLearner && !/^apus_serving_learner 1$/m.test(await metricsOf(hex(self), signal, { timeout }).catch(() => ""));
  const { members: list = [] } = isUnlisted ? { members: [{ ID: self, name: hex(self), isLearner: true }] }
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
  return { members, own, isUnlisted, leader: members.find((member) => member.ID === own.leader), alarms: alarms(members) };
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

/** A permanent learner's lag in seconds; undefined for any other member. */
export async function learnerLag(member, signal) {
  if (!member.status?.isLearner) return undefined;
  const text = await metricsOf(member.id, signal, { timeout }).catch(() => "");
  return /^apus_permanent_learner 1$/m.test(text) ? Number(/^apus_learner_lag_seconds (.*)$/m.exec(text)[1]) : undefined;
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
