"""Prepares a restore after the loss of the hosts and the state."""

from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field

from etcdpilot.backups.catalogue import backups, is_foreign
from etcdpilot.backups.lineage import timeline_of
from etcdpilot.backups.state_labels import has_former_cas, label_of, successors
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.backups.store_urls import open_store
from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.errors import EtcdpilotError, Refused, SpecError
from etcdpilot.model.reports.known_backups import FORK_ADVICE
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import exported_records, import_state, is_unused_import
from etcdpilot.state.last_backup import predates_restore
from etcdpilot.state.lock import locked
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import ABOUT_HOSTS, FORMER, GENERATION, IMPORTING, REHEARSAL
from etcdpilot.state.restores import is_founding, unfinished
from etcdpilot.state.schedules import expects_backups
from etcdpilot.state.store import LAST_COPY_FILE, standing_in
from etcdpilot.workflows.change.state_in_backups import STORE_SECONDS, read_copy
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.shared_places import COPIED
from etcdpilot.workflows.context.store_survey import survey_stores, with_key
from etcdpilot.workflows.state import take_over
from etcdpilot.workflows.state.stored_states import (
    NoStateCopy,
    StateRequest,
    copy_for_lost_site,
    opened_states,
    without_hosts,
)
from etcdpilot.workflows.state.take_over import has_lost_shared_state

Teller = Callable[[Advice], None]


def knows_cluster(state: StateFolder) -> bool:
    if has_lost_shared_state(state) and not (state.root / LAST_COPY_FILE).exists():
        return False
    if state.read(IMPORTING):
        return False
    identity = state.identity()
    return bool(unfinished(state) or (identity and identity.formed))


def continues_without_state(cluster: Cluster) -> bool:
    """An interrupted restore may have begun a new lineage, to which its own backup is foreign."""
    return is_founding(StateFolder(cluster.state))


async def is_site_lost(cluster: Cluster) -> bool:
    """Tell whether the state is lost, and no host shows a member."""
    state = StateFolder(cluster.state)
    if not has_lost_shared_state(state) and knows_cluster(state):
        return False
    return not await take_over.cluster_ids_on_hosts(cluster.wanted)


async def has_import_for_empty_hosts(cluster: Cluster) -> bool:
    """Tell whether the state is an export that was only imported, and no host shows a member."""
    if not is_unused_import(StateFolder(cluster.state)):
        return False
    return not await take_over.cluster_ids_on_hosts(cluster.wanted)


async def has_only_old_export(
    cluster: Cluster, url: str | None, keys: Callable[[], tuple[str, ...]]
) -> bool:
    """Tell whether no host shows a member, and the store knows later CAs or a later restore."""
    wanted, state = cluster.wanted, StateFolder(cluster.state)
    if (
        not (wanted.backup and wanted.backup.recovery_key)
        or unfinished(state)
        or is_rehearsal(cluster)
    ):
        return False
    with suppress(EtcdpilotError):
        stored = await backups(store_of(wanted, state.root, url), wanted.name)
        if has_former_cas(state, stored) or successors(stored):
            return not await take_over.cluster_ids_on_hosts(wanted)
        for name, label in list(stored.state_copies.items())[-1:]:
            if label is None and not await take_over.cluster_ids_on_hosts(wanted):
                # The copy of an earlier release tells its CAs only when it is opened.
                copies = [(name, await read_copy(each, name)) for each in stored.by_store]
                opened = opened_states(copies, keys()).values()
                return any(label_of(each).replaces_cas_of(label_of(state)) for each in opened)
    return False


@dataclass
class SiteState:
    """The state with which a lost site is restored. Nothing is written until `install`."""

    cluster: Cluster
    request: StateRequest
    name: str = ""  # of the copy in the store; empty if none is used
    records: dict[str, bytes] = field(default_factory=dict, repr=False)
    read_only: tuple[str, ...] = ()  # the URLs of the stores, for a rehearsal
    forgets_hosts: bool = False  # those of an imported export are production's

    @property
    def rehearsal(self) -> dict[str, bytes]:
        content = REHEARSAL.content_of(self.read_only)
        return {REHEARSAL.name: content} if content else {}

    @property
    def changes_state(self) -> bool:
        state = StateFolder(self.cluster.state)
        return bool(self.records or self.read_only) or has_lost_shared_state(state)

    def assumed(self) -> AbstractContextManager[None]:
        """Let a plan see the state as it will be."""
        state = StateFolder(self.cluster.state)
        records = self.records or (exported_records(state) if knows_cluster(state) else {})
        if self.forgets_hosts:
            records = without_hosts(records, self.cluster.wanted)
        files = COPIED if self.cluster.wanted.tls.issuer.provided_files else ()
        return standing_in(state.root, records | self.rehearsal, files)

    def install(self) -> None:
        cluster, tell = self.cluster, self.request.tell
        take_over.share_again(cluster, tell)
        with locked(StateFolder(cluster.state), "restore", SystemClock().now()) as state:
            state.write(REHEARSAL, self.read_only)
            if self.records:
                records, words = self.records | self.rehearsal, map(str, self.request.again.words)
                import_state(state, cluster.wanted.name, records, self.name, tuple(words))
                tell(f"The state from {self.name} is in {cluster.places.whole} now.")
            elif self.forgets_hosts:
                kept = without_hosts(exported_records(state), cluster.wanted)
                # The generation is last: until it changes, the same command comes here again.
                for name in (*sorted(ABOUT_HOSTS), GENERATION.name):
                    state.write(file_record(name), kept.get(name))


