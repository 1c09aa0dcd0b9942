"""Gives each platform that rebuilds in place real data files, and a manager that takes notes."""

from contextlib import nullcontext
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import AsyncMock, Mock

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.hosts import lock_on_host
from etcdpilot.hosts.data_directory.disk_usage import MEASURE
from etcdpilot.hosts.data_directory.member_data import SEAL, MemberData
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.failed_start_scripts import GLANCE
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import LeftUnhealthy
from etcdpilot.model.next_step import Means, Repair
from etcdpilot.model.plans.events import Done
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.embedded_etcd import K3s
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.model.steps.restore_steps import SwitchToRestoredCluster
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign.chart_pod_repair import ChartMembers
from etcdpilot.workflows.repair.foreign.container_repair import ContainerMembers
from etcdpilot.workflows.repair.foreign.embedded import EmbeddedMembers
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.foreign.pod_volume_repair import ChartRepair
from etcdpilot.workflows.repair.foreign.service_repair import ServiceMembers
from etcdpilot.workflows.repair.foreign.stopped_data import StoppedByUser, repair_stopped
from etcdpilot.workflows.repair.rebuild import left_out_watch
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.support.doubles.objects_in_memory import ObjectsInMemory
from tests.unit.start_evidence import all_down
from tests.unit.workflows.repair.broken_clusters import cluster_of, diagnosed, fault
from tests.unit.workflows.repair.runs import unattended
from tests.unit.workflows.stopped_members import request, stopped_member

PLATFORMS = SERVICES, CONTAINERS, CHART, EMBEDDED, DIRECTORY = (
    "services",
    "containers",
    "chart",
    "k3s",
    "directory",
)
MANAGERS = {CONTAINERS: Engine(), EMBEDDED: K3s()}
WRITES = (request(4, b"precious", b"kept"),)
REBUILD = Repair(fault(), Remedy(), means=Means.DATA, move=Move(Cure.REBUILD))
# Scripts would wait for the disk, and look into each process and socket of the other tests.
IDLE_PROGRAMS = "sync() { :; }; pidof() { :; }; ss() { :; }\n"
GLANCE_AT_NO_PROCESS = GLANCE.replace("/proc/locks", "/dev/null")


class Machine(LocalMachine):
    """Is this machine under another name. Its lock, free space and systemd are pretended, and
    it does not see the members of other tests."""

    is_remote = True

    def __init__(self, name, site):
        super().__init__()
        self.name, self.site = name, site

    async def run(self, doing, script, *words, **options):
        if script in (lock_on_host.ACQUIRE, lock_on_host.RENEW, lock_on_host.RELEASE):
            return self.site.lock
        if script == MEASURE:
            return b"disk\0%d disk 9 9 %d 50%% /\0" % (1, self.site.free_kib) * 3
        if script.startswith("systemctl is-active"):
            return b"inactive"
        script = IDLE_PROGRAMS + script.replace(GLANCE, GLANCE_AT_NO_PROCESS)
        said = await LocalMachine().run(doing, script, *words, **options)
        if script.endswith(SEAL):
            self.site.after_staging()
        return said


