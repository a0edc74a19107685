"""EtcdClient, the Swift client library: what its pages show, against Apus and etcd, and from a package of somebody else."""

import re
import resource
import subprocess
import textwrap
import time

import pytest
from kit import BUILD, ROOT, Cluster, until
from kit.certificates import Authority

from .importing import OPTIONAL_PACKAGES, PAGES, blocks, released, unshared

EXAMPLES = BUILD / "client-examples"
PRINTED = """
10.0.0.1:80
10.0.0.2:80
services/web/3 is at 10.0.0.3:80
services/web/1 is gone
services/web/2 is gone
services/web/3 is gone
alice has nothing
paid
alice has 90
changed together: [accounts/alice, accounts/bob]
settings: settings/size=5
settings: settings/color=red
changed together: [settings/color, settings/size]
from green to blue
serving
services left: 0
the job runs
somebody else is at it
count: 2
scheduling
node-1 leads
greeting: hello
the lease has run out
m1 leads, revision N, N bytes
a whole backup: true
app may [EtcdClient.EtcdClient.Permission.readWrite(app/*)]
"""
PRINTED_FOR_DATA = """\
stored: ["shop/a/b", "shop/color", "shop0"]
seen: ["a/b", "color"]
watched: color
locks: 1
held: true
deleted: ["a/b", "color"]
left: ["shop0"]
connections: 100
json: {"connections":100}
invalidArgument the value of shop0 is not JSON of type Int
reserved all
reserved none
visits: 20
attempts saw: ["reserved", "none", "new", "none"]
aborted 0
read at its revision: true
a free lock: taken
tokens rise: true
"""


