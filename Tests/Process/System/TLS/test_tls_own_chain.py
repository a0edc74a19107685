"""The certificates that a member sends in a handshake."""

import pathlib
import subprocess

import pytest
from kit import Cluster
from kit.certificates import Authority


def sent_certificates(authority, trusted, root):
    """Returns how many a member sends. The client knows only the root, and must accept them."""
    authority.sign("server")
    bundle = authority.path("bundle.pem")
    bundle.write_text("".join(pathlib.Path(file).read_text() for file in trusted))
    flags = [*authority.server_flags("server"), "--trusted-ca-file", str(bundle), "--client-cert-auth"]
    certificate, key = authority.pair("server")
    with Cluster(("apus",), client_scheme="https", flags=flags, ctl_flags=["--cacert", root, "--cert", certificate, "--key", key]) as cluster:
        shown = subprocess.run(["openssl", "s_client", "-showcerts", "-verify_return_error", "-CAfile", root, "-cert", certificate,
                                "-key", key, "-connect", cluster.members[0].endpoint], input="", capture_output=True, text=True, check=True)
    return shown.stdout.count("BEGIN CERTIFICATE")


def test_the_root_is_not_sent(tmp_path):
    authority = Authority(tmp_path)
    assert sent_certificates(authority, [authority.root], authority.root) == 1


@pytest.mark.parametrize("name", ["intermediate", "root"], ids=["intermediate", "new-key-of-the-root"])
def test_an_intermediate_among_the_trusted_authorities_is_sent(tmp_path, name):
    root = Authority(tmp_path, "root")
    intermediate = Authority(tmp_path, "intermediate")
    root.sign("intermediate", common_name=name, extensions=("basicConstraints=critical,CA:TRUE", "keyUsage=keyCertSign"))
    assert sent_certificates(intermediate, [intermediate.root, root.root], root.root) >= 2
