"""Mistakes with the member list."""

from __future__ import annotations

import shutil

from lab.generators.field_reports.cluster import Cluster, initial_cluster
from lab.generators.field_reports.machine import machine_of
from lab.generators.field_reports.situation import Asking, Cause, reported


@reported("https://github.com/etcd-io/etcd/issues/3710", Cause(("CLU-001",), member="node3"))
async def data_of_an_earlier_cluster(cluster: Cluster) -> Asking:
    """One machine ran etcd alone before the cluster was set up, and still has that data."""
    *others, last = cluster.configure()
    last.options["initial-cluster"] = initial_cluster([last])
    await cluster.start(last)
    await last.stop()
    last.options["initial-cluster"] = initial_cluster(cluster.members)
    await cluster.start(*others, last)
    await last.logs("cluster ID mismatch")
    return cluster.access()


@reported(
    "https://github.com/etcd-io/etcd/issues/1488",
    Cause(words=r"(was|been|permanently) removed|removed member|(old|former) (data|member)"),
)
async def added_again_with_old_data(cluster: Cluster) -> Asking:
    """A member was removed and added again, but its data directory was kept."""
    first, _, last = await cluster.running()
    old_id = await cluster.id_of(last)
    await cluster.insist("member", "remove", old_id, at=first)
    await last.stop()
    await cluster.insist("member", "add", last.name, "--peer-urls", last.peer_url, at=first)
    last.options["initial-cluster-state"] = "existing"
    last.log.unlink()
    await last.fails_to_start("permanently removed")
    return machine_of(last, cluster)


@reported(
    "https://github.com/kubernetes/kubeadm/issues/1280",
    Cause(words=r"(not|never) (been )?added|not in the member list|(is not a|no) member of"),
)
async def joins_without_member_add(cluster: Cluster) -> Asking:
    """A fourth machine is started as a member, but nobody has run `member add`."""
    members = await cluster.running()
    new = cluster.new_member(4)
    new.options["initial-cluster"] = initial_cluster([*members, new])
    new.options["initial-cluster-state"] = "existing"
    await new.fails_to_start("member count is unequal")
    return machine_of(new, cluster)


@reported("https://github.com/weaveworks/wksctl/issues/284", Cause(("CLU-004",), member="node3"))
async def reset_node_still_listed(cluster: Cluster) -> Asking:
    """A node was reset, but its member was not removed. So no other member can join."""
    first, _, last = await cluster.running(tls=True)
    await last.stop()
    shutil.rmtree(last.data)
    new = cluster.new_member(4)
    add = ("member", "add", new.name, "--peer-urls", new.peer_url)
    await cluster.is_refused("unhealthy cluster", *add, at=first)
    return cluster.access(first)


@reported("https://github.com/k3s-io/k3s/issues/3513", Cause(("CLU-003",)))
async def two_of_three_destroyed(cluster: Cluster) -> Asking:
    """Two of three machines were destroyed without removing their members."""
    first, *others = await cluster.running(tls=True)
    for member in others:
        member.kill()
        shutil.rmtree(member.data)
    await first.logs("lost leader")
    return cluster.access(first)


@reported("https://github.com/k3s-io/k3s/issues/2306", Cause(("CLU-006", "CLU-007")))
async def learner_blocks_joins(cluster: Cluster) -> Asking:
    """A failed join has left a learner in a cluster of two. etcd accepts no second one."""
    first, _ = await cluster.running(2, tls=True)
    failed, new = (f"https://127.0.0.{number}:{cluster.ports[1]}" for number in (4, 5))
    await cluster.insist("member", "add", "node3", "--learner", "--peer-urls", failed)
    add = ("member", "add", "node4", "--learner", "--peer-urls", new)
    await cluster.is_refused("too many learner members", *add)
    return cluster.access(first)


@reported("https://github.com/patroni/patroni/issues/1283", Cause(("CLU-024",)))
async def localhost_advertised(cluster: Cluster) -> Asking:
    """The only member advertises localhost, so clients elsewhere lose it after they have read the
    member list."""
    (only,) = cluster.configure(1)
    # Still loopback, but in a spelling that `doctor` takes for the address of another machine.
    for option, value in only.options.items():
        only.options[option] = value.replace(only.address, f"[::ffff:{only.address}]")
    only.options["advertise-client-urls"] = f"http://localhost:{cluster.ports[0]}"
    await cluster.start()
    await cluster.is_refused("connection refused", "endpoint", "status", "--cluster")
    return cluster.access()
