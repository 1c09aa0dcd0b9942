"""Diagnoses a cluster whose state cannot be used, by what its members and their hosts say."""

from contextlib import AsyncExitStack, suppress
from copy import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import CLUSTER_UNOPENED, OPERATION_UNFINISHED
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import ManualTask
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.observing.certificates.member_hosts import look_at_hosts
from etcdpilot.observing.state_reading import credentials, open_connection
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.shared_problems import StateFault, StateProblem
from etcdpilot.workflows.change.returned_members import HOST_SECONDS
from etcdpilot.workflows.context.adopted_state import assume_member, copy_certificate
from etcdpilot.workflows.context.store_survey import survey_stores
from etcdpilot.workflows.doctor.own_hosts import hosts_as_evidence
from etcdpilot.workflows.doctor.patient_answers import ask_members


async def diagnose_unopened(wanted: ClusterSpec, root: Path, error: EtcdpilotError) -> Diagnosis:
    """Diagnose a cluster by its members and hosts alone, because `error` keeps us from its state.

    That error is the first finding, and the remedy of all others points to it, because every repair
    would end with it too. If no host has data, its advice also covers the stored backups.
    """
    hosts = hosts_of(wanted)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(hosts.close)
        state = StateFolder(Path(stack.enter_context(TemporaryDirectory(prefix="etcdpilot-"))))
        with suppress(EtcdpilotError, OSError):
            if own := credentials(StateFolder(root)):
                assume_member(state, own)
        if wanted.encrypted and wanted.abilities.uses_ssh and state.operator() is None:
            with suppress(EtcdpilotError):
                await copy_certificate(wanted, state, hosts)
        await hosts.routes.open()
        connection = open_connection(wanted, state, hosts.routes)
        stack.push_async_callback(connection.close)
        evidence = await ask_members(connection, wanted.roster)
        observed_hosts = await look_at_hosts(
            wanted, dict.fromkeys(wanted.names, ()), hosts, HOST_SECONDS
        )
    on_hosts = hosts_as_evidence(wanted, observed_hosts)
    diagnosis = diagnosis_of(replace(evidence, managed=True, hosts=on_hosts))
    has_data = any(
        host.value.data.has_member for _, host in observed_hosts if isinstance(host, Known)
    )
    is_importing = isinstance(error, Refused) and error.code == OPERATION_UNFINISHED
    can_revert = isinstance(error, StateProblem) and error.fault is StateFault.ROLLED_BACK
    if not (has_data or is_importing or can_revert):
        survey = await survey_stores(wanted, root)
        error.advice = Remedy(await survey.advice(), error.advice)
    first = Finding.error(CLUSTER_UNOPENED, CLUSTER, error.what, error.why, error.advice)
    later = (finding.instead("First solve TOOL-007.") for finding in diagnosis.findings)
    unchecked = ("certificates, backups and the cluster file: see TOOL-007", *diagnosis.unchecked)
    step = ManualTask(first, Remedy(first.remedy), dict(error.facts))
    return replace(diagnosis, findings=(first, *later), unchecked=unchecked, next_step=step)
