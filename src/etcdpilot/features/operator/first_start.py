"""Decides whether a new resource starts empty or from a backup, as `spec.start` says."""

from contextlib import AsyncExitStack
from typing import Any

from etcdpilot.backups.keyring import KEY_FILES
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.requests import read_request
from etcdpilot.features.operator.sources import source_of
from etcdpilot.features.operator.status_writer import ResourceReport, StatusDialog
from etcdpilot.kube.interface import CLAIM, STATEFUL_SET
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.pods import CLUSTER_LABEL
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import unfinished
from etcdpilot.state.sealed_copy import is_for_age, private_key_for
from etcdpilot.workflows.backup.restore import restoring
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.context.named_secrets import keep_copy, read_secret
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.context.store_survey import survey_stores
from etcdpilot.workflows.state.lost_site import find_site_state, is_site_lost
from etcdpilot.workflows.state.stored_states import StateRequest

STORE_SECONDS = 60.0
CHOICE = "To let the operator start it, set `spec.start.from` to `latest` or `empty`."


async def settle_first_start(report: ResourceReport, cluster: SelectedCluster) -> None:
    """Return if `apply` may follow. Refused if a person has to choose first."""
    start = report.resource["spec"].get("start") or {}
    if start.get("from") == "empty" or not await is_unbuilt(report, StateFolder(cluster.state)):
        return
    survey = await survey_stores(cluster.wanted, cluster.state, seconds=STORE_SECONDS)
    if source := start.get("from"):
        report.write({"startedFrom": source})
        words = " ".join(await survey.newest(STORE_SECONDS)) if source == "latest" else source
        await restore_first(report, cluster, start, words)
    elif survey.stores or survey.unknown:
        what = f"{cluster.wanted.name} is not created, because it may have backups."
        raise Refused(what, remedy=Remedy(await survey.advice(), CHOICE), code="TOOL-004")


async def is_unbuilt(report: ResourceReport, state: StateFolder) -> bool:
    """Tell whether there is no data that a restore could replace, so that it needs no approval."""
    identity, is_ours = state.identity(), "startedFrom" in report.status
    if "clusterID" in report.status:
        return False
    if is_ours and unfinished(state):
        return True
    kind = STATEFUL_SET if identity is None or is_ours else CLAIM
    labels = f"{CLUSTER_LABEL}={report.name.name}"
    return not await report.api.list(kind, report.name.namespace, labels=labels)


async def restore_first(
    report: ResourceReport, cluster: SelectedCluster, start: dict[str, Any], words: str
) -> None:
    public = cluster.wanted.backup.recovery_key if cluster.wanted.backup else ""
    name = start.get("secret")
    secret = await read_secret(pods_of(cluster.wanted), name) if name else None
    key = (secret or {}).get("key", b"").decode(errors="replace").rstrip("\n")
    if not key and (name or public):
        raise SpecError("`spec.start.secret` must name a Secret with the private key in `key`.")
    async with AsyncExitStack() as stack:
        if key and (not public or is_for_age(public)):
            file = cluster.state / "start.key"
            keep_copy(file, f"{key}\n".encode())
            stack.callback(file.unlink)
            stack.callback(KEY_FILES.reset, KEY_FILES.set((str(file),)))
        if public and await is_site_lost(cluster):
            again = Command("restore {} --decrypt-with FILE", words.split())
            private = (key if is_for_age(public) else private_key_for(public, key),)
            request = StateRequest(private, again, lambda _: False, lambda x: log(str(x)), words)
            (await find_site_state(cluster, request, None)).install()
        before, snapshot = unfinished(StateFolder(cluster.state)), None
        if before is None or not before.started:
            source = source_of(read_request(f"restore {words}"), cluster)
            snapshot = (await stack.enter_async_context(source)).snapshot
        change = restoring(cluster.state, snapshot, RestoreOptions())
        await execute(cluster.file, cluster.state, change, StatusDialog(report))
