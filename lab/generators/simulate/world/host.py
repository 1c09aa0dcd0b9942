"""A simulated machine as etcdpilot's `Host`. Each method does what its shell script does."""

import base64
import hashlib
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

from etcdpilot.applying.hung_members import ACTIVITY
from etcdpilot.drivers.log_readers import READ_JOURNAL, RECENT_JOURNAL
from etcdpilot.drivers.systemd_driver import SIZE
from etcdpilot.hosts.connection.login_failures import unreachable
from etcdpilot.hosts.connection.shell import lock_lost_on
from etcdpilot.hosts.data_directory import copy_scripts, v2_store
from etcdpilot.hosts.data_directory.data_start import DATA_START
from etcdpilot.hosts.data_directory.own_data import OWN_PLACES
from etcdpilot.hosts.foreign.remote_machine import SEND
from etcdpilot.hosts.host_interface import HostFacts
from etcdpilot.hosts.lock_on_host import STALE_SECONDS, lock_state
from etcdpilot.hosts.scripts import timer_snapshots
from etcdpilot.hosts.scripts.failed_start_scripts import EXAMINE, GLANCE, READ_BLOCKS, READ_LOG
from etcdpilot.hosts.scripts.script_output import END
from etcdpilot.hosts.scripts.write_files import KEEP_ORIGINALS, REPLACED_UNIT_FILES
from etcdpilot.hosts.setup.measurements import CONDITIONS, FIREWALL, LISTEN
from etcdpilot.hosts.setup.service_trial import TRY_SERVICE
from etcdpilot.hosts.setup.stand_in_run import IN_PLACE_OF_UNIT
from etcdpilot.libs.identifiers import cluster_id
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import DataReport, StartEvidence
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state import observation
from etcdpilot.observing.certificates.external_certificates import KEY_MODES
from etcdpilot.observing.installed.adoptable_members import ASK_RELEASE, OF_OTHERS
from etcdpilot.observing.probes.from_hosts import KNOCK
from etcdpilot.observing.probes.port_access import SOCKETS
from lab.generators.simulate.world import disk, own_data, raft
from lab.generators.simulate.world.database import with_other_auth
from lab.generators.simulate.world.foreign import shell as foreign_shell
from lab.generators.simulate.world.machine import (
    PANIC,
    UNITS,
    Data,
    File,
    Service,
    StartFailed,
    Unit,
    process_files,
)
from lab.generators.simulate.world.raft_files import note_copy, write_directory
from lab.generators.simulate.world.stand_in import stand_in

GIB = 1 << 30
KEPT = ".before-etcdpilot"


class NotSimulated(BaseException):
    """etcdpilot uses something that the simulation lacks. Not an Exception, which it would
    catch."""


