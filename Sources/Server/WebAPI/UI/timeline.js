// One lane for each member over a time axis, coloured by its role, with its events and the pauses in commits.
import { call, callMember, codes } from "./api.js";
import { h, put, svg } from "./dom.js";
import { clock, seconds } from "./format.js";
import { timeout, title } from "./members.js";

const spans = [["1 min", 60], ["10 min", 600], ["1 hour", 3600], ["1 day", 86400], ["30 days", 2592000]];
const roles = { leader: "leader", follower: "follower", learner: "learner", leaderless: "no leader", absent: "down or silent" };
const keptMax = 1000;
const listedMax = 100;

/** By member ID. They are kept while other views are shown, and so outlive a member's restart. All times are in seconds. */
const lanes = new Map();

async function poll(member, signal) {
  if (!lanes.has(member.id)) lanes.set(member.id, { events: [], after: 0, heard: null });
  const lane = Object.assign(lanes.get(member.id), { name: title(member), isAnswering: false });
  lane.hasNoEvents = member.isOpaque;
  if (!member.status) return;
  try {
    const request = ["apus/events", { after: lane.after }, signal, { timeout }];
    const answer = await (member.isSelf ? call(...request) : callMember(member.id, ...request));
    for (const { number, time_us: time, pause_us: pause = 0, kind, text, role } of answer.events) {
      // Nothing is known of the time between the old process's last answer and this start.
      if (kind === "start" && lane.heard) lane.events.push({ time: lane.heard, role: "absent" });
      if (kind === "stall") lane.events.push({ time: (time - pause) / 1e6, role: "absent" });
      lane.events.push({ time: time / 1e6, pause: pause / 1e6, kind, text, role: role === "candidate" ? "leaderless" : role });
      lane.after = number;
    }
    Object.assign(lane, { events: lane.events.slice(-keptMax), heard: answer.time_us / 1e6, isAnswering: true });
  } catch (error) {
    if (signal.aborted) throw error;
    lane.hasNoEvents = error.code === codes.unimplemented;
  }
}

export class Timeline {
  constructor() {
    Object.assign(this, { lanes: [], chosen: null });
    this.buttons = spans.map(([name, span]) => h("button", { class: "quiet", onclick: () => this.choose(span) }, name));
    this.summary = h("p", { class: "told" });
    this.plot = h("div", { class: "lanes" });
    this.list = h("ol", { class: "events", tabindex: 0, "aria-label": "Events, newest first" });
    const legend = h("ul", { class: "legend" },
      Object.entries(roles).map(([role, name]) => h("li", {}, h("i", { class: role }), name)),
      h("li", {}, h("i", { class: "pause" }), "no commits"), h("li", { class: "clocks" }, "Each member reports by its own clock."));
    this.element = h("section", { "aria-labelledby": "timeline" },
      h("div", { class: "title" }, h("h2", { id: "timeline" }, "Timeline"), h("div", { class: "spans" }, this.buttons)),
      h("div", { class: "timeline" }, this.summary, this.plot, legend, this.list));
  }

  async update(members, signal) {
    await Promise.all(members.map((member) => poll(member, signal)));
    for (const id of lanes.keys()) if (!members.some((member) => member.id === id)) lanes.delete(id);
    this.lanes = members.map((member) => lanes.get(member.id));
    this.draw();
  }

  choose(span) {
    this.chosen = span;
    this.draw();
  }

  draw() {
    const end = Math.max(...this.lanes.map((lane) => lane.heard ?? 0));
    if (!(end > 0)) return;
    const all = this.lanes.flatMap((lane) => lane.events.filter((event) => event.text).map((event) => ({ ...event, name: lane.name, text: named(event.text) })))
      .sort((a, b) => b.time - a.time);
    // Until the user chooses, the last change of leader stays in view.
    const age = end - (all.find((event) => event.kind === "leader")?.time ?? end);
    const span = this.chosen ?? (spans.find(([, length]) => age < length * 0.95) ?? spans.at(-1))[1];
    this.buttons.forEach((button, index) => button.setAttribute("aria-pressed", String(spans[index][1] === span)));
    const shown = all.filter((event) => event.time > end - span);
    // A member that was cut off reports its own long pause. That of the new leader is the cluster's.
    const pauses = shown.filter((event) => event.kind === "commits" && event.role === "leader");
    const x = (time) => 100 * Math.min(1, Math.max(0, 1 - (end - time) / span));
    put(this.summary, tell(shown, pauses, end));
    put(this.plot, h("span"), labels(pauses, x),
      this.lanes.map((lane) => [h("strong", {}, lane.name), track(lane, pauses, x, end)]), h("span"), axis(end, span, x));
    const key = `${span} ${shown.length} ${shown[0]?.time}`;
    // Replacing the list would end a selection in it.
    if (key !== this.listed) put(this.list, shown.slice(0, listedMax).map((event) => item(event, span)));
    this.listed = key;
  }
}

