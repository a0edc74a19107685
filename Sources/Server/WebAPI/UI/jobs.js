// The long jobs that members report in their metrics.
import { metricsOf } from "./api.js";
import { seconds } from "./format.js";
import { timeout } from "./members.js";

// Milliseconds until a member without jobs is asked again, because the jobs come with all other metrics.
const idleLifetime = 5000;
const idleSince = new Map();

/** The member's jobs, each with its `kind` and a `text` such as "receiving a snapshot, 43 %, 2 min". */
export async function readJobs({ id }, signal) {
  const text = await metricsOf(id, signal, { timeout }).catch(() => "");
  const series = (name) => new Map([...text.matchAll(new RegExp(`^${name}\\{(.*)\\} (\\S+)$`, "gm"))]
    .map(([, labels, value]) => [labels, Number(value)]));
  const ratios = series("apus_long_job_progress_ratio");
  return [...series("apus_long_job_seconds")].map(([labels, time]) => {
    const label = (name) => new RegExp(`${name}="([^"]*)"`).exec(labels)?.[1];
    const done = ratios.has(labels) && `${Math.floor(100 * ratios.get(labels))} %`;
    return { kind: label("kind"), text: [label("phase"), done, seconds(time)].filter(Boolean).join(", ") };
  });
}

/** The same for a view that asks again and again. */
export async function pollJobs(member, signal) {
  if (!member.status || performance.now() - idleSince.get(member.id) < idleLifetime) return [];
  const jobs = await readJobs(member, signal);
  if (jobs.length === 0) idleSince.set(member.id, performance.now());
  return jobs;
}
