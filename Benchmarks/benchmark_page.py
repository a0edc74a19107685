"""docs/benchmarks.md and further tables and plots, from the figures that benchmark.py has kept."""

import inspect
import statistics
from collections.abc import Collection, Sequence

import plots
from figures import Figures
from kit import ROOT

PAGE = ROOT / "docs" / "benchmarks.md"
BEGIN, END = "<!-- written by scripts/bench: begin -->", "<!-- written by scripts/bench: end -->"


def table(*rows: Sequence[str]) -> str:
    """Markdown; the first row is the head."""
    lines = ["| " + " | ".join(row) + " |" for row in rows]
    return "\n".join([lines[0], "| " + " | ".join("---" for _ in rows[0]) + " |", *lines[1:]])


def short(kind: str) -> str:
    """`Apus`, or `etcd 3.4` of `etcd 3.4.23`."""
    return "Apus" if kind == "apus" else ".".join(kind.split(".")[:2])


def ratio(ours: float, theirs: float, digits: int = 1) -> str:
    return f"**{ours / theirs:.{digits}f}x**"


class Page:
    def __init__(self, figures: Figures) -> None:
        self.figures = figures
        self.kinds = figures["kinds"]
        self.ours, *self.peers = self.kinds
        self.names = {kind: short(kind) for kind in self.kinds}

    def median(self, workload: str, kind: str, what: str) -> float:
        return statistics.median(each[what] for each in self.figures["workloads"][workload][kind])

    def introduction(self) -> str:
        text = f"""## Method

`scripts/bench` compared Apus at commit `{self.figures['commit']}` with {" and ".join(self.peers)} on one machine with {self.figures['cores']} cores ({self.figures['machine']}). Absolute figures depend on
the machine, so look at the ratios.

- Each cluster has three members on separate loopback addresses, with fsync enabled.
- `apus-bench` sends requests to the leader, and shares the cores with the members. CPU time is the sum over all members.
- Values have 256 B. Keys are chosen at random from {self.figures['keys']:,}, each of which was overwritten a few times before.
- "16 x 64" means 16 connections with 64 requests in flight on each."""
        if "workloads" in self.figures:
            text += f"""
- Each figure is the median of {self.figures['rounds']} rounds of {self.figures['seconds']} s, after a warm-up. The clusters run at the same time and receive each workload in turn, in an order that is reversed in every other round.
  After a workload, its cluster is left alone until it is idle and responds quickly again."""
        return text

    def workloads(self) -> str:
        names = list(self.figures["workloads"])
        head = ["Workload", "Apus"]
        for kind in self.peers:
            head += [self.names[kind], "Ratio"]
        rates = [head]
        costs = [["Workload"] + [f"{self.names[kind]} {what}" for what in ("p50", "p99", "CPU per request") for kind in self.kinds]
                 + ["Busiest thread of Apus"]]
        for name in names:
            rate = {kind: self.median(name, kind, "rate") for kind in self.kinds}
            row = [name, f"{rate[self.ours]:,.0f}/s"]
            for kind in self.peers:
                row += [f"{rate[kind]:,.0f}/s", ratio(rate[self.ours], rate[kind])]
            if not name.endswith("puts/s"):  # by the clock: only times differ
                rates.append(row)
            costs.append([name]
                         + [f"{self.median(name, kind, 'p50') / 1000:.2f} ms" for kind in self.kinds]
                         + [f"{self.median(name, kind, 'p99') / 1000:.1f} ms" for kind in self.kinds]
                         + [f"{self.median(name, kind, 'cpu_us'):,.1f} µs" for kind in self.kinds]
                         + [f"{self.median(name, self.ours, 'thread_us'):,.1f} µs"])
        return f"## Throughput\n\n{table(*rates)}\n\n## Latency and CPU time\n\n{table(*costs)}{self.doubts(names)}"

    def written(self) -> str:
        """What the disk is sent for a write, by all members together."""
        rows = [["Workload"] + [self.names[kind] for kind in self.kinds]]
        for name, kinds in self.figures["workloads"].items():
            if name.startswith(("put", "txn")) and all("written" in each for each in kinds[self.ours]):
                rows.append([name] + [f"{self.median(name, kind, 'written') / 1024:,.1f} KiB" for kind in self.kinds])
        return "## Write amplification\n\nBytes written to disk per request, by all members together.\n\n" + table(*rows) if len(rows) > 1 else ""

    def tables(self, part: str) -> str:
        return "\n\n".join(f"## {inspect.cleandoc(title)}\n\n{self.side_by_side(kinds)}" for title, kinds in self.figures[part].items())

    def side_by_side(self, kinds: Figures) -> str:
        """A table of the rows that a part of measure_beside.py has returned for each kind."""
        def cells(label: str) -> dict[str, str]:
            by_kind = {kind: row if isinstance(row := kinds[kind][label], dict) else {"": row} for kind in self.kinds}
            return {f"{self.names[kind]} {column}".strip(): by_kind[kind][column] for column in by_kind[self.ours] for kind in self.kinds}

        labels = list(kinds[self.ours])
        return table(["Measurement", *cells(labels[0])], *([label, *cells(label).values()] for label in labels))

    def floor(self) -> str:
        peer = self.peers[-1]
        rows = [["Workload", "Baseline", f"Ratio to {self.names[peer]}", "Baseline CPU per request", "Apus CPU per request"]]
        for name, bare in self.figures["floor"].items():
            rows.append([name, f"{bare['rate']:,.0f}/s", ratio(bare["rate"], self.median(name, peer, "rate")),
                         f"{bare['cpu_us']:,.1f} µs", f"{self.median(name, self.ours, 'cpu_us'):,.1f} µs"])
        return ("`Benchmarks/floor.c` moves the same bytes through libuv and nghttp2, and fsyncs each write in one process per\n"
                "member. It has no Raft and no store, so its CPU time is a lower bound. Its write throughput is not an upper bound, because\n"
                "it waits for each fsync.\n\n"
                + table(*rows))

    def h2load(self) -> str:
        rows = [["Workload", "Apus", *(cell for kind in self.peers for cell in (self.names[kind], "Ratio"))]]
        for name, rounds in self.figures["h2load"].items():
            ours, *theirs = (statistics.median(rounds[kind]) for kind in self.kinds)
            rows.append([name, f"{ours:,.0f}/s", *(cell for rate in theirs for cell in (f"{rate:,.0f}/s", ratio(ours, rate)))])
        return ("nghttp2's `h2load` repeats a single request, so these workloads use one key of the same database. In the mixed workload,\n"
                "reads are ranges that contain that key. Watch events are counted by their bytes. Over TLS, it presents no certificate.\n\n" + table(*rows))

    def doubts(self, names: Collection[str]) -> str:
        """What a reader should know about single rounds."""
        notes = []
        for name in names:
            for kind in self.kinds:
                rounds = self.figures["workloads"][name][kind]
                noisy = sum(not each["settled"] for each in rounds)
                failed = sum(each["failed"] + each["unanswered"] for each in rounds)
                if kind == self.ours and len(rounds) != self.figures["rounds"]:
                    notes.append(f"{name}: {len(rounds)} rounds, measured in separate runs.")
                if noisy:
                    notes.append(f"{name}, {self.names[kind]}: {noisy} of {len(rounds)} rounds began before the cluster was idle.")
                if failed:
                    notes.append(f"{name}, {self.names[kind]}: {failed:,} requests failed or got no response.")
        return "\n\n" + "\n".join(notes) if notes else ""

    def more(self) -> str:
        """Everything else that is a figure of each side."""
        head = ["Measurement", "Apus"]
        for kind in self.peers:
            head += [self.names[kind], "Ratio"]
        rows = [head]

        def add(name: str, values: dict[str, float], form: str) -> None:
            row = [name, form.format(values[self.ours])]
            for kind in self.peers:
                row += [form.format(values[kind]), ratio(values[self.ours], values[kind], 2)]
            rows.append(row)

        workloads = self.figures.get("workloads", {})
        for name in (name for name in workloads if "follower" in name):
            lags = [f"{self.median(name, kind, 'p50') - self.median(name, kind, 'put_p50'):,.0f} µs" for kind in self.kinds]
            rows.append(["Median delay from a put's response to its watch event at a follower", lags[0], *(cell for lag in lags[1:] for cell in (lag, ""))])
        if "memory" in self.figures:
            add("RSS after the workloads, three members", self.figures["memory"], "{:,.0f} MiB")
        if "idle" in self.figures:
            for what, name, form in (("memory", "RSS when idle, three members", "{:,.0f} MiB"),
                                           ("processor", "CPU use when idle, three members", "{:.2f} %")):
                add(name, {kind: self.figures["idle"][kind][what] for kind in self.kinds}, form)
        return "## Resource use\n\n" + table(*rows) if len(rows) > 1 else ""

    def million(self) -> str:
        rows = {kind: {"RSS": f"{of['memory']:,.0f} MiB", "Restart time": f"{of['restart']:.2f} s"} for kind, of in self.figures["million"].items()}
        return "One member holds a million keys. One run.\n\n" + self.side_by_side(rows)

    def rates(self) -> str:
        kinds = list(self.figures["rates"])
        ours, theirs = (self.figures["rates"][kind] for kind in kinds)
        peer = self.names[kinds[1]]
        rows = [["Offered load", *(f"{name} {what}" for what in ("throughput", "p50", "p99") for name in ("Apus", peer)), "Ratio of p99"]]
        for left, right in zip(ours, theirs):
            rows.append([f"{rate:,.0f}/s" for rate in (left["offered"], left["rate"], right["rate"])]
                        + [f"{side[what] / 1000:.2f} ms" for what in ("p50", "p99") for side in (left, right)]
                        + [ratio(left["p99"], right["p99"], 3)])
        return (f"The offered loads are 90 % and 100 % of the throughput of {kinds[1]} at 16 x 64. The load is open-loop: puts are sent on\n"
                "schedule, whether or not earlier ones have completed, and latency counts from the scheduled time.\n\n" + table(*rows))

    def curves(self) -> str:
        curves = self.figures["curves"]
        connections = [point["connections"] for point in curves[self.ours]]
        rows = [["connections"] + [f"{each:,}" for each in connections]]
        ends = []
        for kind, points in curves.items():
            rows.append([f"{self.names[kind]}, puts/s"] + [f"{point['rate']:,.0f}" for point in points])
            rows.append([f"{self.names[kind]}, p99 ms"] + [f"{point['p99'] / 1000:,.1f}" for point in points])
            peak = max(points, key=lambda point: point["rate"])
            ends.append(f"{self.names[kind]} {points[-1]['rate'] / peak['rate'] - 1:+.0%}")
        return ("Each connection has one put in flight. Figures are medians of rounds that each follow two seconds of warm-up.\n"
                f"Throughput at {connections[-1]:,} connections, relative to the peak: "
                f"{', '.join(ends)}.\n\n"
                "The plots are `.build/benchmark-throughput.svg` and `.build/benchmark-p99.svg`.\n\n"
                + table(*rows))

    def plots(self) -> dict[str, str]:
        """File names and SVG."""
        if "curves" not in self.figures:
            return {}
        made = {}
        for name, what, unit, title, y_title, log_y in (
                ("throughput", "rate", 1, "Puts per second over connections", "puts per second", False),
                ("p99", "p99", 1000, "p99 of puts over connections", "milliseconds", True)):
            series = {self.names[kind]: [(point["connections"], point[what] / unit) for point in points]
                      for kind, points in self.figures["curves"].items()}
            made[f"benchmark-{name}.svg"] = plots.lines(
                title + ", three members", "connections, one put in flight on each", y_title, series, log_y)
        return made

    def text(self) -> str:
        parts = [self.introduction()]
        if "workloads" in self.figures:
            parts += [part for part in [self.workloads(), self.written()] if part]
        parts += [part for part in [self.more()] if part]
        if "million" in self.figures:
            parts += ["## Large stores", self.million()]
        if "rates" in self.figures:
            parts += ["## Puts at a fixed rate", self.rates()]
        if "h2load" in self.figures:
            parts += ["## Cross-check with another load generator", self.h2load()]
        if self.figures.get("floor"):
            parts += ["## Baseline without Raft or storage", self.floor()]
        parts += [self.tables(part) for part in ("tables", "beside") if part in self.figures]
        if "incidents" in self.figures:
            parts += ["## Incidents", self.side_by_side(self.figures["incidents"])]
        if "curves" in self.figures:
            parts += ["## Scaling with connections", self.curves()]
        return "\n\n".join(parts)


def write(figures: Figures) -> None:
    """Replaces the written part of the page, and keeps the text around it."""
    page = PAGE.read_text() if PAGE.exists() else ""
    if BEGIN in page and END in page:
        before, after = page.split(BEGIN, 1)[0], page.split(END, 1)[1]
    else:
        before, after = "# Benchmarks\n\n", "\n"
    PAGE.write_text(f"{before}{BEGIN}\n{Page(figures).text()}\n{END}{after}")
