"""Decides whether a new resource starts empty, from a backup, or from earlier volumes."""

from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

from etcdpilot.backups.keyring import KEY_FILES
from etcdpilot.backups.verification import UnclearLatest
from etcdpilot.drivers.pod_claims import Claim
from etcdpilot.features.operator.approval import approval_in
from etcdpilot.features.operator.conditions import StatusProblem, approval_needed
from etcdpilot.features.operator.earlier_volumes import (
    STORE_SECONDS,
    VOLUMES,
    copy_name,
    earlier_claims,
    last_used,
    newest_volume,
    require_unused,
    set_aside,
)
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.requests import KEPT_CLAIM, RESTORE, read_request
from etcdpilot.features.operator.restore_sources import source_of
from etcdpilot.features.operator.status_writer import ResourceReport, StatusDialog
from etcdpilot.kube.api_types import CLAIM, STATEFUL_SET
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.backup_settings import BackupSpec
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, DATA_LABEL, ClaimState
from etcdpilot.model.spec.resources import REQUEST, ResourceName
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import under_way, unfinished
from etcdpilot.state.sealed_copy import is_for_age, private_key_for
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.backup.snapshot_restore import restoring
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.named_secrets import keep_copy, read_secret
from etcdpilot.workflows.context.store_survey import (
    StoreSurvey,
    chains_without_state,
    survey_stores,
)
from etcdpilot.workflows.state.lost_site import find_site_state, is_site_lost
from etcdpilot.workflows.state.stored_states import StateRequest

EMPTY = "To start without that data, set `spec.start.from` to `empty`."


async def settle_first_start(
    report: ResourceReport, cluster: Cluster, failures: Sequence[StatusProblem]
) -> None:
    """Return if `apply` may follow. Refused if a person has to choose first.

    This is the one place that decides whether a name may start empty. `failures` are those of this
    round's request.
    """
    state = StateFolder(cluster.state)
    if not await is_unbuilt(report, state):
        return
    start = report.resource["spec"].get("start") or {}
    source = start.get("from")
    if source in (None, "empty"):
        require_no_requested_restore(report, failures)
    claims = [] if unfinished(state) else await earlier_claims(report)
    if source is None or report.status.get("startedFrom") != source:
        require_chosen_volumes(report.name, claims, source)
    if source is None:
        await require_no_backups(report.name, cluster)
    elif source == VOLUMES or KEPT_CLAIM.fullmatch(source):
        await require_unused(report, claims)
        volume = await chosen_volume(report, cluster, claims, source)
        await set_aside(report, claims)
        # The state that knew its cluster ID is gone.
        await restore_first(report, cluster, start, f"{volume} --of-another-cluster")
    elif source != "empty":
        survey = await survey_stores(cluster.wanted, cluster.state, seconds=STORE_SECONDS)
        await require_known_signer(report.name, survey, source)
        report.write({"startedFrom": source})
        words = " ".join(await survey.newest(STORE_SECONDS)) if source == "latest" else source
        try:
            await restore_first(report, cluster, start, words)
        except UnclearLatest as error:
            error.advice = error.advice.replacing(partial(as_start, report.name))
            raise


def as_start(name: ResourceName, restore: Command) -> Command:
    """Return the edit that starts from the same data. A request would lack `start.secret`."""
    return name.patch({"start": {"from": " ".join(map(str, restore.arguments))}})


async def chosen_volume(
    report: ResourceReport, cluster: Cluster, claims: Sequence[Claim], source: str
) -> str:
    """Name the volume to start from. The status keeps it, so an interruption changes no choice."""
    if report.status.get("startedFrom") != source:
        volume = await newest_volume(report.name, cluster, claims) if source == VOLUMES else source
        report.write({"startedFrom": source, "startedFromVolume": volume})
    return str(report.status["startedFromVolume"])


