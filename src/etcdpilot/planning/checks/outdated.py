"""Words the explanation for a machine whose state or cluster file is outdated."""

from collections.abc import Sequence

from etcdpilot.model.advice import INDENT, Command, Remedy, mention
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.generations import (
    MEMBERS,
    OTHERS,
    AppliedFile,
    Generation,
    Outdatedness,
    SettingChange,
)
from etcdpilot.planning.checks.applied_files import edit_lines

THIS_COPY = Command("state take-over --this-copy")
# With other values of these keys, etcdpilot may not find the members, or cannot log in.
HOW_TO_REACH = ("members", "tls", "auth", "hosts")


def outdated_state(
    wanted: ClusterSpec, own: Generation | None, newest: Generation, differing: Sequence[str]
) -> Outdatedness:
    """Explain that this state is older than the hosts' generation, and how to get the new one.

    `differing` names the parts of the state that differ. It is empty if the change has not ended.
    """
    has = f"generation {own.number}" if own else "an earlier one"
    if own is not None and own.number >= newest.number:
        has = "another one"
    why = f"The hosts have generation {newest.number} ({newest.made}). This state has {has}."
    if named := tuple(each for each in differing if each != OTHERS):
        why += f" They differ in {listed(named)}."
    elif not differing:
        why += " That change is not finished."
    is_shared = wanted.state is not None and bool(wanted.state.signed_by)
    remedy = way_to_newer_version(newest) if is_shared else way_to_newer_state(wanted, newest)
    if wanted.abilities.follows_manager and differing:
        remedy = Remedy(
            "The cluster was restored from another machine. To take its state from the nodes again:",
            SpecEdit("adopted.cluster-id", newest.cluster_ids[-1]),
        )
    return Outdatedness(
        f"The state of {wanted.name} {'in the store' if is_shared else 'on this machine'} is outdated.",
        why,
        remedy,
        misleads=list(differing) != [OTHERS],
        may_have_moved=not differing or MEMBERS in differing,
    )


def missing_passwords(wanted: ClusterSpec, newest: Generation) -> Outdatedness:
    """Explain that this machine lacks the state with the users' passwords, and how to get it."""
    return Outdatedness(
        f"This machine lacks the state of {wanted.name}.",
        "It has the passwords of users, which cannot be read from the hosts. The hosts have "
        f"generation {newest.number} ({newest.made}).",
        way_to_newer_state(wanted, newest),
        misleads=not wanted.encrypted,
        may_have_moved=False,
    )


def way_to_newer_state(wanted: ClusterSpec, newest: Generation) -> Remedy:
    """Advise how to get the newest state from the machine that made it, or to take over."""
    host = newest.made.host
    from_backup = Remedy(
        "If that machine is lost, take over with the copy in the newest backup:",
        Command("state take-over --decrypt-with FILE"),
    )
    return Remedy(
        f"Export the state on {host}, and import it here:",
        Command("state export FILE", remark=f"on {host}"),
        Command("state import FILE"),
        from_backup if wanted.backup and wanted.backup.recovery_key else "",
        "If the newer state is lost for good, take over with what this machine has:",
        THIS_COPY,
    )


def way_to_newer_version(newest: Generation) -> Remedy:
    """Advise how to bring a shared state in a store back to its newest version.

    Unless the applied file shows that the newest change used the store, it also says how to import
    the state from the machine that made it.
    """
    was_shared = newest.file is not None and "state.signed-by" in newest.file.settings
    unshared = (
        f"If {newest.made.host} made that change with a state directory of its own, run {mention('state export FILE')} "
        f"there, with a cluster file without the section `state`. Then run {mention('state import FILE')} here. If that "
        f"machine has used the store since, run {mention('state import DIR/before-sharing-1')} there, where DIR is its "
        "state directory."
    )
    return Remedy(
        f"If the store was rolled back, run this on {newest.made.host}, which has the newer state:",
        Command("state revert"),
        "If somebody has gone back to an earlier version, find the newer one, and put it back:",
        Command("state history"),
        Command("state revert VERSION"),
        "" if was_shared else unshared,
        "To go on with the state that is in the store:",
        THIS_COPY,
    )


def outdated_file(
    name: str, applied: AppliedFile, edits: Sequence[SettingChange], *, can_revert: bool = True
) -> Outdatedness:
    """Explain that the cluster file would revert applied changes, and how to update it."""
    revert = Remedy(
        "If you want to revert these changes:",
        Command("plan --allow-revert"),
        Command("apply --allow-revert"),
    )
    return Outdatedness(
        f"{name} is older than the cluster file that was applied last.",
        f"It would revert changes up to this one: {applied.made}.",
        Remedy(way_to_newer_file(name, edits), revert if can_revert else ""),
        misleads=any(each.key.startswith(HOW_TO_REACH) for each in edits),
        may_have_moved=any(each.key.startswith(("members", "hosts")) for each in edits),
    )


def way_to_newer_file(name: str, edits: Sequence[SettingChange]) -> Remedy:
    """Advise to pull the newer cluster file, or to make these edits by hand."""
    return Remedy(
        f"Get the newer file, for example with git pull. Or make this edit in {name}:",
        *(f"{INDENT}{line}" for line in edit_lines(edits)),
    )
