"""What the tests share that import EtcdClient into a package of their own, as its guide describes."""

import re
import subprocess

from kit import ROOT

PAGES = ROOT / "Sources" / "EtcdClient" / "EtcdClient.docc"
OPTIONAL_PACKAGES = {"swift-configuration", "swift-service-lifecycle", "swift-distributed-tracing", "hummingbird"}


def blocks(text, language):
    """The code blocks of a page in this language."""
    return [code for found, code in re.findall(r"^```(\w*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL) if found == language]


def released(dependency, folder):
    """Tags the last commit in a clone, as a release does. Returns the guide's `dependency` with that clone's URL."""
    # A build folder keeps the tags of each URL, so the URL must change with the commit.
    repository = folder / subprocess.check_output(["git", "-C", ROOT, "rev-parse", "HEAD"], text=True).strip() / "apus.git"
    version = re.search(r'"URL", from: "(.+?)"', dependency)[1]
    subprocess.run(["git", "clone", "-q", "--bare", "--no-tags", ROOT, repository], check=True)
    subprocess.run(["git", "-C", repository, "tag", f"v{version}", "HEAD"], check=True)
    return dependency.replace("URL", repository.as_uri(), 1)


def unshared(folder):
    """These flags keep a test's clone and its tag out of SwiftPM's records in the home directory."""
    return ["--security-path", folder / "security", "--disable-dependency-cache"]
