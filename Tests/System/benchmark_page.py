"""docs/benchmarks.md and its plots, from the figures that benchmark.py has kept."""

import statistics

import plots
from harness import ROOT

PAGE = ROOT / "docs" / "benchmarks.md"
BEGIN, END = "<!-- written by scripts/bench: begin -->", "<!-- written by scripts/bench: end -->"


def table(*rows):
    """Markdown; the first row is the head."""
    lines = ["| " + " | ".join(row) + " |" for row in rows]
    return "\n".join([lines[0], "| " + " | ".join("---" for _ in rows[0]) + " |", *lines[1:]])


def short(kind):
    """`Apus`, or `etcd 3.4` of `etcd 3.4.23`."""
    return "Apus" if kind == "apus" else ".".join(kind.split(".")[:2])


def ratio(ours, theirs, digits=1):
    return f"**{ours / theirs:.{digits}f}x**"


class Page:
    def __init__(self, figures):
        self.figures = figures
        self.kinds = figures["kinds"]
        self.ours, *self.peers = self.kinds
        self.names = {kind: short(kind) for kind in self.kinds}

    def median(self, workload, kind, what):
        return statistics.median(each[what] for each in self.figures["workloads"][workload][kind])

    def introduction(self):
        peers = " and ".join(self.peers)
        text = f"""Written by `scripts/bench`: three members of each at three addresses of one machine with {self.figures['cores']} cores ({self.figures['machine']}),
`apus-bench` on the leader, fsync on, values of 256 B, keys at random among {self.figures['keys']:,}, each changed a few times before. Peers: {peers}.
CPU is that of all members; the generator shares their cores. "16 x 64" is 16 connections with 64 calls in flight each."""
        if "workloads" in self.figures:
            text += f"""
Workloads: medians of alternating rounds ({self.figures['rounds']} of {self.figures['seconds']} s); all clusters live side by side and take turns load by load. After each load its
cluster is left alone until puts and reads are answered fast again and the members are at rest. Absolute figures belong to the machine; the ratios are what to look at."""
        return text

    def workloads(self):
        names = list(self.figures["workloads"])
        head = ["workload", "Apus"]
        for kind in self.peers:
            head += [self.names[kind], "ratio"]
        rates = [head]
        head = ["workload"] + [f"{what} {self.names[kind]}" for what in ("p50, p99", "CPU per call") for kind in self.kinds]
        costs = [head]
        for name in names:
            rate = {kind: self.median(name, kind, "rate") for kind in self.kinds}
            row = [name, f"{rate[self.ours]:,.0f}/s"]
            for kind in self.peers:
                row += [f"{rate[kind]:,.0f}/s", ratio(rate[self.ours], rate[kind])]
            if not name.endswith("puts/s"):  # by the clock: only times differ
                rates.append(row)
            costs.append([name]
                         + [f"{self.median(name, kind, 'p50') / 1000:.2f}, {self.median(name, kind, 'p99') / 1000:.1f} ms"
                            for kind in self.kinds]
                         + [f"{self.median(name, kind, 'cpu_us'):.1f} us" for kind in self.kinds])
        return table(*rates) + "\n\n" + table(*costs) + self.doubts(names)

    def written(self):
        """What the disk is sent for a write, by all members together."""
        rows = [["workload"] + [self.names[kind] for kind in self.kinds]]
        for name, kinds in self.figures["workloads"].items():
            if name.startswith(("put", "txn")) and all("written" in each for each in kinds[self.ours]):
                rows.append([name] + [f"{self.median(name, kind, 'written') / 1024:,.1f} KiB" for kind in self.kinds])
        return "Written to the disk per call, by all members:\n\n" + table(*rows) if len(rows) > 1 else ""

    def beside(self):
        return "\n\n".join(
            f"{title}\n\n" + table(["", *self.names.values()], *([row] + [kinds[kind][row] for kind in self.kinds] for row in kinds[self.ours]))
            for title, kinds in self.figures["beside"].items())

    def floor(self):
        peer = self.peers[-1]
        rows = [["workload", "bare program", f"ratio to {self.names[peer]}", "CPU per call", "CPU per call Apus"]]
        for name, bare in self.figures["floor"].items():
            rows.append([name, f"{bare['rate']:,.0f}/s", ratio(bare["rate"], self.median(name, peer, "rate")),
                         f"{bare['cpu_us']:,.1f} us", f"{self.median(name, self.ours, 'cpu_us'):,.1f} us"])
        return ("`Tests/System/floor.c` moves the same bytes through libuv and nghttp2, and has writes synced once by a process\n"
                "for each member. It has no Raft and no store, and waits for each sync: its CPU is a floor, its rate of writes no ceiling.\n\n"
                + table(*rows))

    def h2load(self):
        rows = [["workload", "Apus", *(cell for kind in self.peers for cell in (self.names[kind], "ratio"))]]
        for name, rounds in self.figures["h2load"].items():
            ours, *theirs = (statistics.median(rounds[kind]) for kind in self.kinds)
            rows.append([name, f"{ours:,.0f}/s", *(cell for rate in theirs for cell in (f"{rate:,.0f}/s", ratio(ours, rate)))])
        return ("nghttp2's `h2load` sends one request again and again, so these are of one key, in the same aged store. The reads among puts\n"
                "are ranges that hold that key; events are counted by their bytes; over TLS it shows no certificate.\n\n" + table(*rows))

    def doubts(self, names):
        """What a reader should know about single rounds."""
        notes = []
        for name in names:
            for kind in self.kinds:
                rounds = self.figures["workloads"][name][kind]
                noisy = sum(not each["settled"] for each in rounds)
                failed = sum(each["failed"] + each["unanswered"] for each in rounds)
                if kind == self.ours and len(rounds) != self.figures["rounds"]:
                    notes.append(f"{name}: rounds at several hours, or alone: {len(rounds)}.")
                if noisy:
                    notes.append(f"{name}, {self.names[kind]}: {noisy} of {len(rounds)} rounds began before it was at rest.")
                if failed:
                    notes.append(f"{name}, {self.names[kind]}: {failed:,} calls failed or had no answer.")
        return "\n\n" + "\n".join(notes) if notes else ""

    def more(self):
        """Everything else that is a figure of each side."""
        head = ["what", "Apus"]
        for kind in self.peers:
            head += [self.names[kind], "ratio"]
        rows = [head]

        def add(name, values, form):
            row = [name, form.format(values[self.ours])]
            for kind in self.peers:
                row += [form.format(values[kind]), ratio(values[self.ours], values[kind], 2)]
            rows.append(row)

        workloads = self.figures.get("workloads", {})
        if "put, 1 connection" in workloads:
            add("put latency, 1 connection, median", {kind: self.median("put, 1 connection", kind, "p50") for kind in self.kinds},
                "{:,.0f} us")
        if "put, 16 x 64" in workloads:
            add("processor time per put, 16 x 64, three members", {kind: self.median("put, 16 x 64", kind, "cpu_us") for kind in self.kinds},
                "{:.1f} us")
        for name in (name for name in workloads if "follower" in name):
            lags = [f"{self.median(name, kind, 'p50') - self.median(name, kind, 'put_p50'):,.0f} us" for kind in self.kinds]
            rows.append(["event at a follower after the put's answer, by medians", lags[0], *(cell for lag in lags[1:] for cell in (lag, ""))])
        if "memory" in self.figures:
            add("resident memory after the workloads, three members", self.figures["memory"], "{:,.0f} MiB")
        if "idle" in self.figures:
            for what, name, form in (("memory", "resident memory, idle, three members", "{:,.0f} MiB"),
                                           ("processor", "processor time, idle, three members", "{:.2f} %")):
                add(name, {kind: self.figures["idle"][kind][what] for kind in self.kinds}, form)
        if "million" in self.figures:
            for what, name, form in (("memory", "resident memory, a million keys, one member", "{:,.0f} MiB"),
                                           ("restart", "restart to serving a million keys", "{:.2f} s")):
                add(name, {kind: self.figures["million"][kind][what] for kind in self.kinds}, form)
        return table(*rows) if len(rows) > 1 else ""

    def rates(self):
        kinds = list(self.figures["rates"])
        ours, theirs = (self.figures["rates"][kind] for kind in kinds)
        peer = self.names[kinds[1]]
        rows = [["puts offered", f"done, Apus / {peer}", f"p50, Apus / {peer}", f"p99, Apus / {peer}", "ratio of p99"]]
        for left, right in zip(ours, theirs):
            rows.append([f"{left['offered']:,.0f}/s", f"{left['rate']:,.0f} / {right['rate']:,.0f}"]
                        + [f"{left[what] / 1000:.2f} / {right[what] / 1000:.2f} ms" for what in ("p50", "p99")]
                        + [ratio(left["p99"], right["p99"], 3)])
        return (f"90 % and 100 % of what {kinds[1]} made at 16 x 64, sent by the clock whether or not earlier "
                "puts were answered; times\ncount from when each put was due.\n\n" + table(*rows))

    def curves(self):
        curves = self.figures["curves"]
        connections = [point["connections"] for point in curves[self.ours]]
        rows = [["connections"] + [f"{each:,}" for each in connections]]
        ends = []
        for kind, points in curves.items():
            rows.append([f"{self.names[kind]}, puts/s"] + [f"{point['rate']:,.0f}" for point in points])
            rows.append([f"{self.names[kind]}, p99 ms"] + [f"{point['p99'] / 1000:,.1f}" for point in points])
            peak = max(points, key=lambda point: point["rate"])
            ends.append(f"{self.names[kind]} {points[-1]['rate'] / peak['rate'] - 1:+.0%}")
        return ("One put in flight on each connection; medians of such rounds, each after two seconds of load.\n"
                f"At {connections[-1]:,} connections, against the best of the curve: "
                f"{', '.join(ends)}.\n\n"
                "![Puts per second over connections](benchmark-throughput.svg)\n\n![p99 over connections](benchmark-p99.svg)\n\n"
                + table(*rows))

    def plots(self):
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

    def text(self):
        parts = [self.introduction()]
        if "workloads" in self.figures:
            parts += [part for part in [self.workloads(), self.written()] if part]
        parts += [part for part in [self.more()] if part]
        if "rates" in self.figures:
            parts += ["### Puts at a fixed rate", self.rates()]
        if "h2load" in self.figures:
            parts += ["### By another generator", self.h2load()]
        if self.figures.get("floor"):
            parts += ["### The floor", self.floor()]
        if "beside" in self.figures:
            parts += ["### Beside other work", self.beside()]
        if "curves" in self.figures:
            parts += ["### Connections", self.curves()]
        return "\n\n".join(parts)


def text(figures):
    return Page(figures).text()


def write(figures):
    """Replaces the written part of the page, and the plots; what stands before and behind it is kept."""
    page = PAGE.read_text() if PAGE.exists() else ""
    if BEGIN in page and END in page:
        before, after = page.split(BEGIN, 1)[0], page.split(END, 1)[1]
    else:
        before, after = "# Benchmarks\n\n", "\n"
    made = Page(figures)
    PAGE.write_text(f"{before}{BEGIN}\n{made.text()}\n{END}{after}")
    for name, plot in made.plots().items():
        (PAGE.parent / name).write_text(plot)
