"""The commands of the README and of the deployment and operations pages, run as written on the example hosts."""

import dataclasses
import re
import subprocess

import pytest
import yaml
from kit import BUILD, ROOT, example_hosts

from . import guides, manual
from .guides import MEMBERS, OPERATOR_PAGES, follow, follow_with_tls_and_users, on, runbook

PAGES = [ROOT / "README.md", *(ROOT / f"docs/{name}.md" for name in ("getting-started", "quota-walkthrough", "launcher")),
         *filter(manual.runnable, sorted(ROOT.glob("docs/develop/*.md"))), *OPERATOR_PAGES]
SECURED = ["backup-restore", "point-in-time-restore", "membership", "disaster-recovery", "upgrades", "corruption"]
# Other tests here run every block of these pages, so running them once more on their own is left to the extended tests.
COVERED = [*SECURED, "second-site", "systemd", "tls", "production"]
# The first needs a restart with slow disks, which takes long. Quicker tests cover the features of the others.
EXTENDED = [*COVERED, "slow-requests", "discovery", "read-replicas"]


@pytest.fixture
def hosts(tmp_path):
    if not example_hosts.available():
        pytest.skip("namespaces need root")
    with example_hosts.Hosts(tmp_path) as hosts:
        yield hosts
        hosts.print_logs()  # pytest shows them only after a failure.


@pytest.mark.parametrize("page", [pytest.param(page, id=page.stem, marks=[pytest.mark.extended] if page.stem in EXTENDED else []) for page in PAGES])
def test_commands_run_as_written(page, hosts):
    follow(hosts, page)


@pytest.mark.parametrize("name", SECURED)
def test_runbooks_work_with_tls_and_users(name, hosts):
    follow_with_tls_and_users(hosts, runbook(name))


@pytest.mark.parametrize("name", ["undo", "corruption", *(pytest.param(name, marks=pytest.mark.extended) for name in (
    "backup-restore", "point-in-time-restore", "membership", "second-site", "change-addresses", "troubleshooting"))])
def test_runbooks_work_with_a_password(name, hosts):
    hosts.run(*guides.prerequisites_with_a_password(runbook(name)), *guides.typing_the_password(*guides.story(runbook(name))))


def test_a_lost_quorum_is_recovered_with_a_password(hosts):
    page = runbook("disaster-recovery")
    hosts.run(*guides.prerequisites_with_a_password(page), *guides.typing_the_password(
        on("n1", "ETCDCTL_ENDPOINTS=$IP:2379 apusctl put example kept"),
        on("n2 n3", "systemctl stop apus"),
        on("n1", "until curl -s $IP:2379/metrics | grep '^etcd_server_has_leader 0'; do sleep 0.2; done"),
        on("n1", "! apusctl doctor --interval=0s", "10.0.1.11:2379 does not answer: ...refused", "10.0.1.12:2379 does not answer: ...refused",
           "10.0.1.10:2379 is connected to 0 of 2 other members", "network ... not checked"),
        on("n1", "! apusctl doctor --interval=0s", "10.0.1.10:2379 ... has no leader"),
        on("n1", "! ETCDCTL_ENDPOINTS=$IP:2379 apusctl snapshot save online.db", "A login with a password needs a quorum...slow or hung"),
        on(MEMBERS, "SURVIVOR=n1"),
        *manual.runnable(page),
        on("n1", "apusutl snapshot status rescue.db -w json; apusctl get example; apusctl auth status", '"revision":2,', "kept", "Status: true")))


def test_a_restore_after_a_recovery_at_the_second_site(hosts):
    follow_with_tls_and_users(hosts, runbook("second-site"))
    for block in guides.story(runbook("backup-restore")):
        # The recovery has already added a billion to the revision.
        hosts.run(dataclasses.replace(guides.edited(block, "1000000...", "2000000..."), steps=[["n4"]]))


