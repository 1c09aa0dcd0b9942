"""The kept versions of a shared state, and the way back to one."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.reports.shared_state_results import RevertPlan, StateVersion
from etcdpilot.model.store_errors import WriteConflict
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import is_exported
from etcdpilot.state.journal import ABOUT_STATE, Journal
from etcdpilot.state.lock import locked, this_process, user
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import NEVER_REVERTED
from etcdpilot.state.shared_document import SharedDocument, records_in
from etcdpilot.state.shared_problems import StateFault
from etcdpilot.state.vault import Vault, VaultSight, name_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.state.share import shared_records, with_entry

REPAIRED = (
    StateFault.DAMAGED,
    StateFault.ROLLED_BACK,
    StateFault.NOT_SIGNED,
    StateFault.OTHER_KEYS,
    StateFault.EMPTY,
)
HISTORY = Remedy("To see the versions that are kept:", Command("state history"))


def kept_versions(chosen: Cluster) -> tuple[StateVersion, ...]:
    """The oldest first. The last is the present one, or the one that would replace it."""
    vault = shared_records(chosen).vault
    newest = newest_intact(vault, vault.look())
    names = set(vault.kept_names())
    return tuple(x for x in newest.versions if name_of(x) in names or x == newest.version)


def newest_intact(vault: Vault, sight: VaultSight) -> SharedDocument:
    if sight.problem is None:
        assert sight.stored is not None
        return sight.stored
    if sight.problem.fault not in REPAIRED:
        raise sight.problem
    found = (sight.copy, next(vault.authentic_versions(), None))
    intact = [each for each in found if each is not None and vault.is_authentic(each)]
    if not intact:
        raise Refused(
            sight.problem.what,
            why="Neither the state store nor this machine has an intact version that your key decrypts.",
            remedy=Remedy(
                "Check the cluster file and your key. Or run this on the machine that made the last change:",
                Command("state revert"),
            ),
            code="TOOL-006",
        )
    first, last = intact[0], intact[-1]
    return last if last.follows(first) and not first.follows(last) else first


def revert(
    chosen: Cluster, number: int | None, agree: Callable[[RevertPlan], None]
) -> RevertPlan | None:
    """Write the records of an earlier version as a new one. Without a number: those of the newest
    intact one. None if there is nothing to do."""
    store, now = shared_records(chosen), SystemClock().now()
    vault = store.vault
    with store.exclusive(this_process("state revert", now), now) as sight:
        base = newest_intact(vault, sight)
        target = base if number is None else version_numbered(vault, base, number)
        contents = reverted(base, target)
        if sight.problem is None and contents == base.contents:
            return None
        present = records_in((sight.stored or base).contents)
        then = records_in(contents)
        differing = (name for name in {*present, *then} if present.get(name) != then.get(name))
        plan = RevertPlan(
            vault.shelf.url,
            target.version,
            is_last_copy=sight.problem is not None and target is sight.copy,
            problem=sight.problem.what if sight.problem else "",
            differing=tuple(sorted(differing)),
        )
        agree(plan)
        for each in filter(None, (base, sight.stored)):
            vault.keep_if_missing(each)
        if sight.file is not None and sight.stored is None:
            with suppress(WriteConflict):
                vault.shelf.swap(f"replaced/{now:%Y%m%dT%H%M%SZ}.age", sight.file.content, None)
        step = f"Put version {target.version.number} of the state back"
        joined = replace(base, contents=contents, versions=versions_of(base, sight))
        store.replace_all(store.next_version(joined, with_entry(store, joined, step)))
        return plan


def versions_of(base: SharedDocument, sight: VaultSight) -> tuple[StateVersion, ...]:
    """With those that were written on top of a rolled-back state, so that no machine refuses."""
    others = (version for x in (sight.stored, sight.copy) if x for version in x.versions)
    by_run = {x.run: x for x in sorted((*others, *base.versions), key=lambda x: x.writes)}
    return tuple(sorted(by_run.values(), key=lambda each: (each.number, each.at)))


def version_numbered(vault: Vault, base: SharedDocument, number: int) -> SharedDocument:
    if number == base.version.number:
        return base
    listed = [each for each in base.versions if each.number == number]
    found = vault.kept(listed[-1]) if listed else None
    if found is None:
        raise SpecError(
            f"{vault.shelf.url} has no intact version {number} of the state.", remedy=HISTORY
        )
    return found


def reverted(base: SharedDocument, target: SharedDocument) -> dict[str, bytes]:
    """Notes stay as they are, unless the cluster was destroyed in between."""
    between = (x for x in base.versions if target.version.number <= x.number < base.version.number)
    if any(each.is_pinned for each in between):
        return dict(target.contents)
    kept = {name: each for name, each in base.contents.items() if not is_reverted(name)}
    return records_in(target.contents) | kept


def is_reverted(name: str) -> bool:
    return is_exported(name) and name not in {each.name for each in NEVER_REVERTED}


def remove_records(chosen: Cluster, names: Sequence[str], agree: Callable[[], None]) -> int:
    """Returns the number of the last version that has them."""
    store = shared_records(chosen)
    clock = SystemClock()
    with locked(StateFolder(chosen.state, store), "state remove", clock.now()) as state:
        before = store.sight().stored
        assert before is not None
        if missing := [name for name in names if name not in before.contents]:
            raise SpecError(
                f"There is no record {missing[0]} in {state.places.whole}.",
                remedy=f"Records: {', '.join(sorted(before.contents))}",
            )
        agree()
        for name in names:
            state.write(file_record(name), None)
        journal = Journal(state, run=ABOUT_STATE, by=state.places.author(user()))
        journal.write("done", f"Remove {', '.join(names)} from the state", clock.now())
        return before.version.number