def require_no_requested_restore(report: ResourceReport, failures: Sequence[StatusProblem]) -> None:
    """Refuse an empty start while a restore is asked for, also if that request fails."""
    name, asked = report.name, report.annotation(REQUEST)
    if asked.split()[:1] != [RESTORE] or "finishedRequest" in report.status:
        return
    waiting = approval_needed(approval_in(report.resource), name)
    raise Refused(
        f"{name.name} is not created, because a restore is requested.",
        remedy=Remedy(
            *(failure.instruction for failure in failures),
            waiting.message,
            "To withdraw the request:",
            name.annotate(REQUEST, None),
        ),
        code="TOOL-004",
    )


def require_chosen_volumes(name: ResourceName, claims: Sequence[Claim], source: str | None) -> None:
    """Refuse to start without the data of these volumes, unless a person has given it up.

    A `start` may be left in the spec from an earlier recovery. So it gives up only volumes that are
    set aside.
    """
    if not claims or source == VOLUMES:
        return
    current = [claim for claim in claims if claim.state is ClaimState.CURRENT]
    if source is not None and (not current or source in map(copy_name, current)):
        return
    labels = f"{CLUSTER_LABEL}={name.name}"
    aside = f"{DATA_LABEL}={ClaimState.ASIDE.value}"
    giving_up = Remedy(
        "To start without their data, first set them aside:",
        name.in_namespace("label", "pvc", "-l", labels, aside, "--overwrite"),
    )
    raise Refused(
        f"{name.name} is not created, because volumes have data of this name.",
        why=f"It last ran with {listed(tuple(map(copy_name, last_used(claims))))}.",
        remedy=Remedy(
            "To start with the newest data that they have:",
            name.patch({"start": {"from": VOLUMES}}),
            giving_up if current else "",
            "For other data, set `spec.start.from` to `latest`, a backup's name, or `empty`.",
        ),
        code="TOOL-004",
    )


async def require_no_backups(name: ResourceName, cluster: Cluster) -> None:
    """Refuse an empty start if a store has backups of this name, or cannot be read."""
    survey = await survey_stores(cluster.wanted, cluster.state, seconds=STORE_SECONDS)
    if not (survey.stores or survey.unknown):
        return
    what = f"{cluster.wanted.name} is not created, because it may have backups."
    found = (f"{store.url} has backups of this name." for store in survey.stores)
    why = "\n".join((*found, *survey.unknown))
    way = Remedy("Correct `spec.backup`, or the Secret of the store.")
    if survey.stores:
        way = start_advice(name, cluster.wanted.backup, "latest")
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
        why="Whoever can write to the backup store could have forged them, so a key from there proves nothing.",
        remedy=Remedy(
            "Add the `status.signer` of the lost resource. If you lack it, and trust the backup store:",
            name.patch({"backup": {"signed-by": [*backup.keys.signed_by, signers[-1]]}}),
        ),
        code="BAK-015",
    )


async def is_unbuilt(report: ResourceReport, state: StateFolder) -> bool:
    """Tell whether there is no data that a restore could replace, so that it needs no approval."""
    identity, is_ours = state.identity(), "startedFrom" in report.status
    if "clusterID" in report.status:
        return False
    if unfinished(state):
        return is_ours
    namespace, labels = report.name.namespace, f"{CLUSTER_LABEL}={report.name.name}"
    if identity is None or is_ours:
        return not await report.api.list(STATEFUL_SET, namespace, labels=labels)
    in_use = f"{labels},{DATA_LABEL}={ClaimState.CURRENT.value}"
    return not await report.api.list(CLAIM, namespace, labels=in_use)


async def restore_first(
    report: ResourceReport, cluster: Cluster, start: dict[str, Any], words: str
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
        if not under_way(StateFolder(cluster.state)):
            has_cas = bool(StateFolder(cluster.state).authorities())
            report.write({"startedWithNewCAs": cluster.wanted.issues_certificates and not has_cas})
        before, snapshot = unfinished(StateFolder(cluster.state)), None
        if before is None or not before.started:
            source = source_of(read_request(f"restore {words}"), cluster)
            snapshot = (await stack.enter_async_context(source)).snapshot
        change = restoring(cluster.state, snapshot, RestoreOptions())
        await execute(cluster, change, StatusDialog(report))
