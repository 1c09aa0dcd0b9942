"""Tries new services while the members still run, and returns to the user's units if they fail."""

from collections.abc import Iterator

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.waits import answers
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.setup.service_trial import service_problem
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.steps.adoption_steps import TryServices
from etcdpilot.rendering.guard import guard_path
from etcdpilot.rendering.options import initial_cluster, member_options
from etcdpilot.rendering.unit import unit_path


async def try_services(step: TryServices, context: StepContext) -> None:
    await gather_all(*(try_service(name, step, context) for name in step.members))
    await gather_all(*(remember_own_unit(name, context) for name in step.with_own_units))


async def try_service(name: str, step: TryServices, context: StepContext) -> None:
    member = context.wanted.machine(name)
    service = member.service
    shell = (await context.hosts.ssh(name)).shell
    problem = await service_problem(shell, context.wanted, member, needs_of(name, step, context))
    if problem == "unknown":
        context.tell(
            f"The new service of {name} could not be tested. Continuing without that check."
        )
    elif problem:
        raise HostFailed(
            name,
            f"The new service of {name} could not {problem}. No member was stopped.",
            why=f"It would run as {service.user}, limited by the settings of its unit.",
            remedy=f"Correct the owner and the mode on {member.host}. If {service.user} has access outside a "
            f"sandbox, set `service.sandbox` of {name} to false in the cluster file. Then run this again.",
        )


def needs_of(name: str, step: TryServices, context: StepContext) -> Iterator[tuple[str, str]]:
    wanted, member = context.wanted, context.wanted.machine(name)
    options = member_options(wanted, member, initial_cluster(wanted, context.recorded))
    written = dict(step.written)[name]
    files = (path for option, path in options.items() if option.endswith("-file"))
    for path in dict.fromkeys((*files, guard_path(member))):
        if path.startswith("/"):
            yield ("reach" if path in written else "read"), path
    yield "reach", f"{member.paths.bin}/etcd"
    for path in filter(None, (member.paths.data, member.paths.wal)):
        yield ("renew" if step.replaces_data else "write"), path
    logs = options.get("log-outputs", "").split(",")
    yield from (("write", x) for x in logs if x.startswith("/") and not x.startswith("/dev/"))


async def remember_own_unit(name: str, context: StepContext) -> None:
    member = context.wanted.machine(name)
    modes = {unit_path(member): 0o644, member.paths.env_file: 0o600}
    coming = (FileToWrite(path, mode, "root", b"") for path, mode in modes.items())
    service, variables = await gather_all(*map(context.driver(name).previous, coming))
    if service is not None:
        context.own_units[name] = [service, variables] if variables else [service]


async def return_to_own_units(
    names: tuple[str, ...], failed: ClusterFailed, context: StepContext
) -> None:
    """Start the members that do not work with the units that they had. Else raise `failed`."""
    members = await context.membership()
    down = (x for x in names if not members.is_voting(x))
    returning = tuple(name for name in down if name in context.own_units)
    if not returning:
        raise failed
    for name in returning:
        await context.driver(name).configure(context.own_units.pop(name))
    await gather_all(*(context.driver(name).restart() for name in returning))
    context.tell(
        f"The previous unit runs {listed(returning)} again, because the new one has failed: "
        f"{failed.what} {failed.why}"
    )
    await answers(names, context)
