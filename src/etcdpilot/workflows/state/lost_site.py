"""Prepares a restore after the loss of the hosts and the state."""

from __future__ import annotations

from collections.abc import Callable

from etcdpilot.backups.catalogue import backups, is_foreign
from etcdpilot.backups.interface import SnapshotStore
from etcdpilot.backups.lineage import REQUESTED, UnclearLineage, timeline_of
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.observing.certificates.member_hosts import look_at_hosts
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.places import LAST_COPY_FILE
from etcdpilot.state.records import IMPORTING
from etcdpilot.state.restores import is_founding, unfinished
from etcdpilot.workflows.change.returned_members import HOST_SECONDS
from etcdpilot.workflows.change.state_in_backups import STORE_SECONDS
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.context.store_survey import survey_stores, with_key
from etcdpilot.workflows.state import take_over
from etcdpilot.workflows.state.take_over import NoStateCopy, StateRequest, has_lost_shared_state

Teller = Callable[[Advice], None]
AGAIN = Command("restore", again=True)


def knows_cluster(state: StateFolder) -> bool:
    if has_lost_shared_state(state) and not (state.root / LAST_COPY_FILE).exists():
        return False
    if state.read(IMPORTING):
        return False
    identity = state.identity()
    return bool(unfinished(state) or (identity and identity.formed))


def continues_without_state(cluster: SelectedCluster) -> bool:
    """An interrupted restore may have begun a new lineage, to which its own backup is foreign."""
    return is_founding(StateFolder(cluster.state))


async def is_site_lost(cluster: SelectedCluster) -> bool:
    """Tell whether the state is lost, and no host shows a member."""
    wanted, state = cluster.wanted, StateFolder(cluster.state)
    if not has_lost_shared_state(state) and knows_cluster(state):
        return False
    hosts = hosts_of(wanted)
    try:
        seen = await look_at_hosts(wanted, dict.fromkeys(wanted.names, ()), hosts, HOST_SECONDS)
    finally:
        await hosts.close()
    return not any(host.value.data.has_member for _, host in seen if isinstance(host, Known))


async def recover_state(cluster: SelectedCluster, request: StateRequest, url: str | None) -> None:
    """Bring the state back if there is a copy, and a key for it."""
    survey = await survey_stores(cluster.wanted, cluster.state, url, STORE_SECONDS)
    if survey.unknown and not survey.stores:
        raise SpecError("No backup can be read.", why="\n".join(survey.unknown))
    if not survey.stores:
        return
    if request.private and not knows_cluster(StateFolder(cluster.state)):
        try:
            name = await take_over.fetch_state(cluster, survey.stores, request, is_site_lost=True)
            request.tell(f"The state from {name} is in {cluster.places.whole} now.")
        except NoStateCopy as error:
            request.tell(f"! {error.what}")
        except SpecError as error:
            without = request.again.plus("--without-state")
            error.advice = Remedy(error.advice, "To restore with new CAs instead:", without)
            raise
    take_over.share_again(cluster, request.tell)
    if survey.has_changes and request.backup == "latest":
        request.tell("! To restore the recorded changes too: " + Command("restore --at latest"))


async def warn_of_other_cas(
    cluster: SelectedCluster, store: SnapshotStore, word: str, again: Command, tell: Teller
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


async def check_predecessor(
    cluster: SelectedCluster, url: str | None, tell: Teller, again: Command = AGAIN
) -> None:
    """Before `latest` is restored, name a cluster that has ended before this one began. Refuse if
    this one is empty: it was probably built by mistake, after the loss of the other."""
    if REQUESTED.get() or unfinished(StateFolder(cluster.state)):
        return None
    for store in (await survey_stores(cluster.wanted, cluster.state, url)).stores:
        stored = await backups(store, cluster.wanted.name)
        attribution = stored.attribution
        own = list(filter(attribution.own.owns, stored.manifests))
        others = [each for each in stored.manifests if not attribution.own.owns(each)]
        if not own or not others or others[-1].taken_at > own[0].taken_at:
            continue
        earlier, present = (attribution.lineage_of(timeline_of(x[-1])) for x in (others, own))
        what = f"{store.url} also has backups of an earlier cluster with this name."
        to_earlier = again.option("--lineage", earlier)
        if any(each.keys for each in own):
            return tell(Remedy(f"! {what} To restore that one instead:", to_earlier))
        to_present = again.option("--lineage", present)
        raise UnclearLineage(
            f"{what} Nothing was changed.",
            why="The snapshots of the present cluster have no keys.",
            remedy=Remedy("Restore the earlier one:", to_earlier, "Or this one:", to_present),
        )
