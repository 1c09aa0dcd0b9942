"""Tells members that hang from those that are busy, while a step waits for their answers."""

from dataclasses import dataclass, field

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.waits import size_on_host, time_for_data
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.scripts.failed_start_scripts import GLANCE, arguments
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.state.member_state import Port
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.observing.members.suspension import stands_still
from etcdpilot.observing.probes.ports import ask_peer
from etcdpilot.platforms.platform_registry import platform_of

FROZEN_SECONDS = 8.0
STUCK_SECONDS = 30.0
# $1 a process. Prints a line with its page faults and its processor time, which counts in ticks of
# 10 ms. The other lines change whenever it runs at all.
ACTIVITY = r"""
sed 's/.*) //' "/proc/$1/stat" | cut -d ' ' -f 8-13
grep -hs ctxt_switches "/proc/$1"/task/*/status || :
"""
WATCH_SECONDS = 2  # before a suspended member is killed


async def restart_if_suspended(name: str, host: HostObservation, context: StepContext) -> None:
    """A former leader that is resumed finds its leases expired, and has their keys deleted,
    although the clients have renewed them at the new leader."""
    driver = context.driver(name)
    if not (host.process and host.process.is_suspended):
        return
    if await has_only_copy(name, context):
        return  # the others may yet form a quorum
    if await stands_still(context.wanted.machine(name), host.process.pid, driver, WATCH_SECONDS):
        context.tell(f"{name} is suspended (SIGSTOP), so it is restarted.")
        await driver.restart()


async def has_only_copy(name: str, context: StepContext) -> bool:
    """Tell whether its process has deleted data open, and no quorum has its writes."""
    if not context.wanted.abilities.has_shell:
        return False
    driver = context.driver(name)
    asked = arguments(driver.member_location())
    said = answers(await driver.run_script("looking at its etcd", GLANCE, *asked))
    return bool(said["detached"]) and not (await context.membership()).quorum.holds


async def require_lasting_data(name: str, context: StepContext) -> None:
    if await has_only_copy(name, context):
        raise ClusterFailed(
            f"{name} hangs, but is not restarted.",
            why="Its data was deleted, and only its process still has it.",
            remedy="See how to save it: " + Command("doctor"),
        )


@dataclass
class HangDetector:
    context: StepContext
    _first_seen: dict[tuple[str, bytes | int], float] = field(default_factory=dict)

    async def hangs(self, name: str) -> bool:
        """Tell whether this member makes no progress, and a restart cannot cost the quorum.

        If even its own host gets no answer from its peer port, it does not vote. It then loads its
        data, which keeps its process active, or it is frozen. One that barely runs gets longer.
        Any other member may defragment, or receive a snapshot: that changes the size of its files,
        and takes time by their size.
        """
        context = self.context
        host = await context.driver(name).inspect()
        if host.process is None or host.is_stopping:
            return False
        if activity := await self._activity_if_mute(name, host.process.pid):
            is_frozen = self._seconds_with(name, activity) >= FROZEN_SECONDS
            return is_frozen or self._seconds_with(name, activity.splitlines()[0]) >= STUCK_SECONDS
        overdue = min(
            self._seconds_with(name, await size_on_host(name, context)) - STUCK_SECONDS,
            host.machine.clock - host.started - context.wanted.abilities.start_seconds,
        )
        if overdue < 0 or overdue < await time_for_data(context, name):
            return False
        members = await context.membership()
        is_unready = platform_of(context.wanted).is_unready(host)
        return name in members.unusable and (is_unready or members.directly_reached.quorum.holds)

    def _seconds_with(self, name: str, sign: bytes | int) -> float:
        now = self.context.clock.monotonic()
        return now - self._first_seen.setdefault((name, sign), now)

    async def _activity_if_mute(self, name: str, pid: int) -> bytes:
        """Return nothing if its peer port answers, or if there is no /proc to read, as in a pod."""
        driver = self.context.driver(name)
        url = MemberUrl.parse(self.context.wanted.machine(name).advertise_peer_urls[0])
        try:
            activity = await driver.run_script("reading the state of etcd", ACTIVITY, str(pid))
            answer = await ask_peer(await driver.route_to(url), None, scaled(1.0))
        except HostFailed:
            return b""
        return activity if answer.port is Port.HANGS else b""