class MemoryHost:
    """Also stands for its own `Shell`."""

    def __init__(self, network, name, login):
        self.network, self.world, self.name, self.login = network, network.world, name, login
        self.shell, self.lock = self, None

    @property
    def machine(self):
        machine = self.world.machines.get(self.login.host)
        if machine is None or not machine.is_reachable or self.world.controller.is_dead:
            error = OSError(113, "No route to host")
            raise unreachable(self.name, self.login, error) from error
        return machine

    @asynccontextmanager
    async def changing(self, what, *, stops=False):
        if self.lock is not None:
            await self.lock.require()
        self.world.controller.moment()
        machine = self.machine
        if self.lock is not None:
            owner = machine.locks.get(self.lock.cluster, ("nobody",))[0]
            if owner != self.lock.owner:
                raise lock_lost_on(self.name, owner)
        if machine.is_read_only and what == "writing files":
            raise self.failed("Read-only file system")
        with self.world.change(f"{what} on {machine.address}", stops=stops):
            yield machine

    def failed(self, why):
        return HostFailed(self.name, f"{self.name} ({self.login.host}) failed.", why=why)

    # ---- the shell ----

    async def open(self):
        peer = (self.machine.address, self.login.port)
        return SimpleNamespace(get_extra_info=lambda _: peer)

    async def close(self):
        pass

    def probe(self, probe):
        if self.world.fails(self.machine, probe):
            raise self.failed("Killed")

    async def run(self, doing, script, *arguments, stdin=(), **_):
        self.probe(script)
        if script.startswith(OWN_PLACES):
            return await own_data.answer(self, doing, script, arguments, stdin)
        if self.machine.is_foreign:
            answer = await foreign_shell.answer(self, doing, script, arguments, b"".join(stdin))
            if answer is not None:
                return answer
        if script in (
            EXAMINE,
            READ_LOG,
        ):  # its files are not simulated, and of its log only a panic
            is_damaged = any(
                x and x.is_damaged for at, x in self.machine.data.items() if "." not in at
            )
            return f"log\0{PANIC}\0written\0\0".encode() + END if is_damaged else END
        if script == READ_BLOCKS and arguments[0] in self.machine.files:
            return self.machine.read(arguments[0])
        if script in disk.READING:
            return disk.READING[script](disk.Disk(self.machine.data), *arguments)
        if script == copy_scripts.SNAPSHOTS:
            files = (x for x in self.machine.files.items() if x[0].startswith(f"{arguments[0]}/"))
            return "".join(f"size\0{len(x.content)}\0path\0{at}\0" for at, x in files).encode()
        if script == timer_snapshots.SURVEY:
            return survey_of(self.machine, *arguments)
        if script == timer_snapshots.DIGESTS:
            there = (path for path in arguments if path in self.machine.files)
            return disk.said(*((path, digest_of(self.machine.read(path))) for path in there))
        if script in disk.WRITING:
            async with self.changing("changing kept copies") as machine:
                return disk.WRITING[script](disk.Disk(machine.data), *arguments)
        if script == READ_JOURNAL:
            return b'\0\0{"level":"info","ts":"2026-01-01T00:00:00Z","msg":"ready"}\n-- cursor: 1\n'
        if script == KNOCK:
            listener = self.network.listener(arguments[0], int(arguments[1]), from_host=True)
            return b"open" if listener else b"closed"
        if script == CONDITIONS:
            return b"unit\0yes\0" + END if self.machine.unit(arguments[0]) else END
        if script == SEND:
            return sent_files(self.machine, *arguments)
        if script == ASK_RELEASE:
            return f"etcd Version: {self.machine.binaries(arguments[0])[1]}".encode()
        answers = {
            SIZE: b"0",
            OF_OTHERS: b"",
            REPLACED_UNIT_FILES: b"",
            TRY_SERVICE: b"",
            KEY_MODES: b"",
            FIREWALL: b"",
            KEEP_ORIGINALS: b"",
            GLANCE: b"",
            DATA_START: disk.said(("searched", "")),  # no WAL is simulated that began empty
            SOCKETS: b"",
            SOCKETS + FIREWALL: b"",
            RECENT_JOURNAL: b"",
            ACTIVITY: b"0",
            v2_store.CHECK_AS_ROOT: b"none",
        }
        if script not in answers:
            raise NotSimulated(f"the script for {doing}")
        return answers[script]

    def hold(self, doing, script, *arguments):
        if script == IN_PLACE_OF_UNIT:
            return stand_in(self, *arguments)
        if script == LISTEN:
            return self.listening(map(int, arguments))
        return self.trial(*arguments)

    @asynccontextmanager
    async def listening(self, ports):
        """The listener that shows whether a firewall blocks these ports."""
        machine = self.machine
        machine.held_ports = frozenset(ports)
        try:
            yield
        finally:
            machine.held_ports = frozenset()

    @asynccontextmanager
    async def trial(self, beside, etcd, *flags):
        """The temporary etcd that listens before a member is added."""
        machine = self.machine
        try:
            machine.trial = machine.new_process(Unit(etcd, flags, (), "", "root"), 0, 0.0)
        except StartFailed as failure:
            raise self.failed(str(failure)) from None
        try:
            yield
        finally:
            machine.trial = None

    async def tunnel(self, host, port):
        return self.network.tunnel(self.machine.address if host == "127.0.0.1" else host, port)

    async def socket_to(self, host, port):
        await self.open()
        listener = self.network.listener(host, port, from_host=True)
        if listener is None:
            raise ConnectionRefusedError(111, "Connection refused")
        return listener

    async def why_it_does_not_reach(self, host, port, seconds):
        await self.open()
        is_open = self.network.is_held(host, port) or self.network.listener(
            host, port, from_host=True
        )
        return "" if is_open else "Connection refused"

    # ---- looking ----

    async def look(self, question):
        self.probe("look")
        machine = self.machine
        service = machine.services.get(question.unit) or Service()
        directory, release = machine.binaries(question.etcd)
        is_idle = service.process is None
        return HostFacts(
            machine=observation.Machine(
                "amd64", "Linux", 255, 4, 8 * GIB, self.world.now, False, (), 100 * GIB,
                f"{machine.address}-{machine.boots}", "xfs",
            ),
            files=files_on(machine, question.files, question.texts),
            version=f"etcd Version: {release}" if release else "",
            service=service_of(machine, question.unit, service),
            process=None if is_idle else process_of(service.process),
            data=data_at(machine, question.data),
            busy_ports=tuple(
                port for port in question.ports if is_idle and self.network.listener(machine.address, port)
            ),
            interface_addresses=(("eth0", machine.address),),
            sources=(machine.address,) if question.peers else (),
            etcds=tuple(
                description(machine, name)
                for name in machine.services
                if (unit := machine.unit(name))
                and (name != question.unit or question.marker not in unit.guard)
            ),
            installed=bool(release) and directory in machine.links.values() and question.etcd != f"{directory}/etcd",
        )  # fmt: skip

    async def architecture(self):
        await self.open()
        return "amd64"

    async def require_of_root(self, *files):
        await self.open()

    async def require_space(self, before, path):
        await self.open()

    async def snapshots(self, directory):
        await self.open()
        return tuple(
            (hashlib.sha256(file.content).hexdigest(), len(file.content), Path(path).name)
            for path, file in self.machine.files.items()
            if path.startswith(f"{directory}/") and path.endswith(".db")
        )

    async def fetch(self, path, into):
        self.probe("fetch")
        if path not in self.machine.files:
            raise FileNotFoundError(path)
        into(self.machine.read(path))

    # ---- files and services ----

    async def write(self, files, *, user, data=""):
        if not files:
            return
        async with self.changing("writing files") as machine:
            for file in files:
                before = machine.read(file.path)
                if (
                    file.path.startswith(UNITS)
                    and before
                    and b"# Written by etcdpilot" not in before
                ):
                    machine.files[file.path + KEPT] = machine.files[file.path]
                machine.files[file.path] = File(file.data, file.mode, file.owner, self.world.now)
            if data:
                machine.data.setdefault(data, None)

    async def install(self, binaries):
        async with self.changing("installing etcd") as machine:
            directory = machine.links[binaries.bin] = f"{binaries.library}/etcd-{binaries.version}"
            machine.releases[directory] = binaries.version

    async def point_to(self, programs, links):
        async with self.changing("switching the release") as machine:
            machine.links[links] = programs

    async def enable(self, unit):
        async with self.changing("enabling etcd") as machine:
            self.loaded(unit).is_enabled = True
            if unit.endswith(".timer"):
                machine.files[timer_link(unit)] = File(b"")

    async def start(self, unit, links=""):
        async with self.changing("starting etcd") as machine:
            if unit.endswith("-backup"):  # it ends at once, so it is none of the services
                self.world.take_snapshots(machine)
                return
            service = self.loaded(unit)
            if service.process is None:  # `systemctl reset-failed`
                service.restarts = 0
            self.world.start(service)

    async def restart(self, unit, links=""):
        async with self.changing("restarting etcd", stops=True):
            service, before = self.loaded(unit), self.world.leaders
            self.world.stop(service)
            self.world.settle()
            self.world.promises.check_change(
                f"restarting etcd on {self.login.host}", before, self.world.leaders, stops=True
            )
            self.world.start(service)

    async def stop(self, unit):
        async with self.changing("stopping etcd", stops=True) as machine:
            self.world.stop(machine.service(unit))

    async def stop_at_once(self, unit):
        await self.stop(unit)

    async def disable(self, unit):
        async with self.changing("disabling etcd", stops=True) as machine:
            self.world.stop(machine.service(unit))
            machine.service(unit).is_enabled = False
            machine.files.pop(timer_link(unit), None)

    def loaded(self, unit):
        name = unit if unit.endswith(".timer") else f"{unit}.service"
        if f"{UNITS}/{name}" not in self.machine.files:
            raise self.failed(f"Unit {name} not found.")
        return self.machine.service(unit)

    async def free(self, installed):
        async with self.changing("removing etcd") as machine:
            self.world.stop(machine.service(installed.unit))
            machine.service(installed.unit).is_enabled = False
            unit = f"{UNITS}/{installed.unit}.service"
            for path in (
                *installed.files,
                installed.marker,
                timer_link(f"{installed.timer}.timer"),
            ):
                if path != unit:
                    machine.files.pop(path, None)
            if b"# Written by etcdpilot" in machine.read(unit):
                del machine.files[unit]
            if unit not in machine.files and unit + KEPT in machine.files:
                machine.files[unit] = machine.files.pop(unit + KEPT)
            if machine.unit(installed.unit) is None:
                machine.releases.pop(machine.links.pop(installed.bin, ""), None)

    # ---- data ----

    async def move_aside(self, path, stamp):
        async with self.changing("renaming data") as machine:
            aside = f"{path}.{stamp}"
            if path in machine.data:
                if machine.data.get(aside):
                    raise self.failed(f"mv: cannot move '{path}' to '{aside}': Directory not empty")
                self.require_unused(machine.data[path])
                disk.rename(machine.data, path, aside)
            elif any(disk.is_within(each, path) for each in machine.files):  # snapshots
                disk.rename(machine.files, path, aside)
                return aside
        return aside if aside in machine.data else ""

    async def move_data(self, before, path, stamp, *, user):
        async with self.changing("moving data") as machine:
            if machine.data.get(before):
                self.require_unused(machine.data[before])
                if machine.data.get(path):
                    raise self.failed(f"{path} already contains data")
                machine.data[path] = machine.data.pop(before)

    def require_unused(self, data):
        if data and any(each.data is data for each in self.world.processes):
            self.world.promises.broken.append(
                f"The data of a running member was moved on {self.login.host}."
            )

    async def copy_data(self, path, into, *, only_last_wal=False):
        data = self.machine.data.get(path)
        if data is None:
            raise self.failed(f"{path}/member is missing")
        write_directory(self.world, data, into)
        note_copy(data)

    # ---- the lock ----

    async def acquire(self, lock, *, take_over=True):
        machine, self.lock = self.machine, lock
        if name := superseded_by(machine, lock):
            return lock_state(f"superseded\n{name}".encode(), self.name)
        owner, renewed, _ = machine.locks.get(lock.cluster, (lock.owner, 0, ""))
        answer = "ours"
        if owner != lock.owner:
            if not take_over or self.world.seconds - renewed < STALE_SECONDS:
                return lock_state(f"held\n{self.holder(lock)}".encode(), self.name)
            answer = f"took\n{self.holder(lock)}"
        machine.locks[lock.cluster] = lock.owner, self.world.seconds, ""
        return lock_state(answer.encode(), self.name)

    async def renew(self, lock):
        locks = self.machine.locks
        if lock.cluster not in locks:
            return lock_state(b"free", self.name)
        if locks[lock.cluster][0] != lock.owner:
            return lock_state(f"held\n{self.holder(lock)}".encode(), self.name)
        locks[lock.cluster] = lock.owner, self.world.seconds, lock.arguments[2]
        return lock_state(b"ours", self.name)

    async def release(self, lock):
        locks, self.lock = self.machine.locks, None
        if locks.get(lock.cluster, ("",))[0] == lock.owner:
            del locks[lock.cluster]

    def holder(self, lock):
        owner, renewed, step = self.machine.locks[lock.cluster]
        return f"{int(self.world.seconds - renewed)}\n{owner}\n{step}"


