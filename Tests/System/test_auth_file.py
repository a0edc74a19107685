"""--auth-file, checked with etcdctl."""

import json

import pytest
from harness import Cluster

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
        assert "unlisted" in answer("root:secret", "user", "list")


def test_a_password_that_bcrypt_would_truncate_is_refused(tmp_path):
    flags = write(tmp_path, [{"name": "alice", "password": "x" * 73}])
    with pytest.raises(AssertionError, match="the password of alice must have at most 72 bytes"), Cluster(["apus"], flags):
        pass


def test_no_user_is_added_while_a_member_would_ignore_its_password(tmp_path):
    with Cluster(["apus", "etcd34"]) as cluster:
        member = cluster.members[0]
        member.wait_log('"cluster-version":"3.4"')
        member.stop()
        member.flags = write(tmp_path, [])
        assert member.start().process.wait(60) == 1
        assert "needs etcd 3.5 or newer" in member.log_since_start()
