"""Certificates of the forms that users of etcd have: whom etcd serves, Apus serves."""

import json
import os
import pathlib
import subprocess

import pytest
from kit import Cluster
from kit.certificates import CURVE, Authority, peer_flags

NO_IDS = ("subjectKeyIdentifier=none", "authorityKeyIdentifier=none")
KUBERNETES = ("basicConstraints=CA:FALSE", "keyUsage=keyEncipherment,dataEncipherment",
              "extendedKeyUsage=serverAuth,clientAuth")

# What is particular about a client's certificate, and whether it gets in.
FORMS = {
    "by-the-recipe-of-kubernetes": ({"extensions": KUBERNETES}, True),
    "for-any-use": ({"extensions": ("extendedKeyUsage=anyExtendedKeyUsage",)}, True),
    "for-no-use-in-particular": ({"extensions": ()}, True),
    "for-servers-alone": ({"extensions": ("extendedKeyUsage=serverAuth",)}, False),
    "for-signing-code": ({"extensions": ("extendedKeyUsage=codeSigning",)}, False),
    "named-like-its-authority": ({"common_name": "etcd-ca", "extensions": NO_IDS}, True),
    "signed-with-sha1": ({"digest": "sha1"}, True),
    "signed-with-md5": ({"digest": "md5"}, False),
    "with-a-short-key": ({"key": ("rsa:1024",)}, True),
    "with-a-key-for-agreement-alone": ({"extensions": ("keyUsage=keyAgreement",)}, True),
    "with-an-unknown-critical-part": ({"extensions": ("1.2.3.4=critical,ASN1:NULL",)}, False),
    "expired": ({"days": 0}, False),
}


@pytest.fixture(scope="module")
def authorities(tmp_path_factory):
    """The one of the members, its successor of the same name, and a stranger of that name."""
    folder = tmp_path_factory.mktemp("forms")
    made = {name: Authority(folder / name, name, "etcd-ca", ("rsa:2048",)) for name in ("old", "new", "stranger")}
    made["old"].sign("server")
    both = folder / "both.pem"
    both.write_text("".join(pathlib.Path(made[name].root).read_text() for name in ("old", "new")))
    return made | {"both": str(both)}


@pytest.fixture(scope="module", params=["etcd35", "apus"])
def member(request, authorities):
    flags = [*authorities["old"].server_flags("server"), "--trusted-ca-file", authorities["both"], "--client-cert-auth"]
    with Cluster((request.param,), client_scheme="https", flags=flags,
                 ctl_flags=authorities["old"].ctl_flags("server")) as cluster:
        yield cluster.members[0]


def is_served(member, authorities, pair, version="1.3"):
    """By a client that shows any certificate, however weak."""
    certificate, key = pair
    lenient = authorities["old"].path("lenient.cnf")
    lenient.write_text("openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\nCipherString=DEFAULT@SECLEVEL=0\n")
    done = subprocess.run(
        ["curl", "-sS", "--max-time", "5", "--cacert", authorities["old"].root, "--cert", certificate, "--key", key,
         "--tls-max", version, f"https://{member.endpoint}/health"],
        capture_output=True, text=True, check=False, env={"PATH": os.environ["PATH"], "OPENSSL_CONF": str(lenient)})
    return done.returncode == 0 and json.loads(done.stdout)["health"] == "true"


@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize("form", FORMS)
def test_certificates_of_clients(member, authorities, form, version):
    options, gets_in = FORMS[form]
    pair = authorities["old"].sign(form, names="DNS:client", **options)
    assert is_served(member, authorities, pair, version) == gets_in
    if member.kind == "apus" and form in ("signed-with-sha1", "with-a-short-key"):
        assert "client certificate is weak; replace it" in member.log_text()


@pytest.mark.parametrize("authority,gets_in", [("old", True), ("new", True), ("stranger", False)])
def test_authorities_of_one_name(member, authorities, authority, gets_in):
    pair = authorities[authority].sign("client", extensions=NO_IDS)
    assert is_served(member, authorities, pair) == gets_in


@pytest.mark.parametrize("key", [("rsa:2048",), CURVE], ids=["rsa", "ecdsa"])
def test_peers_by_the_recipe_of_kubernetes(authorities, key):
    """etcd 3.5.1 speaks only TLS 1.2, in which OpenSSL looks at the usage of an ECDSA key."""
    authority = authorities["old"]
    authority.sign("server", extensions=KUBERNETES, key=key)
    with Cluster(("apus", "etcd35", "apus"), peer_scheme="https", flags=peer_flags(authority)) as cluster:
        cluster.ctl("put", "k", "1", check=True)
        for each in cluster.members:
            assert cluster.ctl("get", "k", "--print-value-only", endpoints=[each.endpoint], check=True).stdout == "1\n"
