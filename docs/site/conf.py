"""Sphinx's settings for the manual. The README is the front page, and the table of docs/README.md becomes the navigation."""

import posixpath
import re

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.util.docutils import SphinxRole

project = html_title = "Apus"
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = ["*.md", "docs/**.md", "Sources/EtcdClient/EtcdClient.docc/*.md"]
exclude_patterns = [".*", "Tests"]
myst_heading_anchors = 4
# It would turn the two hyphens of a flag into a dash.
smartquotes = False
html_theme = "furo"
html_show_copyright = html_copy_source = html_use_index = False


class ReferenceName(SphinxRole):
    """The name of a flag or metric in its table. The search splits text into words, but finds an index entry as a whole."""

    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        names = [self.text]
        if self.text.startswith("--"):
            names.append("ETCD_" + self.text[2:].upper().replace("-", "_"))
        elif self.name == "histogram-name":
            names += [self.text + suffix for suffix in ("_bucket", "_count", "_sum")]
        entries = addnodes.index(entries=[("single", name, self.text, "main", None) for name in names])
        return [entries, nodes.literal(text=self.text, ids=[self.text])], []


def navigation(index: str) -> str:
    sections = "\n```{toctree}\n:hidden:\n\ndocs/README.md\n```\n"
    for caption, links in re.findall(r"^\| (.+?) \| (\[.+) \|$", index, re.MULTILINE):
        pages = "\n".join(posixpath.normpath(f"docs/{link}") for link in re.findall(r"\]\((\S+?\.md)\)", links))
        sections += f"\n```{{toctree}}\n:hidden:\n:caption: {caption}\n\n{pages}\n```\n"
    return sections


def adapt(app: Sphinx, page: str, source: list[str]) -> None:
    if page == root_doc:
        source[0] += navigation((app.srcdir / "docs/README.md").read_text())
    elif page in ("docs/flags", "docs/metrics"):
        source[0] = re.sub(r"^\| (?=`\w+` \| histogram )", "| {histogram-name}", source[0], flags=re.MULTILINE)
        source[0] = re.sub(r"^\| (?=`[\w-]+` \|)", "| {reference-name}", source[0], flags=re.MULTILINE)
    elif ".docc/" in page:
        # The Swift client's pages link to each other in DocC's syntax.
        source[0] = "---\norphan: true\n---\n" + re.sub(r"<doc:(\w+)[^>]*>", r"[](\1.md)", source[0])


def setup(app: Sphinx) -> None:
    app.connect("source-read", adapt)
    for role in ("reference-name", "histogram-name"):
        app.add_role(role, ReferenceName())
