"""The Markdown pages of the repository: their headings, links and shell blocks.

Run as a program, it checks links, anchors, the paths that pages and sources name, and the syntax of shell blocks.
docs/testing.md describes the `<!-- test: ... -->` directives.
"""

import dataclasses
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[4]
FENCE = re.compile(r"(?:^ *<!-- test: (?P<directives>[^\n]*) -->\n)?^ *```(?P<language>\w*)\n(?P<text>.*?)^ *```$", re.MULTILINE | re.DOTALL)
HEADING = re.compile(r"^#+ (.*)$", re.MULTILINE)
LINK = re.compile(r"\]\(([^)\s]+)\)")
# A path from the root of the repository, in backticks.
QUOTED_PATH = re.compile(r"`((?:Sources|Tests|scripts|packaging|docs)/[\w./+-]+)[` ]")
PAGE_IN_SOURCE = re.compile(r"(?<![\w/])docs/[\w/-]+\.md(?:#[\w-]+)?")
URL_PORT = re.compile(r"https?://[^/\s,]+:(\d+)")
# By default, Linux gives these ports to outgoing connections (ip_local_port_range in ip(7)), so a server may find them taken.
EPHEMERAL_PORTS = range(32768, 61000)


@dataclasses.dataclass
class Block:
    """A shell block, and how the test runs it. It keeps a list's indentation, as when it is copied from plain Markdown."""
    place: str
    section: str
    text: str
    # The steps run one after another. The hosts of a step run concurrently.
    steps: list[list[str]] = dataclasses.field(default_factory=lambda: [["n1"]])
    background_until: str | None = None
    may_fail: bool = False
    before: str | None = None
    skipped: bool = False
    output: list[str] = dataclasses.field(default_factory=list)

    def obey(self, directive):
        if hosts := re.fullmatch(r"on (.+)", directive):
            self.steps = [step.split() for step in hosts[1].split(", then ")]
        elif awaited := re.fullmatch(r'background until "(.+)"', directive):
            self.background_until = awaited[1]
        elif command := re.fullmatch(r"before, (.+)", directive):
            self.before = command[1]
        elif directive == "may fail":
            self.may_fail = True
        elif directive.startswith("skip, because "):
            self.skipped = True
        else:
            raise ValueError(f"{self.place}: unknown directive: {directive}")


def prose(text):
    """The text with its code blocks blanked out, so that every position stays the same."""
    return FENCE.sub(lambda fence: re.sub(r"[^\n]", " ", fence[0]), text)


def anchor(heading):
    """The anchor that GitHub gives to a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def place(file, text, position):
    line = text.count("\n", 0, position) + 1
    return f"{file}:{line}"


def blocks(page):
    text = page.read_text()
    outside = prose(text)
    found = []
    for fence in FENCE.finditer(text):
        if fence["directives"] == "output":
            found[-1].output = [line.strip() for line in fence["text"].splitlines()]
        elif fence["language"] == "sh":
            section = anchor(HEADING.findall(outside, 0, fence.start())[-1])
            found.append(Block(place(page, text, fence.start()), section, fence["text"]))
            if fence["directives"]:
                found[-1].obey(fence["directives"])
    return found


SYSTEMD, TLS = ROOT / "docs/deploy/systemd.md", ROOT / "docs/deploy/tls.md"


def runnable(page, *sections):
    return [block for block in blocks(page) if not block.skipped and (not sections or block.section in sections)]


def linked_pages(page):
    return {(page.parent / link.partition("#")[0]).resolve() for link in LINK.findall(prose(page.read_text()))}


def unstated_variables(page):
    """The shell variables that a page uses, but neither sets nor mentions. etcd's own come from the member's or the client's settings."""
    commands = "".join(block.text for block in runnable(page))
    stated = re.findall(r"(\w+)(?:=| in )", commands) + re.findall(r"`(\w+)[`=]", prose(page.read_text()))
    return set(re.findall(r"\$\{?(?!ETCD)([A-Za-z]\w*)", commands)) - {"PWD", "PATH", *stated}


def fault_of_link(origin, link):
    """Why a link from a directory, or within a page, leads nowhere; None if it is good."""
    path, _, fragment = link.partition("#")
    target = (origin if origin.is_dir() else origin.parent) / path if path else origin
    if not target.exists():
        return f"{link}: no such file"
    if fragment and fragment not in map(anchor, HEADING.findall(prose(target.read_text()))):
        return f"{link}: no such heading"
    return None


def faults_of_page(root, page):
    text = prose(page.read_text())
    for pattern, origin in ((LINK, page), (QUOTED_PATH, root)):
        for link in pattern.finditer(text):
            if not re.match(r"\w+:", link[1]) and (fault := fault_of_link(origin, link[1])):
                yield f"{place(page, text, link.start())}: {fault}"
    for block in blocks(page):
        syntax = subprocess.run(["bash", "-n"], input=block.text, capture_output=True, text=True, check=False)
        if syntax.stderr:
            yield f"{block.place}: {syntax.stderr.strip()}"
        if block.may_fail and not block.output:
            yield f"{block.place}: a block that may fail needs an output block"
        if re.search(r"[^>]> */etc/default/", block.text):
            yield f"{block.place}: this erases the member's other settings; append with >>"
        for port in URL_PORT.findall(block.text):
            if int(port) in EPHEMERAL_PORTS:
                yield f"{block.place}: an outgoing connection may hold port {port}; choose one below {EPHEMERAL_PORTS.start}"
    for variable in sorted(unstated_variables(page)):
        yield f"{page}: the page does not say what to set {variable} to"


def faults_of_source(root, file):
    text = file.read_text(errors="replace")
    for link in PAGE_IN_SOURCE.finditer(text):
        if fault := fault_of_link(root, link[0]):
            yield f"{place(file, text, link.start())}: {fault}"


def faults(root):
    pages = [*root.glob("*.md"), *root.glob("docs/**/*.md"), *root.glob("Sources/**/*.md")]
    for page in pages:
        yield from faults_of_page(root, page)
    for pattern in ("*.conf", "*.swift", "Sources/**/*", "Tests/**/*.py", "Tests/**/*.swift", "Benchmarks/*", "packaging/**/*", "scripts/**/*"):
        for file in root.glob(pattern):
            if file.is_file():
                yield from faults_of_source(root, file)
    index = root / "docs/README.md"
    listed = {index.resolve(), *linked_pages(index)} if index.exists() else set()
    for page in root.glob("docs/**/*.md"):
        if page.resolve() not in listed:
            yield f"{page}: docs/README.md does not link to this page"


if __name__ == "__main__":
    sys.exit("\n".join(faults(ROOT)) or None)
