"""The lines of the server log about changes of access."""

import json

from kit import Cluster
from kit.users import ROOT, enable


def test_changes_of_access_are_logged_as_by_etcd(tmp_path):
    with Cluster(["apus", "etcd35"], flags=["--bcrypt-cost=4"]) as cluster:
        apus, etcd = cluster.members
        enable(cluster, endpoints=[apus.endpoint])
        for words in ("user passwd app --interactive=false", "role revoke-permission app app/ --prefix", "user revoke-role app app",
                      "role delete app", "user delete app", f"snapshot save {tmp_path}/db", "auth disable"):
            cluster.ctl(*ROOT, *words.split(), stdin="rootpw\n", endpoints=[apus.endpoint], check=True)
        for member in cluster.members:
            member.wait_log("disabled authentication")
        ours, theirs = ({line["msg"]: line for line in map(json.loads, filter(lambda text: text.startswith("{"), member.log_text().splitlines()))}
                        for member in (apus, etcd))
        expected = [line for line in theirs.values() if line.get("caller", "").startswith("auth/store.go") and line["level"] == "info"]
        assert len(expected) == 11
        for line in expected:
            # Apus does not list the roles that a user had before the change.
            omitted = {"ts", "caller", "old-user-roles", "user-roles" * (line["msg"] == "deleted a user")}
            assert all(ours[line["msg"]][name] == line[name] for name in line.keys() - omitted), (line, ours[line["msg"]])
        for message in ("sending database snapshot to client", "successfully sent database snapshot to client"):
            assert ours[message]["user"] == "root" and ours[message]["remote-addr"].startswith("127.0.0.1:")
        assert "rootpw" not in apus.log_text()


def test_the_receiving_member_names_the_caller():
    with Cluster(["apus"], flags=["--bcrypt-cost=4"]) as cluster:
        (member,) = cluster.members
        enable(cluster)
        member.wait_log('"method":"UserGrantRole","arguments":["app","app"],"user":"root","remote-addr":"127.0.0.1:')
        for name in ("app", "stranger"):
            cluster.ctl("--user", f"{name}:wrong", "get", "k")
            member.wait_log(f'"invalid authentication was requested","user":"{name}","remote-addr":"127.0.0.1:')