async def find_site_state(
    cluster: Cluster, request: StateRequest, url: str | None, *, replaces: bool = False
) -> SiteState:
    """Choose a copy, if there is one, and a key. `replaces`: also if this machine has a state."""
    site = SiteState(cluster, request)
    if not request.private or (knows_cluster(StateFolder(cluster.state)) and not replaces):
        return site
    survey = await survey_stores(cluster.wanted, cluster.state, url, STORE_SECONDS)
    try:
        if survey.unknown and not survey.stores:
            raise SpecError("No backup can be read.", why="\n".join(survey.unknown))
        if survey.stores:
            site.name, site.records = await copy_for_lost_site(
                cluster.wanted, survey.stores, request
            )
    except NoStateCopy as error:
        request.tell(f"! {error.what}")
    except SpecError as error:
        wanted = cluster.wanted
        has_own_cas = wanted.issues_certificates and wanted.adopted is None
        is_only_for_team = wanted.state is not None and not has_own_cas
        if is_only_for_team or not (wanted.backup and wanted.backup.recovery_key):
            request.tell(f"! {error.what}")  # the plan refuses if that would cost the CAs
            return site
        without = request.again.plus("--without-state")
        error.advice = Remedy(error.advice, "To restore with new CAs instead:", without)
        raise
    return site


def is_rehearsal(cluster: Cluster) -> bool:
    """Tell whether `restore --rehearse` has built this cluster."""
    return is_rehearsed(cluster.wanted, StateFolder(cluster.state))


def is_rehearsed(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether this state is a rehearsal's. That ends with a first store of its own."""
    read_only = state.read(REHEARSAL) if wanted.state is None else ()
    own = wanted.backup.store if wanted.backup else ""
    return bool(read_only) and (not own or open_store(own).url in read_only)


async def stores_of_rehearsal(cluster: Cluster, url: str | None) -> tuple[str, ...]:
    """Return their URLs. Refused if the rehearsal could touch what the real cluster uses."""
    wanted = cluster.wanted
    if is_rehearsal(cluster):
        return StateFolder(cluster.state).read(REHEARSAL)
    is_shared = wanted.state is not None or wanted.consumers
    if is_shared or not (await is_site_lost(cluster) or await has_import_for_empty_hosts(cluster)):
        raise Refused(
            "A rehearsal needs empty hosts, no state that is in use, and no `state` or `consumers` in the cluster file.",
            why="Otherwise it would change the real cluster or its clients. Nothing was changed.",
            remedy=Remedy(
                "Copy the cluster file into a new directory, give it spare hosts, and repeat this there.",
                f"Without a recovery key, first run {mention('state import FILE')} there.",
                "To test only the data, on this machine:",
                Command("backup drill"),
            ),
            code="BAK-021",
        ).with_facts(topic="rehearsal")
    places = [url, *(each.store for each in (wanted.backup.stores if wanted.backup else ()))]
    return tuple(open_store(each).url for each in places if each)


async def warn_of_other_cas(
    cluster: Cluster, store: SnapshotStore, word: str, again: Command, tell: Teller
) -> None:
    """Say how to get the CAs too, if a restore is from another cluster whose state is stored."""
    wanted = cluster.wanted
    if not (wanted.issues_certificates and wanted.backup and wanted.backup.recovery_key):
        return
    stored = await backups(store, wanted.name)
    meant = [x for x in stored.manifests if x.name.partition("/")[2] in word] or stored.own
    names = tuple(each.name for each in meant)
    has_state = any(each.endswith(".state") and each.startswith(names) for each in stored.files)
    if has_state and all(is_foreign(store, each) for each in meant):
        again = with_key(again.option("--lineage", timeline_of(meant[-1])), wanted.backup)
        tell("! This cluster keeps its own CAs, so the other one's clients need new certificates.")
        tell(Remedy("  If that one was lost, restore it with its CAs:", Command("destroy"), again))


def backup_task(cluster: Cluster) -> Remedy:
    """Ask for a backup after a restore or recovery, if this cluster has any, or should."""
    state = StateFolder(cluster.state)
    has_backups = expects_backups(cluster.wanted, state) or predates_restore(state)
    if is_rehearsal(cluster) or not has_backups:
        return Remedy()
    return "If this is the data that you want, back it up: " + Command("backup save")


def closing_advice(cluster: Cluster) -> Remedy:
    """Say what the stores need after a restore."""
    if is_rehearsal(cluster):
        return Remedy(
            "This is a rehearsal: the stores were only read. To end it:", Command("destroy")
        )
    saving = backup_task(cluster)
    old_one_may_run = any(each.may_run for each in StateFolder(cluster.state).read(FORMER)[-1:])
    if not (saving and old_one_may_run):
        return saving
    return Remedy(
        "! The old cluster was not seen, so its backups do not expire.", FORK_ADVICE, saving
    )