@dataclass
class BrokenSite:
    """Has the stopped members `old` and `new` of one platform. `--data-dir` names only `old`."""

    platform: str
    folder: Path
    monkeypatch: object
    names: tuple = ("old", "new")
    notes: list = field(default_factory=list)
    options: dict = field(default_factory=dict)  # of all members
    changes: dict = field(default_factory=dict)  # of their installations
    seen: tuple = ()  # by the diagnosis
    lock: bytes = b"ours"
    free_kib: int = 1 << 30
    backup: Path | None = None
    api: ObjectsInMemory = field(default_factory=ObjectsInMemory)  # has the Lease of a chart
    steps_left: str = ""  # for the user of k3s

    def __post_init__(self):
        self.before_stop = self.after_stop = self.after_staging = lambda: None
        self.write(WRITES)
        patch = self.monkeypatch.setattr
        self.monkeypatch.setenv("XDG_STATE_HOME", str(self.folder / "state"))
        self.probe = AsyncMock(return_value=LostMemberProbes())
        patch(left_out_watch, "look_from", self.probe)
        patch(left_out_watch, "open_from_here", AsyncMock(return_value=set()))
        self.is_needed = AsyncMock(return_value=True)
        patch(ForeignMembers, "needs_rebuild", self.is_needed)
        patch(ForeignMember, "process", AsyncMock(return_value="7"))
        patch(ForeignMember, "stop", lambda member, **_: self.stop(member.installed.name))
        patch(ForeignMember, "start", lambda member: self.start(member.installed.name))
        patch(ForeignMember, "tell_engine", lambda member, _: self.start(member.installed.name))

    def write(self, requests, names=("old", "new")):
        for name in names:
            for file in self.folder.glob(f"{name}/member/*/*"):
                file.unlink()
            stopped_member(self.folder, name, 2, requests)

    async def stop(self, name):
        if not self.notes:
            self.before_stop()
        self.notes += [f"stop {name}"] * (f"stop {name}" not in self.notes)
        return True

    async def start(self, name="old"):
        self.notes += [f"start {name}"] * (f"start {name}" not in self.notes)

    def note_event(self, event):
        if isinstance(event, Done) and isinstance(event.step, SwitchToRestoredCluster):
            self.after_stop()

    def database(self, name="old"):
        return self.folder / name / "member/snap/db"

    def files(self):
        files = (each for each in self.folder.glob("[on]*/**/*") if each.is_file())
        return {each: each.stat().st_size for each in (*files, *self.folder.glob("*.db"))}

    def new_data(self):
        """Return the rebuilt database, or the snapshot that k3s is to restore."""
        if self.platform == EMBEDDED:
            return next(self.folder.glob("etcdpilot-*.db")).read_bytes()
        return self.database().read_bytes()

    def installed(self, name):
        options = {
            "name": name,
            "data-dir": str(self.folder / name),
            "initial-advertise-peer-urls": f"http://{name}:2380",
            "listen-client-urls": "http://127.0.0.1:1",
            "listen-peer-urls": "http://0.0.0.0:2380",
        }
        manager = MANAGERS.get(self.platform, PLAIN)
        if self.platform == CONTAINERS:
            manager = replace(manager, is_up=True)
        machine = Machine(f"host-of-{name}", self)
        member = InstalledMember(name, options | self.options, manager, LogSource(), machine)
        return replace(member, **self.changes)

    def data(self):
        members = map(self.installed, self.names)
        return {each.name: MemberData(each.machine.run, locate_member(each)) for each in members}

    async def rebuild(self, options="--rebuild", **changes):
        """Run it as `repair` does, once its table has chosen a rebuild."""
        run = self.run = unattended(options, **changes)
        run.user.dialog().show_event = self.note_event
        if self.backup:
            run.backup = name = f"old:{self.backup}"
            run.restores = "--rebuild" in options
            run.user.open_backup = lambda _: nullcontext(BackupInput(self.backup, name))
        if self.platform == DIRECTORY:
            user = StoppedByUser(self.data()["old"], self.installed("old"))
            return await repair_stopped(user, run, None)
        evidence = all_down(*self.seen, installed=tuple(map(self.installed, self.names)))
        arguments = (cluster_of(evidence), diagnosed(evidence), Attempts())
        try:
            await (await self.members(*arguments)).carry_out(REBUILD, run)
        except LeftUnhealthy as error:
            self.steps_left = str(error.advice)
            if self.platform != EMBEDDED:  # it ends with the steps that the user takes
                raise

    async def members(self, *arguments):
        if self.platform == EMBEDDED:
            return EmbeddedMembers(*arguments, self.run)
        if self.platform == SERVICES:
            services = ServiceMembers(*arguments)
            await services.prepare(self.run)
            return services
        if self.platform == CONTAINERS:
            self.monkeypatch.setattr(InstalledMember, "is_on_volume", True)
            containers = ContainerMembers(*arguments)
            await containers.prepare(self.data())
            return containers
        chart, volumes = ChartMembers(*arguments), ChartRepair.__new__(ChartRepair)
        volumes.members, volumes.examined, volumes.has_claims = self.data(), [], True
        volumes.found = Mock(**{"group.repair_note": "", "kubectl.namespace": "apps"}, api=self.api)
        volumes.found.group.stateful_set = {"metadata": {"name": "etcd"}}
        volumes.require_safe_stop, volumes.follow_rollout = Mock(), AsyncMock()
        volumes.chart = AsyncMock(stop=self.stop, start=self.start, checked=set())
        volumes.chart.is_stopped = volumes.chart.was_stopped = False
        chart.volumes, chart.data = volumes, volumes.members
        return chart

    @property
    def told(self):
        return " ".join(str(call.args[0]) for call in self.run.user.tell.call_args_list)
