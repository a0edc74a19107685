"""The pages that run on the example hosts, what each assumes, and what must hold afterwards."""

import manual
from manual import ROOT, SYSTEMD, TLS, runnable

# test_kubernetes.py runs the two other pages, because they need a control plane.
OPERATOR_PAGES = [page for folder in ("deploy", "operate") for page in sorted(ROOT.glob(f"docs/{folder}/*.md"))
                  if runnable(page) and page.name not in ("helm.md", "kubernetes-recovery.md", "shared-cluster.md")]


def etcd_cluster():
    """The example cluster as the systemd page sets it up, but with etcd."""
    blocks = runnable(SYSTEMD, "configure-the-members", "start-the-cluster")
    for block in blocks:
        block.text = block.text.replace("/var/lib/apus/$NAME", "/var/lib/etcd/default").replace("apus", "etcd")
    return blocks


def cluster_with_backup():
    """The example cluster, with a continuous backup in a folder that all hosts have mounted."""
    text = ("install -d -o apus shared /var/lib/apus/backup; mount --bind shared /var/lib/apus/backup\n"
            "echo ETCD_BACKUP_TO=file:///var/lib/apus/backup >> /etc/default/apus\n")
    backup = manual.Block(__file__, "", text, steps=[["n1"], ["n2"], ["n3"]])
    return [*runnable(SYSTEMD, "configure-the-members"), backup, *runnable(SYSTEMD, "start-the-cluster")]


def learner():
    """The blocks that add n4 without promoting it."""
    add, start, _promote = runnable(ROOT / "docs/operate/membership.md", "add-a-member")
    return [add, start]


def prerequisites(page):
    """The blocks that set up what a page assumes."""
    match page.name:
        case "README.md" | "getting-started.md" | "systemd.md":
            return []
        case "recipes.md":
            return runnable(ROOT / "docs/getting-started.md", "build", "start-a-member")
        case "tls.md":
            return runnable(SYSTEMD, "configure-the-members")
        case "enable-tls.md":
            return runnable(SYSTEMD) + runnable(TLS, "create-certificates", "install-the-certificates")
        case "point-in-time-restore.md":
            return cluster_with_backup()
        case "second-site.md":
            return runnable(SYSTEMD) + learner()
        case "migration.md":
            return etcd_cluster()
        case _:
            return runnable(SYSTEMD)


def follow(hosts, page):
    for block in prerequisites(page) + runnable(page):
        hosts.run(block)
        if block.section == "replace-a-ca":
            # No step may lock the client out.
            hosts["n1"].run("apusctl endpoint health --cluster")
    if page.name == "enable-tls.md":
        rejoin_with_an_empty_disk(hosts)


def follow_with_tls_and_users(hosts, page):
    for block in prerequisites(TLS) + runnable(TLS, "create-certificates", "install-the-certificates", "start-with-https-urls", "runbooks-with-tls"):
        hosts.run(block)
    hosts["n1"].run("apusctl user add root:secret; apusctl user grant-role root root; apusctl auth enable")
    is_second_site = page.name == "second-site.md"
    for block in (learner() if is_second_site else []) + runnable(page):
        block.text, *block.output = (text.replace("http://", "https://") for text in (block.text, *block.output))
        hosts.run(block)
    assert "Status: true" in hosts["n4" if is_second_site else "n1"].run("apusctl auth status")


def rejoin_with_an_empty_disk(hosts):
    hosts["n3"].run("systemctl stop apus; rm -r /var/lib/apus/n3; echo ETCD_INITIAL_CLUSTER_STATE=existing >> /etc/default/apus")
    hosts["n1"].run("""until apusctl member remove "$(apusctl member list | awk -F', ' '$3 == "n3" {print $1}')"; do sleep 0.5; done
        until apusctl member add n3 --peer-urls=https://10.0.1.12:2381; do sleep 0.5; done""")
    hosts["n3"].run("systemctl start apus")
