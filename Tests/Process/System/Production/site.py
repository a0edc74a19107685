"""The hosts of a production cluster, the roles that they are meant to have, and a reader who adapts the manual's examples to them."""

import dataclasses
import json
import re

from kit import ROOT
from kit.example_hosts import ADDRESSES

from ..Deployment import manual
from ..Deployment.guides import edited, on
from .ledger import Ledger

# It runs the clients, the checks and any registry, and is never a member.
OFFICE = "n7"
SETTINGS = "/etc/default/apus"
READ_SETTINGS = f"ETCD_DATA_DIR=/var/lib/apus/default ETCD_WAL_DIR=; . {SETTINGS}"


def page(name):
    (found,) = [file for folder in ("docs", "docs/deploy", "docs/operate") for file in ROOT.glob(f"{folder}/{name}.md")]
    return found


def steps(link):
    """The blocks of a section, such as `membership#add-a-member`."""
    name, section = link.split("#")
    found = [block for block in manual.blocks(page(name)) if block.section == section]
    assert found, link
    return found


def quoted(name, beginning):
    """A command or a setting that a page gives within a sentence."""
    return re.findall(f"`({re.escape(beginning)}[^`]*)`", page(name).read_text())[0]


class Site:
    def __init__(self, hosts, additions):
        self.hosts, self.additions = hosts, additions
        self.addresses = dict(ADDRESSES)
        self.voters = ["n1", "n2", "n3"]
        # The hosts by their additions.
        self.learners = {}
        self.ledger = Ledger(hosts.work / "ledger")
        self.timelines = 1
        # What runbooks have added to the settings of all members.
        self.shared_settings = []

    @property
    def members(self):
        return [*self.voters, *self.learners.values()]

    @property
    def serving(self):
        return [name for name in self.members if name != self.learners.get("second-site")]

    @property
    def spare(self):
        return next(name for name in ADDRESSES if name not in (*self.members, OFFICE))

    def url(self, name, port=2379):
        return f"https://{self.addresses[name]}:{port}"

    def listing(self, names):
        return ",".join(f"{name}={self.url(name, 2380)}" for name in sorted(names))

    def run(self, names, text, *output):
        """Does what a page says in words, or stages an incident."""
        self.hosts.run(on(" ".join(names), text, *output))

    def set(self, names, *settings):
        self.run(names, f"printf '%s\\n' {' '.join(settings)} >> {SETTINGS}")

    def ask(self, command, host=OFFICE):
        self.run([host], f"{{ {command}; }} > answer")
        return (self.hosts.work / "answer").read_text()

    def json(self, command):
        return json.loads(self.ask(f"{command} -w json"))

    def revision(self):
        return int(self.ask("apusctl get any-key --print-revision-only"))

    def paste(self, *blocks, each=None, edits=(), **cast):
        """Runs blocks with the voters in the places of n1 to n3, unless `cast` names other hosts.

        A block for several hosts runs on `each`. The `edits` are pairs of a pattern and its replacement, and are made last.
        """
        cast = dict(zip(("n1", "n2", "n3"), self.voters)) | cast
        words = cast | {ADDRESSES[role]: self.addresses[name] for role, name in cast.items()}

        def adapted(text):
            text = re.sub(r"\bn\d\b|10\.0\.1\.\d+", lambda word: words.get(word[0], word[0]), text).replace("http://", "https://")
            for pattern, replacement in edits:
                text = re.sub(pattern, replacement, text)
            return text

        for block in blocks:
            if "second-site" in self.learners:
                block = edited(block, "endpoint health --cluster", "endpoint health")
            block = edited(block, "same data as n1, n2", "same data as ...")
            block = edited(block, "1000000...", f"{self.ledger.compacted // 10**9}0000...")
            if each and sum(map(len, block.steps)) > 1:
                order = [each] if len(block.steps) == 1 else [[name] for name in each]
            else:
                order = [[cast[role] for role in step] for step in block.steps]
            self.hosts.run(dataclasses.replace(block, text=adapted(block.text), output=list(map(adapted, block.output)), steps=order))

    def connect(self, *newcomers):
        """Points all shells and the clients at the present members."""
        (block,) = steps("connect#with-tls")
        self.run([*self.members, *newcomers, OFFICE], f"{block.text}export ETCDCTL_ENDPOINTS={','.join(map(self.url, self.voters))}")
        self.run([OFFICE], f"echo {' '.join(f'{self.addresses[name]}:2379' for name in self.serving)} > next && mv next endpoints")

    def publish_voters(self):
        """The last step of each change: the clients' endpoints, and the list in the settings."""
        self.connect()
        self.set(self.members, f"ETCD_INITIAL_CLUSTER={self.listing(self.voters)}")

    def restart(self, names):
        for name in names:
            self.run([name], "apusctl endpoint health && systemctl restart apus")
