"""The web UI when members are gone, permissions are limited, or a write has to be undone."""

import base64
import json
import signal
import urllib.request

import pytest
from kit import Cluster, until
from kit.relay import slow_joiner
from kit.store_files import flip

from . import browser
from .browser import Browser

pytestmark = pytest.mark.skipif(browser.PROGRAM is None, reason="there is no chromium: install Debian's package")

TIMEOUT = 60


@pytest.fixture(scope="module")
def page():
    with Browser() as page:
        yield page
        # Refused requests are part of these tests; exceptions in scripts are not.
        assert [error for error in page.errors() if "Failed to load resource" not in error] == []


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def put(member, key, value):
    body = json.dumps({"key": encoded(key), "value": encoded(value)}).encode()
    urllib.request.urlopen(f"{member.client_url}/v3/kv/put", body, timeout=30).close()


def show(page, member, view, key=""):
    page.open("about:blank")
    page.open(f"{member.client_url}/ui/#/{view}/{base64.urlsafe_b64encode(key.encode()).decode().rstrip('=')}")


def rows(page):
    return page.run("[...document.querySelectorAll('tbody tr')].map(row => [...row.cells].map(cell => cell.textContent))")


def wait_roles(page, *expected):
    until(lambda: [row[1] for row in rows(page)] == list(expected), TIMEOUT, f"roles {expected}")


def test_without_a_quorum_the_missing_members_are_named(page):
    with Cluster() as cluster:
        survivor, killed, hung = cluster.members
        put(survivor, "key", "kept")
        show(page, survivor, "cluster")
        page.wait_text("All 3 members are healthy", TIMEOUT)
        killed.kill()
        hung.signal(signal.SIGSTOP)
        wait_roles(page, "no leader", "unreachable", "unreachable")
        assert [row[2] for row in rows(page)] == ["–"] * 3
        assert "m2, m3 do not answer" in page.text()

        hung.kill()
        show(page, survivor, "keys", "key")
        page.wait_text("kept", TIMEOUT)
        assert "may be out of date" in page.text()
        show(page, survivor, "checkup")
        page.wait_text("no majority is left", TIMEOUT)
        assert f"m2 ({killed.client_url}) does not answer" in page.text()


@pytest.mark.extended
def test_members_of_etcd_are_not_taken_for_lost(page):
    with Cluster(("apus", "etcd35", "etcd34")) as cluster:
        show(page, cluster.members[0], "cluster")
        page.wait_text("All 3 members are running", TIMEOUT)
        assert sorted(row[1] for row in rows(page)) == ["follower", "follower", "leader"]
        show(page, cluster.members[0], "checkup")
        page.wait_text("3 of 3 answer", TIMEOUT)
        assert "no majority" not in page.text()
        cluster.members[1].kill()
        page.click("button", "Check again")
        page.wait_text("one more failure will lose quorum", TIMEOUT)


@pytest.mark.extended
def test_a_member_with_a_damaged_value_is_not_called_healthy(page):
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        put(member, "key", "a-value-to-damage")
        member.stop()
        flip(member, "a-value-to-damage")
        member.start().wait_ready()
        assert cluster.ctl("--command-timeout=2s", "get", "key").returncode != 0
        show(page, member, "cluster")
        page.wait_text("m1 reports: STORE DAMAGED", TIMEOUT)


def test_a_joiner_is_shown_with_its_progress(page):
    with slow_joiner() as (cluster, joiner):
        joiner.start().wait_log("receiving database snapshot")
        show(page, cluster.members[0], "cluster")
        for text in ("is catching up", "joining", "sending a snapshot, ", "receiving a snapshot, "):
            page.wait_text(text, TIMEOUT)
        show(page, cluster.members[0], "checkup")
        page.wait_text("it is receiving a snapshot", TIMEOUT)


def test_names_are_escaped_and_old_figures_do_not_outlive_the_member(page):
    cluster = Cluster(("apus",))
    member = cluster.members[0]
    member.name = "m\u202e\x1b1"
    cluster.initial_cluster = f"{member.name}={member.peer_url}"
    with cluster:
        cluster.ctl("role", "add", "r\u202ex", check=True)
        show(page, member, "access")
        page.wait_text(r"r\u{202e}x", TIMEOUT)
        show(page, member, "cluster")
        page.wait_text(r"m\u{202e}\x1b1 is the leader", TIMEOUT)
        assert "\u202e" not in page.text()
        assert rows(page)[0][5].startswith("Apus ")
        member.kill()
        wait_roles(page, "unreachable")


