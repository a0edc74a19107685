"""The procedures. Each begins and ends with a healthy cluster of the same size, so they combine in any order.

A `Literal` lists the variants of an option, from which random plans draw. The parameter `member` is the one
that a procedure is applied to.
"""

from collections.abc import Callable
from typing import Literal

from kit import Member
from kit.swaps import Traffic

from .deployment import FORCE, Backup, Deployment, Failure, call, copy_directory, encode, member_list

YesNo = Literal["no", "yes"]
SameOrNew = Literal["same", "new"]
Role = Literal["learner", "voter"]
Tool = Literal["etcdutl", "own"]
# Whether --initial-cluster is rewritten for a forced start.
Listing = Literal["itself", "unchanged"]
# The abandoned members stay down, are never stopped, or boot with their old data after the recovery.
Others = Literal["down", "running", "return"]


def found(site: Deployment, size: Literal["3", "2"] = "3", how: Literal["static", "grown"] = "static",
          strict: YesNo = "no", snapshots: Literal["rare", "often"] = "rare",
          way_back: Literal["closed", "open"] = "closed") -> None:
    """Creates the cluster. The first member of a grown cluster goes on listing only itself.

    The strict check refuses membership changes until the members have been connected for 5 s. Automation retries,
    so the check only delays a procedure, and most plans turn it off.

    kubernetes/kubernetes, cmd/kubeadm/app/phases/etcd/local.go: getEtcdCommand
    """
    if strict == "no":
        site.flags.append("--strict-reconfig-check=false")
    if snapshots == "often":
        site.flags.append("--snapshot-count=10")
    if way_back == "open":
        site.environment["ETCD_COMPATIBLE_WITH"] = "auto"
    hosts = [site.host(f"m{number + 1}") for number in range(int(size))]
    site.members = hosts[:1] if how == "grown" else hosts[:]
    for member in site.members:
        site.configure(member, site.members)
    site.boot(*site.members)
    for member in hosts[len(site.members):]:
        site.join(member)


def restart(site: Deployment, member: Member, how: Literal["power-cut", "rolling"] = "power-cut") -> None:
    """Restarts all members, beginning with this one."""
    if how == "power-cut":
        site.crash(*site.members)
        site.boot_early(member)
        site.boot(*site.others(member))
        return
    for each in [member, *site.others(member)]:
        site.shut_down(each)
        site.boot(each)
        site.verify()


def swap(site: Deployment, member: Member, how: Literal["stop", "kill", "power-cut"] = "kill") -> None:
    """Under load, runs etcd on a member's directory, and then its former program. A power cut kills all members."""
    if site.kind == "apus":
        site.open_way_back()
    with Traffic(site.members) as traffic:
        for kind in ("etcd35" if site.kind == "apus" else site.kind, site.kind):
            traffic.wait_for(12)
            down = site.members if how == "power-cut" else [member]
            # etcd 3.5.1 can lose an entry if it is killed (etcd-io/etcd#13766).
            if how == "stop" or member.kind != "apus":
                site.shut_down(member)
            site.crash(*down)
            member.kind = kind
            site.boot(*down)
            site.verify()
    try:
        traffic.check(site.members)
    except AssertionError as error:
        raise Failure(f"the members differ after the swap: {error}") from error


def leave(site: Deployment, member: Member, role: Role = "learner") -> None:
    """Removes a running member, which then joins again with an empty disk.

    kubernetes/kubernetes, cmd/kubeadm/app/phases/etcd/local.go: RemoveStackedEtcdMemberFromCluster
    ClusterLabs/resource-agents, heartbeat/podman-etcd: podman_stop
    """
    site.expel(member)
    site.verify()
    site.join(member, role)


def replace(site: Deployment, member: Member, role: Role = "learner", address: SameOrNew = "same") -> None:
    """Replaces a failed member. If its successor has a new address, the old host boots once more.

    siderolabs/talos, internal/app/machined/pkg/system/services/etcd.go: addMember
    gardener/etcd-backup-restore, pkg/initializer/initializer.go: restoreInMultiNode
    """
    site.crash(member)
    site.expel(member)
    site.join(member if address == "same" else site.host(site.unique("successor")), role)
    if address == "new":
        site.boot(member)
        site.observe()
        site.wipe(member)


