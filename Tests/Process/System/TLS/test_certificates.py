"""apusutl cert, `tls: auto`, and the reports about certificates that expire. openssl and etcd judge the results."""

import json
import re
import shlex
import ssl
import stat
import subprocess
import time
import urllib.request

import pytest
from kit import APUSUTL, ETCDCTL, Cluster, free_ports, until
from kit.certificates import Authority
from kit.local_cluster import Local

DAY = 86400


@pytest.fixture(autouse=True)
def working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def cert(*arguments, fails=False):
    """The standard output of `apusutl cert`, or the standard error if it is expected to fail."""
    done = subprocess.run([APUSUTL, "cert", *arguments], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode in ((1, 128) if fails else (0,)), done.stdout + done.stderr
    return done.stderr if fails else done.stdout


def flags(folder, *more):
    return shlex.split(cert("settings", str(folder), "--format=flags", *more))


def shown(*paths):
    return json.loads(cert("show", "-w", "json", *map(str, paths)))


def days_left(path):
    return round((shown(path)[0]["notAfter"] - time.time()) / DAY)


def verifies(authority, certificate, *checks):
    command = ["openssl", "verify", "-x509_strict", "-CAfile", authority, *checks, certificate]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def secured(kinds, folder):
    """A cluster with the certificates in `folder`."""
    cluster = Cluster(kinds, client_scheme="https", peer_scheme="https", ctl_flags=flags(folder / "clients/root"))
    for member in cluster.members:
        member.flags = flags(folder / "members" / member.name)
    return cluster


def test_certificates_are_valid_only_for_their_purpose(tmp_path):
    cert("init", "n1=10.0.1.10,N1.Example.org.,[2001:DB8::1],*.pods.test", "n2.example.org", "--client=root,Zoë B")
    server, peer, client = "pki/members/n1/server.pem", "pki/members/n1/peer.pem", "pki/clients/Zoë B/client.pem"
    for check in (["-verify_ip", "10.0.1.10"], ["-verify_ip", "2001:db8::1"], ["-verify_ip", "127.0.0.1"],
                  ["-verify_hostname", "n1.example.org"], ["-verify_hostname", "a.pods.test"]):
        assert verifies("pki/ca/client-ca.pem", server, "-purpose", "sslserver", *check), check
    assert not verifies("pki/ca/client-ca.pem", server, "-verify_hostname", "n2.example.org")
    assert verifies("pki/ca/peer-ca.pem", peer, "-purpose", "sslclient")
    assert verifies("pki/ca/client-ca.pem", client, "-purpose", "sslclient")
    assert not verifies("pki/ca/client-ca.pem", client, "-purpose", "sslserver")
    assert not verifies("pki/ca/peer-ca.pem", client)
    assert shown(client)[0]["subject"] == "CN=Zoë B"
    assert {stat.S_IMODE(key.stat().st_mode) for key in tmp_path.rglob("*.key")} == {0o600}
    assert {key.parent.name for key in tmp_path.rglob("*-ca.key")} == {"ca"}


def test_etcd_and_apus_form_a_cluster_and_survive_a_renewal(tmp_path):
    cert("init", "m1=127.0.0.1", "m2=127.0.0.1", "--days=100", "--ca-days=200")
    with secured(("apus", "etcd35"), tmp_path / "pki") as cluster:
        cluster.ctl("put", "key", "value", check=True)
        keys = {path: path.read_bytes() for path in tmp_path.rglob("*.key")}
        cert("renew")
        assert days_left("pki/members/m1/peer.pem") == 200
        cert("renew", "--ca")
        assert (days_left("pki/members/m1/peer.pem"), days_left("pki/members/m1/peer-ca.pem")) == (365, 3650)
        assert keys == {path: path.read_bytes() for path in keys}
        # etcd still trusts only the old CA certificates, because it reads them once.
        cluster.members[0].kill()
        cluster.members[0].start().wait_ready()
        for endpoint in cluster.endpoints:
            assert cluster.ctl("get", "key", "--consistency=s", endpoints=[endpoint], check=True).stdout == "key\nvalue\n"


@pytest.mark.parametrize("arguments, message", [
    (["init"], "a CA is never overwritten"),
    (["member", "n1=10.0.0.2"], "already exists"),
    (["member", "n2=http://10.0.0.2:2380"], "without a scheme or a port"),
    (["member", "n2=10.0.0.256"], "neither an IP address nor a DNS name"),
    (["member", "n2=0.0.0.0"], "cannot be dialed"),
    (["member", "n2=a", "n2=b"], "listed twice"),
    (["client", "../ca"], "cannot be a name"),
    (["client", "a\nb"], "cannot be a name"),
    (["client", "a", "--days=0"], "--days must be from 1 to 36500"),
    (["client", "a", "--dir=elsewhere"], "holds no CA"),
    (["renew", "n1", "nobody"], 'no member or client is named "nobody"'),
    (["show", "pki/ca/peer-ca.key"], "holds no certificate"),
    (["settings", "pki"], "name the folder of one member or client"),
])
def test_a_refused_command_changes_nothing(tmp_path, arguments, message):
    cert("init", "n1=10.0.0.1")
    before = contents(tmp_path)
    assert message in cert(*arguments, fails=True)
    assert contents(tmp_path) == before


def test_a_foreign_certificate_is_not_renewed(tmp_path):
    for folder in ("pki", "other"):
        cert("init", "n1=10.0.0.1", "--dir", folder)
    (tmp_path / "other/members/n1").rename("pki/members/n2")
    before = contents(tmp_path)
    assert "was not signed by" in cert("renew", fails=True)
    assert contents(tmp_path) == before
    cert("member", "n2=10.0.0.2", "--force")
    cert("renew")


def test_expired_certificates_and_authorities_can_be_renewed():
    cert("init")
    subprocess.run("""
        ca=pki/ca/client-ca client=pki/clients/root/client
        openssl req -new -key $client.key -subj /CN=root | openssl x509 -req -days 0 -CA $ca.pem -CAkey $ca.key -out $client.pem
        openssl x509 -in $ca.pem -key $ca.key -days 0 -out expired.pem && mv expired.pem $ca.pem && sleep 1
        """, shell=True, check=True)
    client = "pki/clients/root/client.pem"
    assert [row["status"] for row in shown(client, "pki/ca/client-ca.pem")] == ["has expired"] * 2
    assert "renew it with: apusutl cert renew --ca" in cert("renew", fails=True)
    cert("renew", "--ca")
    assert verifies("pki/clients/root/client-ca.pem", client)


def test_settings_keep_an_awkward_path_as_text(tmp_path):
    folder = tmp_path / 'a "$(b)` \\c'
    cert("init", "n1=10.0.0.1", "n2=n2.example.org", "--dir", str(folder))
    script = cert("settings", str(folder / "members/n2"), "--urls") + 'printf "%s\\n" "$ETCD_KEY_FILE" "$ETCD_INITIAL_CLUSTER"'
    assert subprocess.check_output(["sh", "-c", script], text=True).splitlines() == [
        f"{folder}/members/n2/server.key", "n1=https://10.0.0.1:2380,n2=https://n2.example.org:2380"]


def test_show_reads_the_usual_forms_of_a_file(tmp_path):
    authority = Authority(tmp_path)
    path, _ = authority.sign("leaf", days=3)
    pem = authority.path("leaf.pem").read_text()
    expected = shown(path)[0] | {"file": "form"}
    assert (expected["status"], expected["issuer"]) == ("expires soon", "CN=ca")
    form = tmp_path / "form"
    for data in (pem.replace("\n", "\r\n").encode("utf-8-sig"), ssl.PEM_cert_to_DER_cert(pem), f"A comment\n{pem}".encode()):
        form.write_bytes(data)
        assert shown("form") == [expected]
    for data, message in ((pem.encode("utf-16"), "UTF-16"), ((pem + pem[:200]).encode(), "certificate 2 in form is damaged")):
        form.write_bytes(data)
        assert message in cert("show", "form", fails=True)


def test_expiry_is_a_metric_and_a_warning(tmp_path):
    cert("init", "m1=127.0.0.1", "--days=3", "--ca-days=20")
    folder = tmp_path / "pki/members/m1"
    cluster = secured(("apus",), tmp_path / "pki")
    member, metrics = cluster.members[0], f"http://127.0.0.1:{free_ports(1)[0]}"
    member.flags.append(f"--listen-metrics-urls={metrics}")

    def series():
        with urllib.request.urlopen(f"{metrics}/metrics", timeout=30) as page:
            found = re.findall(r'^apus_certificate_expiry_timestamp_seconds\{kind="(\w+)",path="[^"]*/(.*?)".*use="(\w+)"} (\S+)',
                               page.read().decode(), re.MULTILINE)
        return sorted((use, kind, name, float(value)) for kind, name, use, value in found)

    def expected():
        files = [("client", "ca", "client-ca.pem"), ("client", "certificate", "server.pem"),
                 ("peer", "ca", "peer-ca.pem"), ("peer", "certificate", "peer.pem")]
        return [(use, kind, name, shown(folder / name)[0]["notAfter"]) for use, kind, name in files]

    def warnings():
        records = [json.loads(line) for line in member.log_text().splitlines() if "expires soon" in line]
        return sorted((record["msg"], record["path"].rpartition("/")[2]) for record in records)

    with cluster:
        assert series() == expected()
        first = [("CA certificate expires soon", "client-ca.pem"), ("CA certificate expires soon", "peer-ca.pem"),
                 ("certificate expires soon", "peer.pem"), ("certificate expires soon", "server.pem")]
        assert warnings() == first
        cert("renew", "--ca")
        assert series() == expected()
        (folder / "peer.pem").write_text("damaged")
        member.wait_log("cannot load certificates", timeout=60)
        assert warnings() == first


def test_the_launcher_creates_and_renews_certificates():
    local = Local(members=1, extra="tls: auto")
    pki = local.folder / "data/pki"
    try:
        cert("init", "m1=127.0.0.1", "--days=3", "--dir", str(pki))
        local.start()
        assert days_left(pki / "members/m1/server.pem") == 365
        environment = dict(re.findall(r"export (\w+)=(\S+)", local.text()))

        def get(port, environment):
            return subprocess.run([ETCDCTL["3.5"], f"--endpoints=https://127.0.0.1:{port}", "get", "key"], cwd=local.folder,
                                  env=environment, capture_output=True, check=False).returncode == 0

        client, peer = free_ports(2)
        added = local.run("add", "m2", f"--client-url=http://127.0.0.1:{client}", f"--peer-url=http://127.0.0.1:{peer}")
        assert added.returncode == 0, added.stderr
        until(lambda: get(client, environment), 60)
        anonymous = ["curl", "-s", "--cacert", environment["ETCDCTL_CACERT"], f"https://127.0.0.1:{client}/version"]
        assert subprocess.run(anonymous, capture_output=True, check=False).stdout == b""
    finally:
        local.close()


@pytest.mark.parametrize("extra, message", [
    ("tls: yes", "`tls` must be auto or manual"),
    ("tls: auto\ndefaults: {peer-auto-tls: true}", "`peer-auto-tls` cannot be set together with `tls: auto`"),
])
def test_the_launcher_refuses_unclear_settings(extra, message):
    local = Local(extra=extra)
    try:
        assert local.refused().count(message) == 1
    finally:
        local.close()
