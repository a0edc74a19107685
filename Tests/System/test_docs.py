"""The commands of the README and of the deployment and operations pages, run as written on the example hosts."""

import example_hosts
import manual
import pytest
from guides import OPERATOR_PAGES, follow, follow_with_tls_and_users
from harness import ROOT

PAGES = [ROOT / "README.md", ROOT / "docs/getting-started.md", ROOT / "docs/develop/recipes.md", *OPERATOR_PAGES]


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
@pytest.mark.parametrize("page", [page for page in PAGES if page.stem != "second-site"], ids=lambda page: page.stem)
def test_commands_run_as_written(page, tmp_path):
    """The page on a second site runs only with TLS, because Tests/Procedures covers its commands without."""
    with example_hosts.Hosts(tmp_path) as hosts:
        follow(hosts, page)


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
@pytest.mark.parametrize("name", ["backup-restore", "membership", "disaster-recovery", "upgrades", "second-site"])
def test_runbooks_work_with_tls_and_users(name, tmp_path):
    with example_hosts.Hosts(tmp_path) as hosts:
        follow_with_tls_and_users(hosts, ROOT / "docs/operate" / f"{name}.md")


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