def test_a_user_sees_the_keys_that_their_roles_allow(page):
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        member = cluster.members[0]
        for key in ("/app/a/1", "/app/a/2", "/app/b/1", "/other/secret", "/other/shared", "/drop/1"):
            put(member, key, "v")
        for command in ("user add root:pw", "user grant-role root root", "user add ann:pw", "role add app",
                        "role grant-permission app --prefix read /app/a/", "role grant-permission app read /app/a/1",
                        "role grant-permission app readwrite /other/shared", "role grant-permission app --prefix write /drop/",
                        "user grant-role ann app", "auth enable"):
            cluster.ctl(*command.split(), check=True)
        show(page, member, "keys")
        page.click("[name=user]")
        page.type("ann")
        page.press("Tab")
        page.type("pw")
        page.press("Enter")
        for folder, child in (("/other/", "shared"), ("/app/", "a/")):
            page.click("[role=treeitem] .name", folder)
            page.wait_text(child, TIMEOUT)
        assert page.run("document.querySelector('.tree').innerText").split() == ["/app/", "a/", "/other/", "shared"]
        for view, text in (("usage", "3 keys that you may read"), ("changes", "Live."), ("access", "/other/shared")):
            page.run(f"location.hash = '#/{view}'")
            page.wait_text(text, TIMEOUT)


def wait_tree(page, *names):
    page.wait(f"[...document.querySelectorAll('.tree .name')].map(each => each.textContent).join() === {json.dumps(','.join(names))}", TIMEOUT)


def test_the_tree_shows_the_users_own_writes_without_polling(page):
    with Cluster(("apus",)) as cluster:
        show(page, cluster.members[0], "keys")
        page.wait_text("There are no keys yet.", TIMEOUT)
        page.run("void Object.defineProperty(document, 'hidden', {value: true})")  # A hidden page does not poll.
        # In the second round, the address already names the key.
        for _ in range(2):
            page.click("button", "New key…")
            page.click("dialog [name=key]")
            page.type("/new/key")
            page.click("dialog button", "Write")
            wait_tree(page, "/new/", "key")
            page.click("button", "Delete…")
            page.click("dialog button", "Delete")
            page.wait_text("There are no keys yet.", TIMEOUT)
        page.click("button", "Show history")
        page.click(".revisions button", "Restore…")
        page.click("dialog button", "Restore")
        wait_tree(page, "/new/", "key")


def test_the_tree_follows_other_clients_and_keeps_its_place(page):
    with Cluster(("apus",)) as cluster:
        member, names = cluster.members[0], [f"{number:02}" for number in range(55)]
        for name in names:
            put(member, f"/a/{name}", "v")
        show(page, member, "keys")
        page.click(".name", "Show more")
        page.click(".name", "52")
        cluster.ctl("del", "/a/00", check=True)
        for key in ("/a/53+", "/b/1"):
            put(member, key, "v")
        wait_tree(page, "/a/", *names[1:54], "53+", "54", "/b/")
        assert page.run("[document.activeElement.textContent, document.activeElement.ariaSelected]") == ["52", "true"]
        cluster.ctl("del", "--prefix", "/a/", check=True)
        wait_tree(page, "/b/")
        assert page.run("document.activeElement.textContent") == "/b/"


def test_usage_shows_space_quotas_and_the_load_of_all_members(page):
    with Cluster() as cluster:
        put(cluster.members[0], "__apus/quota//b/", '{"keys": 5}')
        put(cluster.members[0], "/a/<b>only", "x" * 80)
        for member in cluster.members:
            put(member, "/b/key", "x" * 10_223)
        show(page, cluster.members[0], "usage")
        page.wait_text("address:127.0.0.1", TIMEOUT)
        space, quota, load = (row for row in rows(page) if row[0] == "/b/")
        assert space == ["/b/", "1", "10.0 KiB", "20.0 KiB"]
        assert quota[2] == "1 of 5"
        assert load[1:4] == ["0", "3", "30.0 KiB"]
        page.click("a", "/a/")
        until(lambda: rows(page)[:1] == [["/a/<b>only", "1", "100 B", "0 B"]], TIMEOUT)


