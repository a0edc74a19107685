"""The commands of the README and of the deployment and operations pages, run as written on the example hosts."""

import example_hosts
import manual
import pytest
from harness import ROOT
from manual import SYSTEMD, TLS, runnable

PAGES = [ROOT / "README.md", ROOT / "docs/getting-started.md", *sorted(ROOT.glob("docs/deploy/*.md")), *sorted(ROOT.glob("docs/operate/*.md"))]
# test_kubernetes.py runs these pages, because they need a control plane.
PAGES = [page for page in PAGES if page.name not in ("helm.md", "kubernetes-recovery.md")]


def etcd_cluster():
    """The example cluster as the systemd page sets it up, but with etcd."""
    blocks = runnable(SYSTEMD, "configure-the-members", "start-the-cluster")
    for block in blocks:
        block.text = block.text.replace("/var/lib/apus/$NAME", "/var/lib/etcd/default").replace("apus", "etcd")
    return blocks


def cluster_with_backup():
    """The example cluster, with a continuous backup in a folder that all hosts have mounted."""
    text = ("install -d -o apus shared /var/lib/apus/backup; mount --bind shared /var/lib/apus/backup\n"
            "echo ETCD_BACKUP_TO=file:///var/lib/apus/backup >> /etc/default/apus\n")
    backup = manual.Block(__file__, "", text, steps=[["n1"], ["n2"], ["n3"]])
    return [*runnable(SYSTEMD, "configure-the-members"), backup, *runnable(SYSTEMD, "start-the-cluster")]


def prerequisites(page):
    """The blocks that set up what a page assumes."""
    match page.name:
        case "README.md" | "getting-started.md" | "systemd.md":
            return []
        case "tls.md":
            return runnable(SYSTEMD, "configure-the-members")
        case "enable-tls.md":
            return runnable(SYSTEMD) + runnable(TLS, "create-certificates", "install-the-certificates")
        case "point-in-time-restore.md":
            return cluster_with_backup()
        case "migration.md":
            return etcd_cluster()
        case _:
            return runnable(SYSTEMD)


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
@pytest.mark.parametrize("page", [page for page in PAGES if runnable(page)], ids=lambda page: page.stem)
def test_commands_run_as_written(page, tmp_path):
    with example_hosts.Hosts(tmp_path) as hosts:
        for block in prerequisites(page) + runnable(page):
            hosts.run(block)


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
@pytest.mark.parametrize("markdown", [
    "```sh\napusctl get --no-such-flag key | cat\necho done\n```\n",
    "```sh\necho one\n```\n<!-- test: output -->\n```text\ntwo\n```\n",
], ids=["command", "output"])
def test_a_wrong_page_fails(markdown, tmp_path):
    page = tmp_path / "page.md"
    page.write_text(f"# Page\n{markdown}")
    with example_hosts.Hosts(tmp_path) as hosts:
        hosts["n1"].run("apusctl version")
        with pytest.raises(AssertionError, match="a command failed|no 'two'"):
            hosts.run(*manual.blocks(page))


@pytest.mark.parametrize("markdown, fault", [
    ("[good](#a-b-c) [good](README.md#a-b-c) [external](https://example.org/x)", None),
    ("[link](gone.md)", "gone.md: no such file"),
    ("[link](README.md#gone)", "README.md#gone: no such heading"),
    ("[link](#comment)\n```sh\n# comment\n```", "#comment: no such heading"),
    ("`Sources/Gone.swift`", "Sources/Gone.swift: no such file"),
    ("```sh\nif true; then\n```", "syntax error"),
])
def test_the_link_checker(markdown, fault, tmp_path):
    (tmp_path / "README.md").write_text(f"# A `b`, c\n{markdown}\n")
    found = list(manual.faults(tmp_path))
    assert (len(found) == 1 and fault in found[0]) if fault else not found