def test_pasting_a_restore_with_a_damaged_snapshot_harms_nothing(hosts):
    page = runbook("backup-restore")
    hosts.run(*guides.prerequisites(page), *guides.story(page, "take-a-backup"), on(MEMBERS, "truncate -s 5000 backup.db"))
    *steps, check = guides.story(page, "restore-a-cluster")
    hosts.run(*(dataclasses.replace(block, may_fail=True) for block in steps))
    hosts.run(on(MEMBERS, "ls /var/lib/apus/$NAME/member; apusctl get example", "later"))
    with pytest.raises(AssertionError, match="no '1000000"):
        hosts.run(check)


def test_no_staged_incident_or_check_has_lost_its_section():
    assert {*guides.BEFORE, *guides.AFTER} <= {f"{page.stem}#{block.section}" for page in PAGES for block in manual.runnable(page)}


def test_the_readme_quotes_cluster_conf():
    (sample,) = re.findall(r"^```yaml\n(.*?)^```$", (ROOT / "README.md").read_text(), re.MULTILINE | re.DOTALL)
    assert yaml.safe_load(sample).items() <= yaml.safe_load((ROOT / "cluster.conf").read_text()).items()


def test_the_launchers_page_begins_with_all_its_commands():
    usage = subprocess.run([BUILD / "launcher", "--help"], capture_output=True, text=True, check=True).stdout
    commands = re.findall(r"^  ([a-z]+)  ", usage.partition("SUBCOMMANDS:")[2], re.MULTILINE)
    cells = re.findall(r"^\| (.+?) \|", (ROOT / "docs/launcher.md").read_text().partition("\n## ")[0], re.MULTILINE)
    assert commands and sorted(commands) == sorted(re.findall(r"`([a-z]+)", " ".join(cells)))


def test_quoted_messages_are_those_of_the_programs():
    sources = "".join(file.read_text() for file in ROOT.glob("Sources/**/*.swift"))
    headings = re.findall("`(.+?)`", "\n".join(manual.HEADING.findall(runbook("troubleshooting").read_text())))
    alerts = re.findall(r"^\| `(.+?)`", runbook("monitoring").read_text().partition("## Server log")[2], re.MULTILINE)
    assert headings and [text for text in headings + alerts if text not in sources] == []
    # This is the comparison that runs by default.
    differences = re.findall('"(.* differs.*)"', (ROOT / "Sources/Server/Integrity/Damage/DamageMonitor.swift").read_text())
    assert differences and [line for line in differences if not any(alert in line for alert in alerts)] == []


@pytest.mark.parametrize("markdown", [
    "```sh\napusctl get --no-such-flag key | cat\necho done\n```\n",
    "```sh\necho one\n```\n<!-- test: output -->\n```text\ntwo\n```\n",
    "1. A step\n\n   ```sh\n   false && echo done\n   ```\n",
], ids=["command", "output", "chain"])
def test_a_wrong_page_fails(markdown, hosts, tmp_path):
    page = tmp_path / "page.md"
    page.write_text(f"# Page\n{markdown}")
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
    ("   ```sh\n   cat <<END\n   END\n   ```", "here-document"),
    ("```sh\necho A=1 > /etc/default/apus\n```", "erases"),
    ("```sh\napus --listen-peer-urls http://127.0.0.1:32380,http://127.0.0.1:42380\n```", "may hold port 42380"),
    ("Set `NAME`.\n```sh\nport=1; echo $NAME $IP $port\n```", "what to set IP to"),
])
def test_the_link_checker(markdown, fault, tmp_path):
    (tmp_path / "README.md").write_text(f"# A `b`, c\n{markdown}\n")
    found = list(manual.faults(tmp_path))
    assert (len(found) == 1 and fault in found[0]) if fault else not found


def test_a_page_must_be_in_the_index(tmp_path):
    (tmp_path / "docs").mkdir()
    for name, text in (("README", "[A page](listed.md)"), ("listed", ""), ("forgotten", "")):
        (tmp_path / "docs" / f"{name}.md").write_text(f"# {name}\n{text}\n")
    assert list(manual.faults(tmp_path)) == [f"{tmp_path}/docs/forgotten.md: docs/README.md does not link to this page"]
