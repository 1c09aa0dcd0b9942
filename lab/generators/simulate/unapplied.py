"""`repair` applies no edit of the cluster file that nobody has begun to apply or was advised to
make, and takes no access away."""

from typing import NamedTuple

from lab.generators.simulate.consent import backups_of, data_of_members

OPTIONS = ("max-txn-ops", "auto-compaction-retention")


def wishes_of(site):
    """Return what the cluster file says, by subject."""
    document = site.read() if site.file.exists() else {}
    etcd, auth = document.get("etcd", {}), document.get("auth")
    users = (auth or {}).get("users", ())
    return {
        "the release": etcd.get("version"),
        **{name: str(etcd.get("options", {}).get(name, "")) for name in OPTIONS},
        "TLS": document.get("tls", {}).get("mode") != "off",
        "auth": auth and auth.get("enabled", True),
        "the users": auth and frozenset(each["name"] for each in users),
        "the retention of backups": str(document.get("backup", {}).get("keep")),
    }


def settings_of(process):
    return {
        ("the release", process.version),
        *((name, process.options.get(name, "")) for name in OPTIONS),
        ("TLS", "cert-file" in process.options),
    }


def auth_of(store):
    return {("auth", store.has_auth), ("the users", frozenset(store.users) - {"root"})}


def access_in(store):
    """List the users with their passwords and permissions. Root may get a new password."""
    access = set()
    for name, user in store.users.items():
        access.add((name, "" if name == "root" else user.password))
        access |= {(name, grant) for role in user.roles for grant in store.roles.get(role, [role])}
    return access


class Before(NamedTuple):
    """What is true when `repair` begins."""

    unapplied: set  # pairs of a subject and its value in the file
    in_force: set  # the same, on any member
    stores: list  # of the members
    backups: list
    cluster_id: int


def before_repair(user):
    world = user.world
    wishes = wishes_of(user.site).items()
    stores = [each.store for each in data_of_members(world)]
    return Before(
        {(subject, value) for subject, value in wishes if user.intended[subject] != value},
        set().union(*map(settings_of, world.processes), *map(auth_of, stores)),
        stores,
        backups_of(user),
        world.promises.cluster_id,
    )


def harm_of_repair(user, before):
    """Yield what it has changed beside the cure. A restore brings the users of its backup."""
    world, leader = user.world, user.world.leader
    in_force = set().union(*map(settings_of, world.processes))
    is_restored = leader and leader.data.cluster_id != before.cluster_id
    sources = [*before.stores, *(before.backups if is_restored else ())]
    if leader:
        in_force |= auth_of(leader.store) - set().union(*map(auth_of, sources))
    left = backups_of(user)
    if any(each not in left for each in before.backups):
        in_force |= {each for each in before.unapplied if each[0] == "the retention of backups"}
    for subject, _ in sorted(before.unapplied & in_force - before.in_force):
        yield f"`repair` has applied an edit of {subject} that is not the cure."
    if leader and sources:
        newest = max(sources, key=lambda each: (each.writes & leader.store.writes).bit_length())
        if access_in(newest) - access_in(leader.store):
            yield "`repair` has taken access away from a user."