def test_a_write_and_a_deletion_are_undone_from_the_history(page):
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]

        def stored():
            entry = json.loads(cluster.ctl("get", "key", "-w", "json", check=True).stdout)["kvs"][0]
            return base64.b64decode(entry["value"]).decode(), entry.get("lease", 0)

        def choose_the_previous_revision():
            show(page, member, "keys", "key")
            page.click("button", "Show history")
            page.click(".revisions button", "Restore…")

        put(member, "filler", "")
        cluster.ctl("compact", "2", check=True)
        lease = cluster.ctl("lease", "grant", "3600", check=True).stdout.split()[1]
        cluster.ctl("put", "key", "good", "--lease", lease, check=True)
        put(member, "key", "bad")
        choose_the_previous_revision()
        page.click("dialog button", "Restore")
        page.wait_text("Restored.", TIMEOUT)
        assert stored() == ("good", int(lease, 16))

        choose_the_previous_revision()
        put(member, "key", "newer")
        page.click("dialog button", "Restore")
        page.wait_text("another client has changed this key", TIMEOUT)
        assert stored() == ("newer", 0)

        cluster.ctl("put", "key", "leased", "--lease", lease, check=True)
        cluster.ctl("lease", "revoke", lease, check=True)
        show(page, member, "keys")
        page.click("[type=search]")
        page.type("key")
        page.click("a", "Look for a deleted key")
        page.click("button", "Show history")
        page.click(".revisions button", "Restore…")
        page.wait_text("has expired, so the restored key has no lease", TIMEOUT)
        page.click("dialog button", "Restore")
        page.wait_text("Restored.", TIMEOUT)
        assert stored() == ("leased", 0)


@pytest.mark.extended
def test_a_serving_learner_lists_the_members(page):
    with Cluster(["apus"], flags=["--serving-learner"]) as cluster:
        learner = cluster.add("apus", "replica", learner=True)
        learner.wait_ready()
        show(page, learner, "cluster")
        page.wait_text("All 2 members are healthy", TIMEOUT)


def test_a_permanent_learner_shows_its_lag_in_seconds(page):
    with Cluster(["apus"], flags=["--permanent-learner"]) as cluster:
        voter, learner = cluster.members[0], cluster.add("apus", "standby", learner=True)
        learner.wait_ready()
        show(page, voter, "cluster")
        until(lambda: [row[2].endswith(" spermanent learner") for row in rows(page)] == [False, True], TIMEOUT)


def test_an_open_page_follows_its_key_and_its_member(page):
    with Cluster() as cluster:
        own, *others = cluster.members
        put(own, "key", "first value")
        show(page, own, "keys", "key")
        page.wait_text("first value", TIMEOUT)
        put(own, "key", "second value")
        page.wait_text("second value", TIMEOUT)
        page.click("button", "Show history")
        page.wait_text("first value", TIMEOUT)
        put(own, "key", "third value")
        page.wait_text("This key has changed", TIMEOUT)
        page.click("button", "Show the current value")
        page.wait_text("third value", TIMEOUT)

        page.click("nav a", "Changes")
        page.wait_text("Live.", TIMEOUT)
        own.signal(signal.SIGSTOP)
        page.wait_text("Try another member", TIMEOUT)
        assert "Live." not in page.text()
        own.signal(signal.SIGCONT)
        page.wait_text("Live.", TIMEOUT)

        page.click("nav a", "Cluster")
        page.wait_text("All 3 members are healthy", TIMEOUT)
        own.kill()
        wait_roles(page, "unreachable", "unknown", "unknown")
        page.wait_text("Try another member: m2 m3", TIMEOUT)
        page.click("#silent a", "m2")
        page.wait_text("m1 does not answer", TIMEOUT)
        assert page.run("location.origin") == others[0].client_url


def test_the_timeline_shows_a_failover(page):
    with Cluster() as cluster:
        old, viewer = cluster.leader(), cluster.followers()[0]
        show(page, viewer, "cluster")
        page.wait("document.querySelectorAll('.lanes rect.leader, .lanes rect.follower').length >= 3", TIMEOUT)
        old.kill()
        page.wait_text(f"after {old.name} closed its connections. Commits paused for", TIMEOUT)
        old.start()
        page.wait_text("All 3 members are healthy", TIMEOUT)
        lane = f"document.querySelector('.lanes svg[aria-label=\"{old.name}: follower\"]')"
        page.wait(f"/leader .*absent .*follower .*pause/.test([...{lane}?.querySelectorAll('rect') ?? []].map(bar => bar.classList[0]).join(' '))", TIMEOUT)