def move(site: Deployment, member: Member) -> None:
    """Gives a member new URLs with `member update`."""
    old_url = member.peer_url
    site.shut_down(member)
    site.readdress(member)
    site.announce_address(member, old_url, site.others(member)[0])
    site.configure(member, site.members, "existing")
    site.boot(member)


def lose_disk(site: Deployment, member: Member, disk: Literal["empty", "old"] = "empty",
              boots: Literal["first", "last", "alone"] = "first") -> None:
    """A member boots with unchanged flags on an empty disk or an old copy, alone or after a power cut.
    The others must serve. It is replaced afterwards."""
    others, image = site.others(member), site.folder / site.unique("image")
    if disk == "old":
        site.shut_down(member)
        copy_directory(member.data, image)
        site.boot(member)
        site.verify()
    site.crash(*([member] if boots == "alone" else site.members))
    site.wipe(member)
    if disk == "old":
        image.rename(member.data)
    if boots == "last":
        site.boot(*others)
        site.verify(others)
    site.boot_early(member)
    if boots == "first":
        site.boot(*others)
    site.observe(others)
    replace(site, member)


def roll_back(site: Deployment, member: Member) -> None:
    """All hosts return to disk images that were taken at the same moment."""
    images = {each: site.folder / site.unique("image") for each in [member, *site.others(member)]}
    data = dict(site.data)
    site.crash(*images)
    for each, image in images.items():
        copy_directory(each.data, image)
    site.boot(*images)
    site.verify()
    site.wipe(*images)
    for each, image in images.items():
        image.rename(each.data)
    site.data = data
    site.boot(*images)


def force(site: Deployment, member: Member, others: Others = "down", lists: Listing = "itself",
          restarts: YesNo = "no", role: Role = "learner") -> None:
    """Forces a new cluster on a survivor. The flag is then removed, with or without a restart.

    ClusterLabs/resource-agents, heartbeat/podman-etcd: podman_start
    openshift/cluster-etcd-operator, bindata/etcd/quorum-restore-pod.yaml
    """
    if others == "running" or (lists == "unchanged" and member.initial_cluster != member_list([member])):
        _avoid_leftover_flag(site, member)
    abandoned = _abandon_others(site, member, others)
    site.shut_down(member)
    if lists == "itself":
        member.initial_cluster = member_list([member])
    _start_forced(site, member)
    if restarts == "yes":
        restart(site, member, "rolling")
    _regrow(site, abandoned, others, role)


def reset(site: Deployment, member: Member, others: Others = "down", address: SameOrNew = "same",
          source: Literal["disk", "backup"] = "disk") -> None:
    """Forces a new cluster under a new member name, corrects the peer URL, and restarts without the flag.

    k3s-io/k3s, pkg/etcd/etcd.go: Reset
    """
    backup = _older_backup(site, member) if source == "backup" else None
    if (others, address, source) == ("running", "same", "disk"):
        _avoid_leftover_flag(site, member)
    abandoned, old_url = _abandon_others(site, member, others), member.peer_url
    site.shut_down(member)
    if address == "new":
        site.readdress(member)
    if backup:
        site.data = dict(backup.data)
        # k3s passes no token here (Restore, in the same file), so the IDs differ from those of the founding.
        site.restore(member, backup, [member], token="")
    member.name = site.unique(member.name)
    site.configure(member, [member])
    _start_forced(site, member)
    if address == "new":
        site.announce_address(member, old_url, member)
    restart(site, member, "rolling")
    _regrow(site, abandoned, others)


def restore_one(site: Deployment, member: Member, others: Others = "down", token: SameOrNew = "same",
                age: Literal["old", "fresh"] = "old", tool: Tool = "etcdutl", role: Role = "learner") -> None:
    """Restores a backup as a cluster of one, and adds the others. A fresh backup comes from the survivor.

    kubernetes-sigs/kubespray, roles/recover_control_plane/etcd/tasks/recover_lost_quorum.yml
    siderolabs/talos, internal/app/machined/pkg/system/services/etcd.go: recoverFromSnapshot
    openshift/cluster-etcd-operator, bindata/etcd/restore-pod.yaml
    """
    backup = _older_backup(site, member) if age == "old" else None
    abandoned = _abandon_others(site, member, others)
    backup = backup or site.back_up(member)
    _return_to(site, backup, token)
    site.restore(member, backup, [member], tool)
    site.boot(member)
    _regrow(site, abandoned, others, role)


