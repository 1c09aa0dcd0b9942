"""Compares the simulated world itself with the cluster file, without asking etcdpilot."""

from lab.generators.simulate.variants import PATRONI_HOST
from lab.generators.simulate.world.patroni import read_pause, why_not_served


def why_unhealthy(user):
    """Empty if the cluster is healthy and matches its file."""
    return next(problems(user), "")


def problems(user):
    yield from faults(user)
    leader = user.world.leader
    if leader and user.site.variant.origin != "external":
        group = [each for each in user.world.processes if each.leader is leader]
        yield from differences(user, user.site.read(), leader.store, group)


def faults(user):
    """Yield what needs a repair, whatever the cluster file says."""
    world, leader = user.world, user.world.leader
    if leader is None:
        yield "there is no quorum"
        return
    store, group = leader.store, [each for each in world.processes if each.leader is leader]
    if len(world.leaders) > 1:
        yield "an old cluster accepts writes too"
    if sorted(each.id for each in group) != sorted(store.members):
        yield "a member is down"
    if len(store.voters) < len(store.members):
        yield "a learner is left"
    if store.is_full:
        yield "the database is full"


def host_of(world, process):
    """For a pod, its node."""
    for machine in world.machines.values():
        if any(each.process is process for each in machine.services.values()):
            return machine.address


def differences(user, document, store, group):
    expected = {(each["name"], each["host"]) for each in user.members}
    if {(each.options["name"], host_of(user.world, each)) for each in group} != expected:
        yield "the members are not those of the cluster file"
    scheme = "http" if document.get("tls", {}).get("mode") == "off" else "https"
    operations = document["etcd"].get("options", {}).get("max-txn-ops", "")
    for process in group:
        if process.version != document["etcd"]["version"]:
            yield "a member runs another release"
        if process.options.get("max-txn-ops", "") != str(operations):
            yield "a member runs with another option"
        entry = store.members[process.id]
        if not all(url.startswith(f"{scheme}:") for url in (*entry.peer_urls, *entry.client_urls)):
            yield "a member uses the other scheme"
        if not any(each.is_enabled for each in process.machine.services.values() if each.process):
            yield "a member would not start at boot"
    if "auth" in document and store.has_auth != document["auth"].get("enabled", True):
        yield "auth is not as in the cluster file"
    elif "auth" in document and store.has_auth:
        yield from wrong_users(user, {each["name"] for each in document["auth"]["users"]}, store)
    if "consumers" in document:
        if why := why_not_served(user.site.stage.network, user.world.machines[PATRONI_HOST]):
            yield why
        if read_pause(user.world):
            yield "Patroni is still paused"


def wrong_users(user, listed, store):
    if "web" in store.users.keys() - listed:
        yield "a user that was deleted from the cluster file is left"
    is_state_gone = "state lost" in user.notes or user.counts["destroy", "exit 0"]
    for name in sorted(listed):
        password = user.site.password_of(name)
        is_kept = is_state_gone and not password and name in store.users
        if store.users.get(name, [None])[0] != password and not is_kept:
            yield "a user has another password than its file"