/** A member writes an ID for a name that it does not know yet. */
const named = (text) => text.replace(/\b[0-9a-f]{12,16}\b/g, (id) => lanes.get(id)?.name ?? id);

function tell(events, pauses, end) {
  const last = events.find((event) => event.kind === "leader" && event.role === "leader");
  if (!last) return "No member reports an election in this time.";
  const pause = pauses.find((event) => event.name === last.name && event.time >= last.time);
  return [h("strong", {}, `${seconds(Math.max(1, end - last.time))} ago: `), `${last.name} ${last.text}.`,
    pause && ` Commits paused for ${seconds(pause.pause)}.`];
}

const bar = (from, to, attributes, tip) =>
  svg("rect", { x: `${from}%`, width: `${Math.max(0, to - from)}%`, ...attributes }, tip && svg("title", {}, tip));

function track(lane, pauses, x, end) {
  if (lane.hasNoEvents) return h("span", { class: "hint" }, "This member keeps no events.");
  const states = [...lane.events, ...(lane.isAnswering ? [] : [{ time: lane.heard ?? 0, role: "absent" }])]
    .filter((event, index, events) => event.role !== events[index - 1]?.role);
  const visible = lane.events.filter((event) => event.text && x(event.time) > 0);
  return svg("svg", { height: 34, role: "img", "aria-label": `${lane.name}: ${roles[states.at(-1)?.role] ?? "unknown"}` },
    bar(0, 100, { class: "unknown", y: 6, height: 22 }),
    states.map(({ time, role }, index) => bar(x(time), x(states[index + 1]?.time ?? end), { class: role, y: 6, height: 22 }, roles[role])),
    pauses.filter((event) => x(event.time) > 0)
      .map(({ time, pause }) => bar(x(time - pause), Math.max(x(time), x(time - pause) + 0.15), { class: "pause", height: 34 })),
    visible.map((event) => svg("circle", { class: `mark of-${event.kind}`, cx: `${x(event.time)}%`, cy: 17, r: 3.5 },
      svg("title", {}, `${stamp(event.time, 0)} ${lane.name} ${named(event.text)}`))));
}

/** Of labels that would overlap, the newest stays. */
function labels(pauses, x) {
  const apart = [];
  for (const event of pauses) if (x(apart.at(-1)?.time ?? Infinity) - x(event.time) > 7 || apart.length === 0) apart.push(event);
  return svg("svg", { height: 18, "aria-hidden": "true" }, apart.map(({ time, pause }) =>
    svg("text", { class: "length", x: `${Math.min(97, x(time - pause / 2))}%`, y: 13 }, seconds(pause))));
}

function axis(end, span, x) {
  const step = span / 6;
  const offset = new Date(end * 1000).getTimezoneOffset() * 60;
  const last = Math.floor((end - offset) / step) * step + offset;
  const format = span > 86400 ? { day: "numeric", month: "short" } : { timeStyle: span > 600 ? "short" : "medium" };
  return svg("svg", { class: "axis", height: 22, "aria-hidden": "true" },
    [0, 1, 2, 3, 4, 5].map((index) => last - index * step).filter((time) => x(time) > 3 && x(time) < 97).map((time) => [
      svg("line", { x1: `${x(time)}%`, x2: `${x(time)}%`, y2: 5 }),
      svg("text", { x: `${x(time)}%`, y: 19 }, new Date(time * 1000).toLocaleString("en-GB", format))]));
}

function stamp(time, span) {
  const date = new Date(time * 1000);
  const day = span > 3600 ? `${date.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ` : "";
  return `${day}${clock(date)}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}

const item = ({ time, name, kind, text }, span) =>
  h("li", { class: `of-${kind}` }, h("time", {}, stamp(time, span)), h("strong", {}, name), h("span", {}, text));
