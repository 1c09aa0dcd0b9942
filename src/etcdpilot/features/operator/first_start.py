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
from etcdpilot.model.spec.backups import BackupSpec
from etcdpilot.model.spec.pods import CLUSTER_LABEL
from etcdpilot.model.spec.resources import ResourceName
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import unfinished
from etcdpilot.state.sealed_copy import is_for_age, private_key_for
from etcdpilot.workflows.backup.restore import restoring
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.context.named_secrets import keep_copy, read_secret
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.context.store_survey import (
    StoreSurvey,
    chains_without_state,
    survey_stores,
)
from etcdpilot.workflows.state.lost_site import find_site_state, is_site_lost
from etcdpilot.workflows.state.stored_states import StateRequest

STORE_SECONDS = 60.0
EMPTY = "To start without that data, set `spec.start.from` to `empty`."


async def settle_first_start(report: ResourceReport, cluster: SelectedCluster) -> None:
    """Return if `apply` may follow. Refused if a person has to choose first."""
    start = report.resource["spec"].get("start") or {}
    if start.get("from") == "empty" or not await is_unbuilt(report, StateFolder(cluster.state)):
        return
    survey = await survey_stores(cluster.wanted, cluster.state, seconds=STORE_SECONDS)
    if source := start.get("from"):
        await require_known_signer(report.name, survey, source)
        report.write({"startedFrom": source})
        words = " ".join(await survey.newest(STORE_SECONDS)) if source == "latest" else source
        await restore_first(report, cluster, start, words)
    elif survey.stores or survey.unknown:
        what = f"{cluster.wanted.name} is not created, because it may have backups."
        found = (f"{store.url} has backups of this name." for store in survey.stores)
        why = "\n".join((*found, *survey.unknown))
        way = Remedy("Correct `spec.backup`, or the Secret of the store.")
        if survey.stores:
            way = start_advice(report.name, cluster.wanted.backup, "latest")
        raise Refused(what, why=why, remedy=Remedy(way, EMPTY), code="TOOL-004")


def start_advice(name: ResourceName, backup: BackupSpec | None, source: str) -> Remedy:
    """Return the commands that start the cluster from a backup."""
    if backup is None or not (backup.recovery_key or backup.keys.encrypt_to):
        return Remedy(
            "If that cluster was lost, restore it:", name.patch({"start": {"from": source}})
        )
    return Remedy(
        "If that cluster was lost, restore it. FILE has the private key:",
        name.in_namespace("create", "secret", "generic", "recovery", "--from-file=key=FILE"),
        name.patch({"start": {"from": source, "secret": "recovery"}}),
    )


async def require_known_signer(name: ResourceName, survey: StoreSurvey, source: str) -> None:
    """Refuse if the spec names none of the keys that have signed the backups. Without the state,
    the restore would report them as damaged or forged."""
    backup = survey.wanted.backup
    if backup is None or not survey.stores or not backup.keys.wants_signatures:
        return
    stored = await chains_without_state(survey.stores, name.name).backups()
    meant = [each for each in stored.manifests if each.name.endswith(source)] or stored.manifests
    signers = [each.signature.key for each in meant if each.signature]
    if not signers or not set(signers).isdisjoint(backup.keys.signed_by):
        return
    raise Refused(
        "The key that has signed the backups is not in `spec.backup.signed-by`.",
        why="Whoever can write to the store could have forged them, so a key from there proves nothing.",
        remedy=Remedy(
            "Add the `status.signer` of the lost resource. If you lack it, and trust the store:",
            name.patch({"backup": {"signed-by": [*backup.keys.signed_by, signers[-1]]}}),
        ),
        code="BAK-015",
    )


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
        raise SpecError(
            "`spec.start.secret` must name a Secret with the private key in `key`.",
            remedy=start_advice(report.name, cluster.wanted.backup, start["from"]),
        )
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
        if not unfinished(StateFolder(cluster.state)):
            has_cas = bool(StateFolder(cluster.state).authorities())
            report.write({"startedWithNewCAs": cluster.wanted.issues_certificates and not has_cas})
        before, snapshot = unfinished(StateFolder(cluster.state)), None
        if before is None or not before.started:
            source = source_of(read_request(f"restore {words}"), cluster)
            snapshot = (await stack.enter_async_context(source)).snapshot
        change = restoring(cluster.state, snapshot, RestoreOptions())
        await execute(cluster.file, cluster.state, change, StatusDialog(report))