def run(command, cluster, cwd=None):
    done = subprocess.run([EXAMPLES, command, cluster.members[0].client_url], capture_output=True, text=True, timeout=60,
                          cwd=cwd, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def shown():
    """The examples of pages and documentation comments, with the file that they are in."""
    for path in sorted(PAGES.glob("*.md")):
        for block in blocks(path.read_text(), "swift"):
            yield path.name, block
    for path in sorted(PAGES.parent.rglob("*.swift")):
        lines = [re.match(r" *///(?: (.*)|)$", line) for line in path.read_text().splitlines()]
        comments = "".join(f"{line[1] or ''}\n" if line else "//\n" for line in lines)
        for block in blocks(comments, "swift"):
            yield path.name, block


def test_examples_are_compiled():
    """Each stands word for word in Tests/Programs/client-examples or Examples, or is a program, which the last test builds."""
    examples = list(shown())
    compiled = "".join(path.read_text() for path in (ROOT / "Tests/Programs/client-examples").glob("*Examples.swift"))
    compiled += "".join(path.read_text() for path in ROOT.glob("Examples/*/Sources/*/*.swift"))
    compiled += "".join(block for _, block in examples if "@main" in block)
    assert len(examples) > 25
    for name, block in examples:
        if "@main" in block:
            continue
        indented = textwrap.indent(block, "    ")
        assert indented in compiled, f"{name} shows what no example has:\n{block}"


@pytest.mark.parametrize("kind", ["apus", "etcd34", "etcd35"])
def test_examples(kind):
    with Cluster((kind,)) as cluster:
        printed = re.sub(r"revision \d+, \d+ bytes", "revision N, N bytes", run("examples", cluster))
        # Who leads is told while the leader works or right after.
        assert sorted(printed.splitlines()) == sorted(PRINTED.strip().splitlines())


@pytest.mark.parametrize("kind", ["apus", "etcd34", "etcd35"])
def test_namespaces_json_and_transactions(kind):
    with Cluster((kind,)) as cluster:
        assert run("data", cluster) == PRINTED_FOR_DATA


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_password_takes_precedence_over_a_certificate(kind, tmp_path):
    """The certificate is root's. The first client is in use already when authentication is enabled."""
    authority = Authority(tmp_path)
    for name in ("server", "root"):
        authority.sign(name)
    flags = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth"]
    with Cluster((kind,), flags, client_scheme="https", ctl_flags=authority.ctl_flags("root")) as cluster:
        for words in ["user add root:secret", "user add guest:secret", "role add root", "user grant-role root root"]:
            cluster.ctl(*words.split(), check=True)
        assert run("identities", cluster, tmp_path).splitlines() == [
            "authentication is disabled", "root succeeded", "guest permissionDenied", "guest permissionDenied",
            "root loginFailed", "root succeeded"]


def test_closed_clients_leave_no_stacks(apus):
    assert int(run("churn", apus)) < 200


def wait_for_writes(cluster, count):
    """A fixed time would not do, because a write that is forwarded to a dead leader waits for the request timeout."""
    def revision():
        return max(status["header"]["revision"] if (status := member.status()) else 0 for member in cluster.members)

    goal = until(revision) + count
    until(lambda: revision() >= goal, 60, f"revision {goal}")


@pytest.mark.parametrize("kind", ["apus", "etcd34", "etcd35"])
def test_watch_and_lease_outlive_members(kind):
    """No change is missed or comes twice, and no lease is lost, while each member goes down in turn."""
    with Cluster((kind,) * 3) as cluster:
        program = subprocess.Popen([EXAMPLES, "endurance", ",".join(m.client_url for m in cluster.members)],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        try:
            assert program.stdout.readline() == "begun\n"
            for member in cluster.members:
                wait_for_writes(cluster, 30)
                if kind == "etcd35":
                    # etcd 3.5.1 can lose an entry if it is killed (etcd-io/etcd#13766). Its revisions then lag behind those
                    # of its peers, so a watch that resumes there misses a change.
                    member.stop(60)
                else:
                    member.kill()
                time.sleep(2)
                member.start().wait_ready()
            wait_for_writes(cluster, 30)
            output, errors = program.communicate("stop\n", timeout=60)
        finally:
            program.kill()
        assert program.returncode == 0, output + errors
        assert int(re.search(r"seen: (\d+)", output)[1]) > 100, output
        assert "owner left: false" in output


@pytest.mark.extended
def test_import_from_another_package(tmp_path):
    """As the first page says: a package that names this repository builds without the server, and its program runs."""
    page = (PAGES / "GettingStarted.md").read_text()
    package = tmp_path / "greeter"
    sources = package / "Sources" / "greeter"
    sources.mkdir(parents=True)
    manifest = next(block for block in blocks(page, "") if "dependencies" in block)
    (package / "Package.swift").write_text(
        "// swift-tools-version: 6.2\nimport PackageDescription\n\nlet package = Package(\n  name: \"greeter\",\n"
        + released(manifest, tmp_path) + ")\n")
    (sources / "Greeter.swift").write_text(next(block for block in blocks(page, "swift") if "@main" in block))

    before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    done = subprocess.run(["swift", "build", *unshared(tmp_path)], cwd=package, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    processor = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    print(f"built in {time.monotonic() - began:.0f} s, {processor:.0f} s of processor time")
    # Three minutes on two processors, whatever else they do.
    assert processor < 360
    built = {path.stem for path in (package / ".build" / "debug" / "Modules").glob("*.swiftmodule")}
    assert "EtcdClient" in built and not built & {"StoreActor", "RaftActor", "ApusMember", "apus"}
    assert not OPTIONAL_PACKAGES & {path.name for path in (package / ".build" / "checkouts").iterdir()}

    with Cluster(("apus",)) as cluster:
        # The page's address is the one that every member has by default.
        program = (sources / "Greeter.swift").read_text()
        assert "http://127.0.0.1:2379" in program
        (sources / "Greeter.swift").write_text(program.replace("http://127.0.0.1:2379", cluster.members[0].client_url))
        done = subprocess.run(["swift", "run", *unshared(tmp_path)], cwd=package, capture_output=True, text=True, timeout=300, check=False)
        assert done.stdout == "greeting = hello, swift\n", done.stdout + done.stderr
