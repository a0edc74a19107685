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