def restore_all(site: Deployment, member: Member, token: SameOrNew = "same",
                order: Literal["together", "rolling"] = "together", tool: Tool = "etcdutl") -> None:
    """Restores one backup on every host. In rolling order, each old member runs until its turn."""
    backup = _older_backup(site, member)
    _return_to(site, backup, token)
    if order == "together":
        site.crash(*site.members)
    for each in [member, *site.others(member)]:
        site.restore(each, backup, site.members, tool)
        site.boot(each)


def restore_and_replay(site: Deployment, member: Member, token: SameOrNew = "same") -> None:
    """Restores a backup, and replays the later writes through a temporary process at other URLs.

    gardener/etcd-backup-restore, pkg/initializer/initializer.go: restoreCorruptData
    """
    backup, helper = _older_backup(site, member), site.host(site.unique("replay"))
    later = dict(sorted(site.data.items() - backup.data.items()))
    abandoned = _abandon_others(site, member, "down")
    _return_to(site, backup, token)
    site.restore(member, backup, [member])
    member.data.rename(helper.data)
    site.boot(helper)
    site.put(helper, later)
    site.data |= later
    site.shut_down(helper)
    helper.data.rename(member.data)
    site.boot(member)
    _regrow(site, abandoned, "down")


def rebuild(site: Deployment, member: Member, token: SameOrNew = "new") -> None:
    """Founds an empty cluster, and fills it from a temporary member that was restored and forced.

    kopeio/etcd-manager (kOps), pkg/etcd/restore.go: DoRestore
    """
    backup, helper = _older_backup(site, member), site.host(site.unique("restore"))
    _return_to(site, backup, token)
    site.wipe(*site.members)
    for each in site.members:
        site.configure(each, site.members)
    site.boot(member, *site.others(member))
    site.restore(helper, backup, [helper])
    _start_forced(site, helper)
    site.put(member, backup.data)
    site.wipe(helper)


def rehearse(site: Deployment, member: Member, original: Literal["running", "stopped"] = "running",
             name: SameOrNew = "same") -> None:
    """Forces a copy of a data directory at other URLs, and deletes its keys. The real cluster must keep them."""
    copy = site.host(site.unique("rehearsal"))
    if name == "same":
        copy.name = member.name
        site.configure(copy, [copy])
    site.shut_down(member)
    copy_directory(member.data, copy.data)
    if original == "running":
        site.boot(member)
        site.expect(member, site.data)
    _start_forced(site, copy)
    site.retry(lambda: call(copy, "kv/deleterange", key=encode("data/"), range_end=encode("data0")))
    if original == "stopped":
        site.boot(member)
    site.observe()
    site.expect(copy, {})
    site.wipe(copy)


def _older_backup(site: Deployment, member: Member) -> Backup:
    backup = site.back_up(member)
    site.verify()
    return backup


def _return_to(site: Deployment, backup: Backup, token: SameOrNew) -> None:
    site.data = dict(backup.data)
    if token == "new":
        site.token = site.unique("token")


def _abandon_others(site: Deployment, survivor: Member, others: Others) -> list[Member]:
    abandoned, site.members = site.others(survivor), [survivor]
    if others != "running":
        site.crash(*abandoned)
    return abandoned


def _avoid_leftover_flag(site: Deployment, member: Member) -> None:
    """Allows for a deliberate difference from etcd. If the peers answer or are still listed, a second forced start
    in a row looks exactly like a forgotten flag, which would split the cluster. Apus needs a normal start between."""
    if FORCE in member.process.args:
        site.shut_down(member)
        site.boot(member)
        site.verify()


def _start_forced(site: Deployment, member: Member) -> None:
    member.flags.append(FORCE)
    site.boot(member)
    site.expect(member, site.data)
    member.flags.remove(FORCE)


def _regrow(site: Deployment, abandoned: list[Member], others: Others, role: Role = "learner") -> None:
    site.verify()
    if others == "return":
        site.boot(*abandoned)
    if others != "down":
        site.observe()
    for member in abandoned:
        site.join(member, role)


RECOVERIES: list[Callable[..., None]] = [
    restart, leave, replace, move, lose_disk, roll_back, force, reset, restore_one, restore_all, restore_and_replay,
    rebuild, rehearse, swap]
# These need a quorum while one member is down.
NEED_THREE = [replace, move, lose_disk]
