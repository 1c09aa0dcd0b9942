"""No command applies a pending edit of the cluster file against its purpose, and `repair` takes no
access away.

An edit is pending until the user has begun to apply it, or was advised to make it.
"""

from itertools import pairwise
from typing import NamedTuple

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import GENERATION
from lab.generators.simulate import in_pods
from lab.generators.simulate.consent import backups_of, data_of_members

OPTIONS = ("max-txn-ops", "auto-compaction-retention")
RETENTION = "the retention of backups"
RESTORES = ("restore", "recover quorum", "recover data", "repair")
ABSENT, PRESENT = "absent", "present"  # the wishes for a member


class Wishes(dict):
    """What a cluster file says, by subject."""

    def __missing__(self, member):
        return ABSENT


def wishes_of(site):
    document = site.read() if site.file.exists() else {}
    etcd, auth = document.get("etcd", {}), document.get("auth")
    users = (auth or {}).get("users", ())
    members = in_pods.member_names(document) if "members" in document else ()
    return Wishes(
        {
            "the release": etcd.get("version"),
            **{name: str(etcd.get("options", {}).get(name, "")) for name in OPTIONS},
            "TLS": document.get("tls", {}).get("mode") != "off",
            "auth": auth and auth.get("enabled", True),
            "the users": auth and frozenset(each["name"] for each in users),
            RETENTION: str(document.get("backup", {}).get("keep")),
            **{f"the member {name}": PRESENT for name in members},
        }
    )


def settings_of(process):
    return {
        ("the release", process.version),
        *((name, process.options.get(name, "")) for name in OPTIONS),
        ("TLS", "cert-file" in process.options),
    }


def settings_by_member(world):
    return {each.options["name"]: settings_of(each) for each in world.processes}


def auth_of(store):
    return {("auth", store.has_auth), ("the users", frozenset(store.users) - {"root"})}


def membership_in(store, subjects):
    """Say of each member among the `subjects` whether this data lists it."""
    listed = {f"the member {each.name}" for each in store.members.values()}
    members = (subject for subject in subjects if subject.startswith("the member "))
    return {(subject, PRESENT if subject in listed else ABSENT) for subject in members}


def access_in(store):
    """List the users with their passwords and permissions. Root may get a new password."""
    access = set()
    for name, user in store.users.items():
        access.add((name, "" if name == "root" else user.password))
        access |= {(name, grant) for role in user.roles for grant in store.roles.get(role, [role])}
    return access


def is_purpose(user, name, words, subject):
    """Tell whether the user has asked this command to apply what the file says of a subject."""
    member = subject.removeprefix("the member ")
    if name == "apply":
        return True
    if name == "upgrade":
        return subject == "the release"
    if name in ("backup schedule", "backup prune"):
        return subject == RETENTION
    if member == subject:
        return False
    hosts = {each["name"]: each["host"] for each in user.members}
    if name in RESTORES:  # lost members stay out, and new ones take their places
        is_any_gone = any(not each.is_reachable for each in user.world.machines.values())
        return is_any_gone or ("--lost", member) in pairwise(words)
    if name == "migrate":  # members join on the named hosts, and all others leave
        return member not in hosts or hosts[member] in words
    return member in words


def is_file_all_there_is(user):
    """Tell whether the cluster was destroyed, or nothing is left that says what was applied."""
    if user.world.promises.is_destroyed:
        return True
    if "state lost" not in user.notes and user.site.variant.origin == "built":
        return False
    try:
        generation = StateFolder(user.site.state).read(GENERATION)
    except EtcdpilotError:  # then no command changes the cluster
        return False
    return not (generation and generation.file)


class Before(NamedTuple):
    """What is true when a command begins."""

    wishes: Wishes
    unapplied: set  # pairs of a subject and its value in the file, unless they are its purpose
    in_force: set  # the same, on any member
    stores: list  # of the members
    backups: list
    cluster_id: int


def before_command(user, name, words):
    world, wishes = user.world, wishes_of(user.site)
    if is_file_all_there_is(user):
        user.intended = wishes
    pending = {each for each in {*wishes, *user.intended} if user.intended[each] != wishes[each]}
    unapplied = {each for each in pending if not is_purpose(user, name, words, each)}
    stores = [each.store for each in data_of_members(world)]
    user.last_settings |= settings_by_member(world)
    in_force = set().union(*user.last_settings.values(), *map(auth_of, stores))
    newest = max(stores, key=lambda store: store.position, default=None)
    if newest is not None:
        in_force |= membership_in(world.leader.store if world.leader else newest, unapplied)
    return Before(
        wishes,
        {(subject, wishes[subject]) for subject in unapplied},
        in_force,
        stores,
        backups_of(user),
        world.promises.cluster_id,
    )


def intend(user, before):
    """Note that a command has begun to apply its purpose, and its own edits of the file."""
    left, now = dict(before.unapplied), wishes_of(user.site)
    pending = {each: user.intended[each] for each in left if now[each] == left[each]}
    user.intended = Wishes(now | pending)


def harm_of(user, name, before):
    """Yield the pending edits that a command has applied. A restore brings its backup's users."""
    world, leader = user.world, user.world.leader
    in_force = set().union(*map(settings_of, world.processes))
    is_restored = leader and leader.data.cluster_id != before.cluster_id
    sources = [*before.stores, *(before.backups if is_restored else ())]
    if leader:
        in_force |= auth_of(leader.store) - set().union(*map(auth_of, sources))
        in_force |= membership_in(leader.store, dict(before.unapplied))
    if name == "repair":  # it removes a member that has failed, and may add it again only later
        in_force = {each for each in in_force if each[1] != ABSENT}
    left = backups_of(user)
    may_prune = name == "destroy" or (name != "repair" and user.intended[RETENTION] != str(None))
    if not may_prune and any(each not in left for each in before.backups):
        in_force |= {each for each in before.unapplied if each[0] == RETENTION}
    for subject in sorted(each for each, _ in before.unapplied & in_force - before.in_force):
        purpose = "the cure" if name == "repair" else "its purpose"
        yield f"`{name}` has applied an edit of {subject} that is not {purpose}."
    if name == "repair" and leader and sources:
        newest = max(sources, key=lambda each: (each.writes & leader.store.writes).bit_length())
        if access_in(newest) - access_in(leader.store):
            yield "`repair` has taken access away from a user."
