"""Tells members that hang from those that are busy, while a step waits for their answers."""

from dataclasses import dataclass, field

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.waits import size_on_host, time_for_data
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.member_state import Port
from etcdpilot.observing.probes.ports import ask_peer
from etcdpilot.platforms.registry import platform_of

FROZEN_SECONDS = 8.0
STUCK_SECONDS = 30.0
# $1 a process. Prints its page faults and its processor time.
ACTIVITY = "sed 's/.*) //' \"/proc/$1/stat\" | cut -d ' ' -f 8-13"
# $1 a process. Prints something if it does not run at all. `cpulimit` suspends one only briefly.
STANDS_STILL = r"""
switches() { grep -hs ctxt_switches "/proc/$1"/task/*/status; }
[ "$(switches "$1")" != "$(sleep 0.2; switches "$1")" ] || echo yes
"""


async def restart_if_suspended(name: str, context: StepContext) -> None:
    """A former leader that is resumed finds its leases expired, and has their keys deleted,
    although the clients have renewed them at the new leader."""
    driver = context.driver(name)
    host = await driver.inspect()
    if host.process is None or not host.process.is_suspended:
        return
    pid = str(host.process.pid)
    if not (host.data.has_member or (await context.membership()).quorum.holds):
        context.tell(f"{name} is resumed: its data was deleted, and only its process still has it.")
        await driver.run_script("resuming etcd", 'kill -CONT "$1" || :', pid)
    elif await driver.run_script("reading the state of etcd", STANDS_STILL, pid):
        context.tell(f"{name} is suspended (SIGSTOP), so it is restarted.")
        await driver.restart()


@dataclass
class HangDetector:
    context: StepContext
    _first_seen: dict[tuple[str, bytes | int], float] = field(default_factory=dict)

    async def hangs(self, name: str) -> bool:
        """Tell whether this member makes no progress, and a restart cannot cost the quorum.

        If even its own host gets no answer from its peer port, it does not vote. It then loads its
        data, which keeps its process active, or it is frozen. Any other member may defragment, or
        receive a snapshot: that changes the size of its files, and takes time by their size.
        """
        context = self.context
        host = await context.driver(name).inspect()
        if host.process is None or host.is_stopping:
            return False
        if activity := await self._activity_if_mute(name, host.process.pid):
            return self._seconds_with(name, activity) >= FROZEN_SECONDS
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
