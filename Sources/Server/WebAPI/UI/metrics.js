// The figures of /metrics that the page draws, and how they change.
import { send } from "./api.js";
import { timeout } from "./members.js";

/** Counters and gauges by name, each with its series as `[labels, value]`. */
export async function readMetrics(signal) {
  const answer = await send("../metrics", {}, signal, timeout);
  const series = new Map();
  for (const line of (await answer.text()).split("\n")) {
    if (!/^(etcd|apus_recent)_/.test(line)) continue;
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

/** The mean round trip to a member in the last ten minutes, in seconds. */
export function roundTrip(sample, id) {
  const of = (name, bound) => sample.series.get("apus_recent_increase")?.find(([labels]) =>
    labels === `bound="${bound}",peer="${id}",series="network_peer_round_trip_time_seconds_${name}"`)?.[1] ?? 0;
  const count = of("bucket", "+Inf");
  return count > 0 ? of("sum", "") / count : null;
}
