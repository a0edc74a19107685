"""--auth-file, checked with etcdctl."""

import json
import urllib.error
import urllib.request

import pytest
from kit import Cluster, until

APP = 'app "é": $x'


def write(folder, users, roles=()):
    """Writes the file with root and these users. A user's `password` goes into a file of its own."""
    users = [{"name": "root", "password": "secret", "roles": ["root"]}, *map(dict, users)]
    for number, user in enumerate(users):
        if "password" in user:
            (folder / str(number)).write_text(user.pop("password") + "\n")
            user["password-file"] = str(folder / str(number))
    (folder / "auth.yaml").write_text(json.dumps({"users": users, "roles": roles}, ensure_ascii=False))
    return ["--auth-file", str(folder / "auth.yaml"), "--bcrypt-cost=4"]


def role(access, prefix):
    return {"name": APP, "permissions": [{"access": access, "prefix": prefix}]}


def login(member, name, password):
    """The response to a login over HTTP, because etcdctl does not send an empty password."""
    request = json.dumps({"name": name, "password": password}).encode()
    try:
        return urllib.request.urlopen(f"{member.client_url}/v3/auth/authenticate", request, 30).read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def test_the_cluster_follows_the_file(tmp_path):
    flags = write(tmp_path, [{"name": "alice", "password": "one", "roles": [APP]},
                             {"name": "bob", "password": "one", "roles": [APP]},
                             {"name": "carol", "password": "one"}, {"name": "dave"}], [role("readwrite", "/a/")])
    with Cluster(flags=flags) as cluster:
        member = cluster.members[0]

        def answer(user, *arguments):
            done = cluster.ctl("--user", user, *arguments, endpoints=[member.endpoint])
            return done.stdout + done.stderr

        def restart():
            member.stop()
            member.start().wait_ready()

        for each in cluster.members:
            log = each.log_text()
            assert "secret" not in log and "auth file" not in log.partition("ready to serve client requests")[2]
            assert "user name is empty" in cluster.ctl("get", "/a/k", endpoints=[each.endpoint]).stderr
        assert answer("alice:one", "put", "/a/k", "v") == "OK\n"
        assert "permission denied" in answer("alice:one", "put", "/b/k", "v")
        assert "authentication failed" in answer("dave:one", "get", "/a/k")
        assert "authentication failed" in login(member, "dave", "")

        # An unchanged file changes nothing, so that a restart does not invalidate tokens.
        assert "created" in answer("root:secret", "user", "add", "unlisted:one")
        status = answer("root:secret", "auth", "status")
        restart()
        assert "AuthRevision" in status and answer("root:secret", "auth", "status") == status

        write(tmp_path, [{"name": "alice", "password": "two", "roles": [APP]}, {"name": "bob", "password": "one"},
                         {"name": "carol"}, {"name": "dave", "password": "two", "roles": [APP]}], [role("write", "/b/")])
        restart()
        assert "authentication failed" in answer("alice:one", "put", "/b/k", "v")
        assert answer("alice:two", "put", "/b/k", "v") == answer("dave:two", "put", "/b/k", "v") == "OK\n"
        assert "permission denied" in answer("alice:two", "get", "/a/k")
        assert "permission denied" in answer("bob:one", "put", "/b/k", "v")
        assert "authentication failed" in answer("carol:one", "get", "/a/k")
        assert "authentication failed" in login(member, "carol", "")
        assert "unlisted" in answer("root:secret", "user", "list")


def test_a_mistake_stops_the_member_before_it_creates_data(tmp_path):
    with Cluster([]) as cluster:
        member = cluster.new_member("apus", "m1")
        member.initial_cluster = f"m1={member.peer_url}"
        member.flags = write(tmp_path, [{"name": "alice", "password": "x" * 73}])
        cluster.members.append(member)
        assert member.start().process.wait(60) == 1
        assert "the password of alice must have at most 72 bytes" in member.log_text()
        assert not member.data.exists()


@pytest.mark.extended
def test_etcd_members_get_the_same_users(tmp_path):
    with Cluster(["apus", "etcd35"]) as cluster:
        member, etcd = cluster.members
        member.stop()
        member.flags = write(tmp_path, [{"name": "alice", "password": "one", "roles": [APP]}, {"name": "dave"}], [role("write", "/a/")])
        member.start().wait_ready()
        until(lambda: "user name is empty" in cluster.ctl("get", "/a/k", endpoints=[etcd.endpoint]).stderr)
        cluster.ctl("--user", "alice:one", "put", "/a/k", "v", endpoints=[etcd.endpoint], check=True)
        assert "authentication failed" in login(etcd, "dave", "")


@pytest.mark.extended
def test_no_user_is_added_while_a_member_would_ignore_its_password(tmp_path):
    with Cluster(["apus", "etcd34"]) as cluster:
        member = cluster.members[0]
        member.wait_log('"cluster-version":"3.4"', 60)
        member.stop()
        member.flags = write(tmp_path, [])
        assert member.start().process.wait(60) == 1
        assert "needs etcd 3.5 or newer" in member.log_since_start()
