"""Answers the scripts that etcdpilot runs on a host whose unit is somebody else's."""

from etcdpilot.hosts import lock_on_host
from etcdpilot.hosts.data_directory import member_data
from etcdpilot.hosts.data_directory.data_start import DATA_START
from etcdpilot.hosts.foreign import foreign_member
from etcdpilot.hosts.foreign.remote_machine import SEND
from etcdpilot.hosts.scripts.failed_start_scripts import EXAMINE, GLANCE, READ_BLOCKS, READ_LOG
from etcdpilot.observing.certificates import stray_authority
from etcdpilot.observing.installed import host_views, launches, start_needs
from etcdpilot.workflows.change.peer_reach import CONNECT
from etcdpilot.workflows.context.own_listeners import LOCATE
from etcdpilot.workflows.repair.foreign.service_supervisor import IS_LOCKED
from etcdpilot.workflows.repair.rebuild.data_in_use import IS_NEWER, IS_OTHER
from lab.generators.simulate.world.disk import said
from lab.generators.simulate.world.foreign import files, services
from lab.generators.simulate.world.foreign.member_data import DataDirectory
from lab.generators.simulate.world.machine import File, process_files


def send(world, machine, *arguments):
    return files.send(world, machine, *arguments, processes=process_files(machine))


def locate(_world, machine, address):
    return said(("own", machine.address), ("meant", address))


def compare_databases(_world, _machine, used, configured):
    return b"" if used.endswith(configured) else b"other\n"


def check_next_start(_world, machine, _pid, _program, *needs):
    paths = (each.partition(" ")[2] for each in needs if each.startswith(("pem ", "program ")))
    return said(*(("missing", path) for path in paths if path not in files.small_files(machine)))


def read(_world, machine, path):
    return machine.read(path)


def read_pair(_world, machine, *paths):
    return b"".join(machine.read(each) + b"\0" for each in paths)


def has_changed_since_start(world, machine, path, pid):
    started = next(each.started for each in world.processes if each.pid == int(pid))
    return b"yes\n" if machine.files[path].modified > started else b""


def acquire(world, machine, name, owner, stale_seconds):
    holder, renewed, _ = machine.locks.get(name, (owner, 0, ""))
    age = int(world.seconds - renewed)
    if holder != owner and age < int(stale_seconds):
        return f"held\n{age}\n{holder}\n".encode()
    machine.locks[name] = owner, world.seconds, ""
    return b"ours\n" if holder == owner else f"took\n{age}\n{holder}\n".encode()


def renew(world, machine, name, owner, _step):
    return acquire(world, machine, name, owner, 1 << 40) if name in machine.locks else b"free\n"


def release(_world, machine, name, owner):
    if machine.locks.get(name, ("",))[0] == owner:
        del machine.locks[name]
    return b""


# Each gets the world, the machine and the arguments. None changes a member.
LOOKING = {
    SEND: send,
    GLANCE: services.glance,
    EXAMINE: services.examine,
    READ_LOG: services.read_log,
    READ_BLOCKS: files.read_blocks,
    DATA_START: files.data_start,
    LOCATE: locate,
    IS_LOCKED: services.is_locked,
    IS_NEWER: compare_databases,
    IS_OTHER: compare_databases,
    start_needs.CHECK_NEEDS + start_needs.BEFORE_RESTART: check_next_start,
    start_needs.READ_PAIR: read_pair,
    stray_authority.IS_NEWER: has_changed_since_start,
    launches.START_LINES: services.start_lines,
    foreign_member.READ: read,
    foreign_member.UNIT_PROCESS: services.unit_process,
    lock_on_host.ACQUIRE: acquire,
    lock_on_host.RENEW: renew,
    lock_on_host.RELEASE: release,
}
# These are methods of the host, and get the name of a service.
OF_UNITS = {
    foreign_member.START_UNIT: "start",
    foreign_member.STOP_UNIT: "stop",
    foreign_member.KILL_UNIT: "stop",
    foreign_member.RESTART_UNIT: "restart",
}
# What follows `member_data.PLACES`.
BESIDE_DATA = {
    member_data.CLEAR: DataDirectory.clear,
    member_data.APPEND: DataDirectory.append,
    member_data.SEAL: DataDirectory.seal,
    member_data.BLOCK_STARTS: DataDirectory.block,
    member_data.SWAP: DataDirectory.swap,
    member_data.VACATE: DataDirectory.vacate,
    member_data.BEGIN_ANEW: DataDirectory.begin_anew,
    'rm -rf -- "$new"': DataDirectory.remove_staged,
    'sync -f -- "$new"': DataDirectory.sync,
}
ARGUMENTS_OF_PLACES = 5


async def answer(host, doing, script, arguments, stdin):
    """Return None for a script that is the same on all hosts, or is not simulated."""
    world, machine = host.world, host.machine
    if script in LOOKING:
        return LOOKING[script](world, machine, *arguments)
    if script.endswith(host_views.SCRIPT):
        host.probe("look")
        return services.host_view(world, machine, *arguments)
    if script == CONNECT:
        is_open = host.network.listener(arguments[0], int(arguments[1]), from_host=True)
        return b"" if is_open else b"REFUSED\n"
    if script in OF_UNITS:
        await getattr(host, OF_UNITS[script])(arguments[0].removesuffix(".service"))
        return b""
    if script == foreign_member.WRITE:
        async with host.changing("writing files"):
            machine.files[arguments[0]] = File(stdin, modified=world.now)
        return b""
    if script == foreign_member.REMOVE:
        async with host.changing("removing files"):
            machine.files = {x: file for x, file in machine.files.items() if x not in arguments}
        return b""
    if not script.startswith(member_data.PLACES):
        return None
    script = script.removeprefix(member_data.PLACES)
    directory = DataDirectory(host, arguments[0], stdin)
    if script == member_data.LOOK:
        host.probe("listing its data")
        return directory.look()
    if script not in BESIDE_DATA:
        return None
    async with host.changing(doing):
        return BESIDE_DATA[script](directory, *arguments[ARGUMENTS_OF_PLACES:]) or b""
