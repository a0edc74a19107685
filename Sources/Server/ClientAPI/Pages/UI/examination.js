// Asks the members for what `apusctl doctor` asks them, and this one to judge it.
import { judge, metricsOf, range, stream } from "./api.js";
import { fromBase64, isOpenEnd, prefixEnd, toBase64 } from "./bytes.js";
import { survey, timeout } from "./members.js";

// Milliseconds between the two looks at the metrics, and for what may have nothing to say.
const lookEvery = 3000;
const patience = 2000;

const changesMax = 1000;
const keysPerLook = 25;
const looks = 4;
const bytesMax = 4 << 20;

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
  const figures = await sample(first.find((member) => member.status), signal);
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

// MARK: - A few keys, and the latest changes

/** Little is read, whatever is in the store: the number of rows follows from the mean size of a value. */
async function sample(member, signal) {
  if (!member) return { sampleFailure: "no member answers" };
  const revision = Number(member.status.header.revision);
  if (revision <= 1) return { sample: { stored: [], changes: [] } };
  const figure = (name) => Number(new RegExp(`^${name} (\\S+)$`, "m").exec(member.metrics ?? "")?.[1] ?? 0);
  const rows = (most, total) => {
    const size = Number(member.status.dbSizeInUse ?? 0);
    return total > 0 && size > 0 ? Math.min(most, Math.max(1, Math.floor((bytesMax * total) / size))) : most;
  };
  const compacted = Math.max(0, figure("etcd_debugging_mvcc_compact_revision"));
  try {
    const stored = await storedKeys(rows(keysPerLook, figure("etcd_debugging_mvcc_keys_total")), signal);
    const count = rows(changesMax, revision - compacted);
    const changes = await latestChanges(Math.max(compacted + 1, revision - count + 1), revision, signal);
    return { sample: { stored, changes } };
  } catch (error) {
    if (signal.aborted) throw error;
    return { sampleFailure: error.message };
  }
}

/** Keys from several places: after each look, those that begin like what it has shown are passed over. */
async function storedKeys(limit, signal) {
  const found = [];
  let start = new Uint8Array(1);
  let bytes = 0;
  for (let look = 0; look < looks && bytes < bytesMax; look++) {
    const { entries, more } = await range(start, new Uint8Array(1), { limit, serializable: true }, signal);
    for (const { key, value } of entries) {
      found.push([toBase64(key), value.length]);
      bytes += value.length;
    }
    if (!more || entries.length === 0) break;
    const [first, last] = [entries[0].key, entries.at(-1).key];
    const differs = first.findIndex((byte, index) => byte !== last[index]);
    const shared = differs < 0 ? first.length : differs;
    // In turns past the last key's neighbours and past all that begin alike.
    const end = prefixEnd(last.subarray(0, Math.max(1, shared + ((look + 1) % 2))));
    // Nothing comes behind it.
    if (isOpenEnd(end)) break;
    start = end;
  }
  return found;
}

async function latestChanges(start, last, signal) {
  const found = [];
  let bytes = 0;
  const end = new AbortController();
  const stop = () => end.abort();
  signal.addEventListener("abort", stop, { once: true });
  const timer = setTimeout(stop, patience);
  const request = { create_request: { key: "AA==", range_end: "AA==", start_revision: start, fragment: true } };
  try {
    await stream("watch", request, end.signal, ({ events = [], canceled }) => {
      for (const { kv } of events) {
        const size = fromBase64(kv.value).length;
        found.push([kv.key, size]);
        bytes += size;
      }
      const isAll = Number(events.at(-1)?.kv.mod_revision ?? 0) >= last;
      if (canceled || isAll || found.length >= changesMax || bytes >= bytesMax) stop();
    });
  } catch (error) {
    if (!end.signal.aborted || signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", stop);
  }
  return found;
}