def restored_data(world, snapshot, arguments):
    """What `etcdutl snapshot restore` writes."""
    flags = dict(flag[2:].partition("=")[::2] for flag in arguments)
    known = world.databases
    store, source = known.get(snapshot[-32:]) or with_other_auth(known.values(), snapshot)
    members = raft.first_members(flags["initial-cluster"], flags["initial-cluster-token"])
    own = next(each for each in members.values() if each.name == flags["name"])
    store = store.restored(members, int(flags.get("bump-revision", 0)))
    return Data(own.id, cluster_id(members), store, source=source)


def digest_of(content):
    return hashlib.sha256(content).hexdigest()


def survey_of(machine, directory, member):
    """A snapshot without a checksum file has the one that fits it."""

    def text(path):
        return machine.read(path).decode() if path in machine.files else ""

    pairs = []
    for path, file in machine.files.items():
        if path.startswith(f"{directory}/") and path.endswith(".db"):
            checksum = text(f"{path}.sha256") or digest_of(file.content)
            pairs += [("path", path), ("size", str(len(file.content))), ("sum", checksum)]
            pairs.append(("about", text(f"{path}.json")))
    return disk.said(*pairs, ("last-run", text(f"{directory}/{member}.last-run")), ("end", "yes"))


def sent_files(machine, mark, with_units, *paths):
    units = [path for path in machine.files if with_units and path.startswith(UNITS)]
    sent = (path for path in (*paths, *units) if path in machine.files)
    files = {path: machine.read(path) for path in sent}
    files |= {path: text.encode() for path, text in process_files(machine) if with_units}
    if "/etc/etcd/" in paths and "/etc/etcd/etcdpilot.json" in machine.files:
        files["/etc/etcd/"] = b"etcdpilot.json"  # of all folders, only this entry is listed
    return b"".join(f"{mark}{path}\0".encode() + content for path, content in files.items())


