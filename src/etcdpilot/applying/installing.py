"""Installs etcd on hosts. Releases are downloaded and verified on this machine."""

import asyncio
import posixpath
from collections.abc import Iterator
from copy import replace
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.last_runs import record_next_release
from etcdpilot.applying.rollback import keep_programs
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.drivers.host_facts import question_for, version_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.host_interface import Binaries
from etcdpilot.hosts.setup.install_etcd import can_install_own, hash_in_advance, install_own
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.releases import OLDEST_LINE, warnings_when_building
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.spec.cluster_spec import Automatic, ClusterSpec
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import InstallBinaries
from etcdpilot.releases.binaries import is_here, provide, provide_now, require_release
from etcdpilot.releases.glibc import ASK_GLIBC, parse_glibc, require_glibc, runs_with
from etcdpilot.releases.local_binaries import FROM_PACKAGES, programs_on_path


async def install(step: InstallBinaries, context: StepContext) -> None:
    if len(step.members) == 1 and step.members[0] in context.to_start:
        await keep_programs(step.members[0], context)
    await gather_all(*(install_on(name, step.version, context) for name in step.members))


async def install_on(name: str, version: str, context: StepContext) -> None:
    """A previous release is still on the host, even if the source no longer has it."""
    member = context.wanted.machine(name)
    host = await context.hosts.host(name)
    if kept := await kept_programs(name, version, context.wanted, context.hosts):
        await record_next_release(name, Version.parse(version), "", context)
        await host.point_to(kept, member.paths.bin)
        return
    if own := await own_programs(name, version, context.wanted, context.hosts):
        await record_next_release(name, Version.parse(version), "", context)
        binaries = Binaries(version, own, member.paths.library, member.paths.bin)
        await install_own((await context.hosts.ssh(name)).shell, binaries)
        return
    directory = await programs_for(name, version, context.wanted, context.hosts)
    # If a member ends, systemd starts it with the installed release.
    await record_next_release(name, Version.parse(version), "", context)
    await host.install(Binaries(version, str(directory), member.paths.library, member.paths.bin))


async def kept_programs(name: str, version: str, wanted: ClusterSpec, hosts: ClusterHosts) -> str:
    """Return the directory in which a member's host still has this previous release, or ""."""
    if Version.parse(version) == wanted.version:
        return ""
    for library in wanted.machine(name).paths.libraries:
        kept = f"{library}/etcd-{version}"
        if await holds(kept, version, name, wanted, hosts):
            return kept
    return ""


async def own_programs(name: str, version: str, wanted: ClusterSpec, hosts: ClusterHosts) -> str:
    """The directory on its host from which an adopted member runs this old release; empty if there
    is none. Most of these releases have no published digest, so no download could be verified."""
    is_old = Version.parse(version).line < OLDEST_LINE
    if not (is_old and wanted.adopted and isinstance(wanted.source, Automatic)):
        return ""
    process = (await driver_of(wanted, name, hosts).inspect()).process
    directory = posixpath.dirname(process.executable) if process else ""
    if directory and await can_install_own((await hosts.ssh(name)).shell, directory):
        return directory if await holds(directory, version, name, wanted, hosts) else ""
    return ""


async def holds(
    directory: str, version: str, name: str, wanted: ClusterSpec, hosts: ClusterHosts
) -> bool:
    member, host = wanted.machine(name), await hosts.host(name)
    question = replace(question_for(wanted, member, ()), etcd=f"{directory}/etcd")
    return version_of((await host.look(question)).version) == Known(Version.parse(version))


def source_refusals(wanted: ClusterSpec, agreed: Plan) -> Iterator[Refusal]:
    """If the source is a directory of this machine without the needed release."""
    if wanted.version is None:
        return
    try:
        if wanted.abilities.runs_binaries_in_place:
            if any(Trait.STARTS in step.traits for step in agreed.bare_steps):
                require_release(Path(wanted.members[0].paths.bin), wanted.version)
        elif receivers(wanted, agreed) and is_here(wanted.source):
            provide_now(wanted.source, wanted.version, "")
    except SpecError as error:
        yield Refusal(error.what, error.why or "No host was changed.", error.advice, "REF-013")


async def fetch_programs(
    agreed: Plan, wanted: ClusterSpec, hosts: ClusterHosts, *, is_new_cluster: bool
) -> None:
    """Download the needed release before the first step. SpecError if the source does not have
    it."""
    version = str(wanted.version)
    names = [
        name
        for name in receivers(wanted, agreed)
        if not await own_programs(name, version, wanted, hosts)
    ]
    found = await gather_all(*(architecture_of(name, hosts) for name in names))
    for architecture in sorted(set(found)):
        try:
            directory = await provide(wanted.source, version, architecture)
        except SpecError as error:
            if is_new_cluster and isinstance(wanted.source, Automatic):
                error.advice = Remedy(offer_of_release_here(architecture), error.advice)
            raise
        hash_in_advance(str(directory))
        for name in names if may_be_packaged(directory) else ():
            await programs_for(name, version, wanted, hosts)


def offer_of_release_here(architecture: str) -> Remedy | None:
    """Name the release that this machine has, and the edit with which a new cluster takes it."""
    from etcdpilot.releases.automatic import release_here

    here = release_here(architecture)
    if here is None:
        return None
    return Remedy(
        f"This machine has etcd {here.version}, {here.source_text}.",
        *warnings_when_building(here.version),
        "To build the cluster with it, write this into the section `etcd` of the cluster file:\n"
        f"    version: {here.version}\nThen run:",
        Command("apply"),
    )


async def fetch_previous_programs(agreed: Plan, wanted: ClusterSpec, hosts: ClusterHosts) -> None:
    """Get each previous release that the plan installs, and that a host no longer has.

    Raise SpecError if the source does not have it, as after an edit that names the next release.
    """
    for step in agreed.steps_of(InstallBinaries):
        if step.version == str(wanted.version):
            continue
        for name in step.members:
            about = (name, step.version, wanted, hosts)
            if not (await kept_programs(*about) or await own_programs(*about)):
                await programs_for(*about)


def may_be_packaged(directory: Path) -> bool:
    """Tell whether these programs were unpacked from a package, or are installed here."""
    installed = (each.resolve().parent for each in programs_on_path("etcd"))
    return FROM_PACKAGES in directory.name or directory in installed


async def programs_for(name: str, version: str, wanted: ClusterSpec, hosts: ClusterHosts) -> Path:
    """Return programs that its host can run. Those of packages are built for this machine."""
    architecture = await architecture_of(name, hosts)
    directory = await provide(wanted.source, version, architecture)
    if not may_be_packaged(directory):
        return directory
    printed = await driver_of(wanted, name, hosts).run_script("asking for glibc", ASK_GLIBC)
    glibc = parse_glibc(printed)
    if isinstance(wanted.source, Automatic) and not runs_with(directory, glibc):
        from etcdpilot.releases.automatic import find_release

        other = await asyncio.to_thread(find_release, Version.parse(version), architecture, glibc)
        directory = other.directory
    require_glibc(directory, glibc, wanted.machine(name).host)
    return directory


def receivers(wanted: ClusterSpec, agreed: Plan) -> tuple[str, ...]:
    """Members whose hosts need the release of the cluster file."""
    installs = agreed.steps_of(InstallBinaries)
    new = (step.members for step in installs if step.version == str(wanted.version))
    return tuple(dict.fromkeys(name for members in new for name in members))


async def architecture_of(name: str, hosts: ClusterHosts) -> str:
    return await (await hosts.host(name)).architecture()
