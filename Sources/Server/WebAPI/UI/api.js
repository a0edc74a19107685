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

/** A call in the background, which never asks for a login. */
export const peek = async (path, body, options) => (await request(`v3/${path}`, body, undefined, options)).json();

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
