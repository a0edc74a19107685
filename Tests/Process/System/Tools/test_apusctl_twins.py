"""Every command line of `ctl_lines.txt` does and says the same with stock etcdctl 3.5.1 and with apusctl.

Each client has a cluster of its own; both get the same lines in the same order, so that their stores stay equal.
"""

import os
import pathlib
import re

import pytest

from .twins import read_lines, twins

LINES = pathlib.Path(__file__).with_name("ctl_lines.txt")

# All differences there are: the lines, whose output it is, what stands there, what is compared in its place, and why.
EXPLAINED = [
    ("", "stock", r"(?s)^NAME:\n.*", "HELP", "help has the layout of 3.7, and words of its own"),
    ("", "ours", r"(?s)^[A-Z][^\n]*\n\n(.*\n\n)?Usage:\n.*", "HELP", "help has the layout of 3.7"),
    ("", "ours", r"(?s)(?<=\n)Usage:\n.*", "HELP", "3.7 has the usage behind an error on standard error"),
    ("-w table", "stock", r"\+[-+]+\+\n", "", "3.7 draws tables with box characters"),
    ("-w table", "ours", "[┌├└][─┬┼┴]+[┐┤┘]\n", "", "3.7 draws tables with box characters"),
    ("-w table", "ours", "│", "|", "3.7 draws tables with box characters"),
    ("endpoint status", "ours",
     r"(?m)^(\S+, \S+, \S+), [^,]*, ([^,]+), [^,]+, [^,]+, [^,]+, (.*), [^,]*, false$", r"\1, \2, \3",
     "3.6 has six more columns"),
    ("endpoint status -w table", "ours",
     r"(?m)^((?:\|[^|]*){3})\|[^|]*(\|[^|]*)(?:\|[^|]*){3}((?:\|[^|]*){6})(?:\|[^|]*){2}\|$", r"\1\2\3|",
     "3.6 has six more columns"),
    ("endpoint hashkv", "ours", r"(?m)^(\S+, \d+), \d+$", r"\1", "3.6 has a column for the revision"),
    ("endpoint hashkv -w table", "ours", r"(?m)\|[^|]*\|$", r"|", "3.6 has a column for the revision"),
    ("-w fields endpoint", "ours",
     r'"(StorageVersion|DBSizeInUse|DBSizeQuota|Downgrade\w+|HashRevision)" : .*\n', "", "3.6 has more fields"),
    ("-w fields endpoint status", "stock", r'("RaftIndex" : \d+\n)"RaftTerm" : \d+\n', r"\1", "3.7 prints the term once"),
    ("-w json endpoint", "ours", r',"(storageVersion|dbSizeQuota|hash_revision|downgradeInfo)":("[^"]*"|\d+|{})', "",
     "3.6 has more fields"),
    ("-w fields mem", "stock", r'"Revision" : 0\n', "", "3.6 leaves a revision of 0 out"),
    ("-w json member list --hex", "stock", "clientURLS", "clientURLs", "3.6 has mended the name"),
    ("watch .* -w json", "stock", r'"Events":\[\]', '"Events":null', "3.7 has no list where there are no events"),
    ("watch .* -w json", "ours", ',"CancelReason":""', "", "3.7 has the reason"),
    ("--endpoints={down} .* endpoint status -w json", "ours", "^null$", "[]", "3.6 has no list without a row"),
    ("member add .* --learner", "ours", "added as learner", "added", "3.6 says so"),
    ("defrag", "ours", r"\. took [0-9.]+[mµ]?s\.?", "", "3.6 tells how long it took"),
    ("snapshot save", "ours", " <filename>", "", "3.6 names the argument"),
    ("snapshot save", "ours", r"Server version \S+\n", "", "3.6 names the version, if the server does"),
    ("^version", "ours", r"3\.7\.\d+", "3.5.1", "the forms are those of 3.7"),
    ("^version", "ours", r"3\.7", "3.5", "the forms are those of 3.7"),
    ("^--user u1 get", "stock", "^Password: \n", "", "apusctl asks for a login's password on standard error"),
    ("^--user u1 get", "ours", r"^Password: \n\Z", "", "apusctl asks for a login's password on standard error"),
    ("^c$", "ours", "\tcompletion\n", "", "3.6 has this command"),
]

# What differs from one run to the next, whoever runs it, and log lines, which no script can match.
CHANGING = [
    (r'(?m)^(\{"level":.*|stty: .*)\n', ""),
    (r"took = \S+", "took = T"),
    (r'("took":|"Took" : )[^,}\n]+', r"\1T"),
    (r"(?<=\|) *[0-9.]+[mµ]?s(?= *\|)", "T"),
    # How far the log is, after as many entries of the members' own as there were.
    (r"\d+, \d+(?=, \n)|(?<=\|) *\d+ *\| *\d+ *(?=\| *\|\n)|(?<=Index)(\":|\" : )\d+", "N"),
    (r"\d+ [kM]?B\b|(?<=[sS]ize)(InUse|)(\":|\" : )\d+", "S"),
    # Columns are as wide as what is in them.
    (r"(?<=\|) +| +(?=\|)", ""),
    # Messages fill ids up with spaces to 16 digits.
    (r" +(?=<(?:cluster|member|added)>)", " "),
    # Members stand in the order of their ids.
    (r'(?<=ETCD_INITIAL_CLUSTER=")[^"]+', lambda found: ",".join(sorted(found[0].split(",")))),
    # What is left of a lease of 100 s: a second may end between the two answers.
    (r'(remaining\(|"ttl":|"TTL" : )9\d(?!\d)', r"\1LEFT"),
    # Ids are of different length in protobuf, and so is what they are in.
    (r"(?s)[\n\x12].(?=\x08<(cluster|member)>)", ""),
]


def compared(line, side, outcome, used):
    """An outcome without what changes and what is explained."""
    out, errors = (text.decode(errors="surrogateescape") for text in outcome[:2])
    for index, (lines, whose, pattern, replacement, _) in enumerate(EXPLAINED):
        if whose == side and re.search(lines, line):
            before = out, errors
            out, errors = re.sub(pattern, replacement, out), re.sub(pattern, replacement, errors)
            if before != (out, errors):
                used.add(index)
    for pattern, replacement in CHANGING:
        out, errors = re.sub(pattern, replacement, out), re.sub(pattern, replacement, errors)
    # Up to 3.5 the usage behind an error is on standard output, and the error comes twice.
    if errors and out == "HELP":
        out, errors = "", errors + "HELP"
    lines = [text for text in errors.split("\n") if text]
    return out, list(dict.fromkeys(lines)), outcome[2]


@pytest.mark.long
def test_every_line_does_the_same(tmp_path):
    used, differences, count = set(), [], 0
    with twins(tmp_path, os.environ.get("OURS", "apus")) as run:
        for line in read_lines(LINES):
            stock, ours = run(line)
            count += 1
            stock, ours = compared(line, "stock", stock, used), compared(line, "ours", ours, used)
            if stock != ours:
                differences.append(f"{line}\n  stock {stock}\n  ours  {ours}")
    assert not differences, f"{len(differences)} of {count} lines differ:\n" + "\n".join(differences)
    assert count >= 300
    stale = [row for index, row in enumerate(EXPLAINED) if index not in used]
    assert not stale, f"these differences are none: {stale}"