def start_evidence_of(machine, asked):
    """What `adopt` reads in the data of a member that does not answer."""
    report = DataReport()
    if data := machine.data.get(asked.data):
        members = data.store.members.values()
        report = DataReport(
            has_wal=True,
            member_id=f"{data.member_id:x}",
            cluster_id=f"{data.cluster_id:x}",
            applied=data.store.index,
            version="{}.{}".format(*data.store.line),
            stored=tuple(
                MemberEntry(x.id, x.name, x.peer_urls, x.client_urls, x.is_learner) for x in members
            ),
        )
    return StartEvidence(asked, Unknown("logs are not simulated"), Known(report))


def timer_link(timer):
    return f"{UNITS}/{timer.removesuffix('-backup.timer')}.service.wants/{timer}"


def superseded_by(machine, lock):
    """The name of a controller that has taken over. Otherwise notes that of the lock."""
    path = f"/var/lib/etcdpilot/{lock.cluster}.controller"
    generation, of, controller, *name = (machine.read(path).decode() or "0 - -").split()
    own_generation, own_of, own, *_ = (lock.controller or "0 - -").split()
    if controller == own:
        return ""
    if of == own_of and int(generation) >= int(own_generation):
        return " ".join(name)
    if int(own_generation):
        machine.files[path] = File(lock.controller.encode())
    return ""


