// Asks the members for what `apusctl doctor` asks them, and this one to judge it.
import { call, judge, metricsOf } from "./api.js";
import { loadReports, survey, timeout } from "./members.js";

// Milliseconds between the two looks at the metrics.
const lookEvery = 3000;

const now = () => Date.now() / 1000;

/** The outcome of each check. */
export async function examine(signal) {
  const look = async () => {
    const { isUnlisted, members } = await survey(signal);
    if (isUnlisted) throw new Error("this member is a learner and cannot list the others; open the web UI of a voter");
    return Promise.all(members.map(async (member) => {
      const [figures, { reports }] = await Promise.all([withMetrics(member, signal), loadReports([member], { view: "slow" }, signal)]);
      return { ...figures, slow: reports[0] };
    }));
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
