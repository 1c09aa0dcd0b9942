"""Gives running members a revocation list that takes access away, and notes members that leave."""

from etcdpilot.applying.changing_users import process_mark
from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.recorded_state import OpenWatches
from etcdpilot.model.steps.certificate_steps import RevokeCertificates
from etcdpilot.pki.revocation_lists import list_der
from etcdpilot.rendering.certificate_files import list_file
from etcdpilot.state.records import OPEN_WATCHES
from etcdpilot.state.watch_records import recorded_watches


async def revoke(step: RevokeCertificates, context: StepContext) -> None:
    """Write the list, and record the processes that may have connections from before.

    They are recorded first, because afterwards nothing else shows that they must restart. They are
    recorded again for a member that has restarted in between, with its old list.
    """
    await record_processes(step.members, context)
    await gather_all(*(write_list(name, step, context) for name in step.members))
    await record_processes(step.members, context)


async def write_list(name: str, step: RevokeCertificates, context: StepContext) -> None:
    file = list_file(context.wanted, context.wanted.member(name), step.revoked)
    content = FileToWrite(file.path, file.mode, file.owner, list_der(step.revoked))
    await context.driver(name).configure([content])


async def record_processes(names: tuple[str, ...], context: StepContext) -> None:
    """Add the present processes of these members to the record of open watches."""
    marks = await gather_all(*(process_mark(name, names, context) for name in names))
    earlier = recorded_watches(context.state)
    processes = dict(earlier.processes if earlier else ())
    processes |= {name: mark for name, mark in zip(names, marks, strict=True) if mark is not None}
    if processes:
        in_order = tuple(sorted(processes.items()))
        watches = OpenWatches(context.clock.now(), in_order, has_revoked=True)
        context.state.write(OPEN_WATCHES, watches)