def files_on(machine, paths, texts):
    return tuple(
        FileObservation(
            path,
            file.mode,
            file.owner,
            len(file.content),
            hashlib.sha256(file.content).hexdigest(),
            modified=file.modified,
        ).reading(file.content if path in texts else b"")
        for path in paths
        if (file := machine.files.get(path))
    )


def state_of(service):
    if service.process is not None and service.process.is_ready:
        return "active"
    return "activating" if service.is_wanted else "inactive"


def service_of(machine, unit, service):
    path = f"{UNITS}/{unit}.service"
    return observation.ServiceObservation(
        fragment=path if path in machine.files else "",
        enabled=service.is_enabled,
        active=state_of(service),
        result="exit-code" if service.failure and service.is_wanted else "success",
        restarts=service.restarts,
        log_tail=(service.failure,) if service.failure else (),
    )


def process_of(process):
    return observation.Process(
        process.pid,
        process.executable,
        process.unit.arguments,
        process.environment,
        process.started,
        "/",
        has_deleted_data=process.has_deleted_data,
    )


def data_at(machine, path):
    data, prepared = machine.data.get(path), machine.prepared.get(path, ("",))[0]
    if data is None:
        return observation.DataObservation(path in machine.data, False, False, 0, prepared=prepared)
    return observation.DataObservation(
        True, True, False, 0, f"{data.member_id:x}", f"{data.cluster_id:x}", prepared,
        blank=not data.store.index,
    )  # fmt: skip


def description(machine, name):
    """Of an etcd that etcdpilot has not installed, as `hosts/scripts/etcd_search.py` prints it."""
    service, unit = machine.services[name], machine.unit(name)
    flags = dict(argument.partition("=")[::2] for argument in unit.arguments)
    facts = {
        "Id": f"{name}.service",
        "MainPID": service.process.pid if service.process else 0,
        "FragmentPath": f"{UNITS}/{name}.service",
        "UnitFileState": "enabled" if service.is_enabled else "disabled",
        "ActiveState": state_of(service),
        "ExecStart": f"{{ path={unit.program} ; argv[]={unit.program} {' '.join(unit.arguments)} ; }}",
        "data": unit.guard[0] if unit.guard else flags["--data-dir"],
    }
    if service.process:
        facts["version"] = f"etcd Version: {service.process.version}"
    if data := machine.data.get(facts["data"]):
        record = b"\x08\x01\x1a" + bytes([len(data.identity)]) + data.identity
        facts["log"] = base64.b64encode(len(record).to_bytes(8, "little") + record).decode()
    if unit.guard and unit.guard[1] in machine.files:
        facts["written"] = base64.b64encode(machine.read(unit.guard[1])).decode()
    return "\n".join(f"{name}={value}" for name, value in facts.items())
