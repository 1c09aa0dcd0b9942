"""Changes the files and the service of a member that somebody else has installed.

Every script can be repeated. Contents go through stdin, because they may hold secrets.
"""

import asyncio
import io
import json
from collections.abc import Sequence

from msgspec import Struct

from etcdpilot.hosts.data_directory.member_data import VACATE, MemberData
from etcdpilot.hosts.foreign.static_pods import (
    FUNCTIONS,
    RENEW,
    START_CONTROL_PLANE,
    START_ETCD,
    STOP_CONTROL_PLANE,
    STOP_ETCD,
    STOP_SECONDS,
)
from etcdpilot.hosts.foreign.supervisord import (
    REREAD,
    STATUS,
    UPDATE,
    has_pending_edit,
    with_status,
)
from etcdpilot.hosts.scripts.etcd_search import KILL_LEADERLESS, KILL_SUSPENDED
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import (
    AccessEdit,
    BinaryEdit,
    FileEdit,
    KubeadmEdit,
    MemberEdit,
    ServiceEdit,
    SetAside,
    SwapEdit,
)
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.containers import OWN_ENGINE
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.spec.other_managers import Supervisord, Unmanaged
from etcdpilot.model.state.installed import FileRole, InstalledMember
from etcdpilot.releases.binaries import replacement_for
from etcdpilot.releases.glibc import ASK_GLIBC, parse_glibc

STARTING = "starting"
READ = '[ ! -e "$1" ] || cat -- "$1"'
REMOVE = 'rm -f -- "$@" && sync -f /etc'
PROCESSOR = '[ "$(head -c 2 -- "$1")" != "#!" ] && uname -m || ! echo "It is a script." >&2'
# $1 a file, $2 the name under which it is kept. The new one is there, with the ending .new.
SET_ASIDE = '[ -e "$2" ] || [ ! -e "$1" ] || mv -T -- "$1" "$2"'
STAGE = '[ -e "$2" ] || cp -aLT -- "$1" "$2.new" && sync -f -- "$1"'
SWITCH = '[ ! -e "$2.new" ] || { ln -- "$1" "$2"; mv -T -- "$2.new" "$1" && sync -f -- "$1"; }'
SWITCH_BACK = '[ ! -e "$2" ] || { mv -T -- "$2" "$1" && sync -f -- "$1"; }'
# $1 a path, $2 how deep. Prints the owner, the mode and the path of each file, but not of links.
LIST_ACCESS = r"""
path=$(readlink -m -- "$1")
[ ! -e "$path" ] || find "$path" -maxdepth "$2" ! -type l -printf '%U:%G\0%05m\0%p\0'
"""
# $1 such a list. A mode with leading zeros also clears the setgid bit of a directory.
RESTORE_ACCESS = r"""
# shellcheck disable=SC2016 # the inner shell expands them
[ ! -s "$1" ] || xargs -0 -n 3 sh -c '
    [ ! -e "$3" ] || [ -L "$3" ] || { chown -h -- "$1" "$3" && chmod -- "$2" "$3"; }
' sh <"$1"
"""
ALL_LEVELS = "100"

# $1 the path, $2 the size of its content, $3 the file whose owner and mode it gets, $4 its mode if
# there is none. A link stays a link.
WRITE = r"""
set -eu
umask 022
path=$(readlink -m -- "$1")
mkdir -p -- "${path%/*}"
new=$(mktemp -- "${path%/*}/.etcdpilot-XXXXXX")
trap 'rm -f -- "$new"' EXIT
head -c "$2" >"$new"
[ "$(stat -c %s -- "$new")" = "$2" ]
if [ -e "$3" ]; then
    cp -L --attributes-only --preserve=all --no-preserve=timestamps -- "$3" "$new"
else
    chmod "$4" "$new"
fi
sync -- "$new"
mv -T -- "$new" "$path"
sync -- "${path%/*}"
"""

# A stop is passed on to the units that require etcd, such as Patroni's, but a start is not. So they
# are left running. Those with BindsTo= end anyway, and are noted for the start.
# Without a quorum the start job does not end, so it is not awaited.
UNIT_FUNCTIONS = (
    KILL_SUSPENDED
    + r"""
bound=/run/etcdpilot-bound-to-$1
stop_unit() { # takes options of systemctl after the unit
    for each in $(systemctl show -p BoundBy -- "$1" | cut -d = -f 2-); do
        ! systemctl -q is-active -- "$each" || printf '%s\n' "$each" >>"$bound"
    done
    kill_suspended "$1"
    systemctl -q stop --job-mode=ignore-dependencies ${2:+"$2"} -- "$1"
}
start_unit() {
    systemctl -q reset-failed -- "$1" 2>/dev/null
    # shellcheck disable=SC2046 # a list of units
    systemctl start --no-block -- "$1" $(cat -- "$bound" 2>/dev/null)
    rm -f -- "$bound"
}
"""
)
STOP_UNIT = UNIT_FUNCTIONS + 'stop_unit "$1"'
KILL_UNIT = rf"""{UNIT_FUNCTIONS}{KILL_LEADERLESS}
stop_unit "$1" --no-block || exit
kill_leaderless "$1"
stop_unit "$1" || exit
systemctl -q reset-failed -- "$1" 2>/dev/null || :
"""
START_UNIT = UNIT_FUNCTIONS + 'systemctl daemon-reload && start_unit "$1"'
START_CONTAINER_UNIT = UNIT_FUNCTIONS + 'start_unit "$1" && systemctl start -- "$1"'
SUPERVISOR_STOP = '"$@" >&2'  # it prints its errors on stdout
# A unit may end only the client of its engine. $1 the engine, $2 the container.
STOP_LEFTOVER = OWN_ENGINE + 'up=$("$1" ps -qf "name=^$2$") && { [ -z "$up" ] || "$1" stop "$2"; }'
# To stop a paused container, its engine resumes it. A former leader then revokes leases.
KILL_PAUSED = """[ "$("$1" inspect -f '{{.State.Paused}}' "$2")" != true ] || "$1" kill "$2" || :"""
# Both halves happen even if the connection is lost.
RESTART_UNIT = rf"""{UNIT_FUNCTIONS}
trap '' HUP PIPE
systemctl daemon-reload || exit
stop_unit "$1"
start_unit "$1"
"""
# The kubelet starts no pod while it waits for an API server that hangs without this member.
RESTART_POD = rf"""{FUNCTIONS}trap '' HUP PIPE
ran=$(pod_process)
! grep -qs '^State:.T' "/proc/$ran/status" || ran=''
# shellcheck disable=SC2030 # each part sets the same constants again
({STOP_ETCD}) && ({START_ETCD}) || exit
# shellcheck disable=SC2031,SC2046 # one of these constants, and a list of PIDs
[ -n "$ran" ] ||
    ! grep -Eqs 'etcd-servers=https://(127\.0\.0\.1|\[::1\]):2379$' "$manifests/kube-apiserver.yaml" ||
    end 30 $(processes_of kube-apiserver)
"""

# These print the ID of the process, STARTING, or nothing.
UNIT_PROCESS = rf"""
systemctl show -p MainPID -p SubState -p Job -- "$1" | {{
    while IFS='=' read -r name value; do
        case $name in MainPID) pid=$value ;; SubState) state=$value ;; Job) job=$value ;; esac
    done
    case $pid:$state:$job in 0:auto-restart* | 0:*:) ;; 0:*) echo {STARTING} ;; *) echo "$pid" ;; esac
}}
"""
POD_PROCESS = FUNCTIONS + f"pod_process | grep . || echo {STARTING}"


class ForeignMember(Struct, frozen=True):
    """Is a unit, a container, a program of supervisord, or a static pod. Raises HostFailed."""

    installed: InstalledMember

    @property
    def unit(self) -> str:
        return self.installed.log.unit

    @property
    def record_path(self) -> str:
        manager = self.installed.manager
        other = f"supervisord-{manager.unit}" if isinstance(manager, Supervisord) else "manifest"
        name = self.unit or "-".join(self.installed.log.container) or other
        return f"/etc/.etcdpilot-repair-{name}.json"

    @property
    def access_path(self) -> str:
        """Return the file with the owners and modes from before the correction."""
        return self.record_path.removesuffix(".json") + ".access"

    async def run(self, doing: str, script: str, *arguments: str, stdin: bytes = b"") -> bytes:
        machine = self.installed.machine
        return await machine.run(doing, script, *arguments, stdin=stdin, seconds=STOP_SECONDS)

    async def read(self, path: str) -> bytes:
        return await self.run(f"reading {path}", READ, path)

    async def write(self, path: str, content: bytes, *, like: str = "", mode: str = "644") -> None:
        size = str(len(content))
        await self.run(f"writing {path}", WRITE, path, size, like or path, mode, stdin=content)

    def unfinished(self) -> MemberCorrection | None:
        """Return what an interrupted repair has recorded."""
        machine = self.installed.machine
        try:
            document = json.loads(machine.read(self.record_path))
            correction: MemberCorrection = from_json(MemberCorrection, document)
        except OSError:
            return None
        except ValueError as error:
            raise HostFailed(
                machine.name,
                f"{self.record_path} on {machine.name} cannot be read.",
                why=f"It is the record of an interrupted repair: {error}.",
                remedy=Remedy("Delete it there:", Command.shell("rm {}", self.record_path)),
            ) from None
        return correction

    async def keep_old_files(self, correction: MemberCorrection) -> None:
        for edit in correction.files:
            content = await self.unedited(edit)
            if content is not None and edit.before is not None:
                await self.write(correction.copy_of(edit.path), content, like=edit.path)

    async def begin(self, correction: MemberCorrection) -> None:
        await self.keep_old_files(correction)
        if self.unfinished() is None:
            await self.stage(correction)
            await self.keep_access(correction)
        await self.write(self.record_path, json.dumps(to_json(correction)).encode(), mode="600")

    async def stage(self, correction: MemberCorrection) -> None:
        """Put whole files beside those that they replace, so that only a rename is left."""
        for edit in correction.edits:
            if isinstance(edit, BinaryEdit):
                processor = await self.run(f"replacing {edit.path}", PROCESSOR, edit.path)
                glibc = parse_glibc(await self.run("asking for glibc", ASK_GLIBC))
                content = await asyncio.to_thread(replacement_for, edit, processor.decode(), glibc)
                await self.write(f"{correction.copy_of(edit.path)}.new", content, mode="755")
            elif isinstance(edit, SwapEdit):
                for path, other in (edit.paths, edit.paths[::-1]):
                    await self.run(f"copying {other}", STAGE, other, correction.copy_of(path))

    async def keep_access(self, correction: MemberCorrection) -> None:
        """List the owners and modes that the correction changes, if it may be rolled back."""
        listing = b""
        for edit in correction.edits:
            if isinstance(edit, AccessEdit) and correction.must_work:
                depth = ALL_LEVELS if edit.is_recursive else "0"
                listing += await self.run(f"reading {edit.path}", LIST_ACCESS, edit.path, depth)
        if listing:
            await self.write(self.access_path, listing, mode="600")

    async def finish(self) -> None:
        await self.run("closing the repair", REMOVE, self.access_path, self.record_path)

    async def unedited(self, edit: FileEdit) -> bytes | None:
        """Return the file, or None if it has the edit. If it differs, the repair is given up."""
        content = await self.read(edit.path)
        if plain_text(content) == plain_text(edit.after.encode()):
            return None
        if plain_text(content) != plain_text((edit.before or "").encode()):
            await self.finish()
            raise HostFailed(
                self.installed.machine.name,
                f"{edit.path}{edit.target.on_host} has changed since the plan was made.",
                remedy="Run the same command again. It reads the new file.",
            )
        return content

    async def make_edits(self, correction: MemberCorrection) -> None:
        for path in correction.replaced:
            await self.run(f"replacing {path}", SWITCH, path, correction.copy_of(path))
        for edit in correction.edits:
            match edit:
                case FileEdit() if (content := await self.unedited(edit)) is not None:
                    await self.write(edit.path, with_hunks(content, edit))
                case SetAside():
                    for path in edit.paths:
                        await self.run(
                            f"renaming {path}", SET_ASIDE, path, correction.copy_of(path)
                        )
                case AccessEdit():
                    for command in edit.commands:
                        await self.run(f"changing {edit.path}", '"$@"', *map(str, command.words))
                case ServiceEdit(unmasks=True):
                    await self.run("unmasking its unit", 'systemctl -q unmask -- "$1"', edit.unit)
                case KubeadmEdit():
                    await self.edit_node(edit)

    async def edit_node(self, edit: KubeadmEdit) -> None:
        """kubeadm does not ask the API server for the lifetime, because that may hang."""
        if edit.restarts:
            await self.run("stopping the control plane", STOP_CONTROL_PLANE)
        try:
            if edit.renews:
                doing = "renewing certificates with kubeadm"
                await self.run(doing, RENEW, edit.directory, "offline", *edit.renews)
        finally:
            await self.run("starting the control plane", START_CONTROL_PLANE)

    async def restore_files(self, correction: MemberCorrection) -> None:
        """Give the files their old contents, owners and modes.

        A new binary stays, because the old one was missing or could not run.
        """
        for edit in correction.edits:
            match edit:
                case FileEdit(before=None):
                    await self.run(f"removing {edit.path}", REMOVE, edit.path)
                case FileEdit(before=str(before)):
                    kept = correction.copy_of(edit.path)
                    copy = await self.read(kept)
                    await self.write(edit.path, copy or before.encode(), like=kept if copy else "")
                case SwapEdit():
                    for path in edit.paths:
                        kept = correction.copy_of(path)
                        await self.run(f"restoring {path}", SWITCH_BACK, path, kept)
        if any(isinstance(edit, AccessEdit) for edit in correction.edits):
            await self.run("restoring owners and modes", RESTORE_ACCESS, self.access_path)

    def data_of(self, correction: MemberCorrection) -> MemberData:
        member, options = self.installed, {"wal-dir": correction.wal}
        place = MemberLocation(
            member.name, options, correction.data, member.log, member.host, member.user
        )
        return MemberData(member.machine.run, place)

    async def set_data_aside(self, correction: MemberCorrection) -> None:
        """The data directory stays, with its owner and whatever else is in it. No start succeeds
        until the member has its new identity."""
        await self.stop()
        await self.data_of(correction).run("emptying", VACATE, correction.stamp)

    async def stop(self, *, kills: bool = False) -> None:
        """With `kills`, a plain unit or container gets no time for a clean shutdown."""
        manager = self.installed.manager
        if self.installed.engine:
            grace = ("-t", "0") if kills else ()
            await self.tell_engine("stop", *grace)
        elif isinstance(manager, Supervisord):
            await self.run_command("stopping etcd", SUPERVISOR_STOP, manager.stop)
        else:
            script = self.script(KILL_UNIT if kills else STOP_UNIT, STOP_ETCD)
            await self.run("stopping etcd", script, self.unit)

    async def start(self) -> None:
        """Leave a running member alone. Whether it stays up is for the next look to say."""
        manager = self.installed.manager
        if self.installed.engine:
            await self.tell_engine("start")
        elif isinstance(manager, Supervisord):
            if (await self.with_present_group(manager)).shares_group:
                await self.require_start_alone()
            else:
                await self.run_command("loading supervisord's files", UPDATE, manager.update)
            await self.run_command("starting etcd", '"$@" || :', manager.start)
        else:
            await self.run("starting etcd", self.script(START_UNIT, START_ETCD), self.unit)

    async def with_present_group(self, manager: Supervisord) -> Supervisord:
        """Ask again what runs in its group: a program may have started since the diagnosis."""
        status = await self.run("asking supervisord", STATUS, manager.client, manager.config)
        manager = with_status(manager, status)
        if manager.running is None:
            host = self.installed.machine.name
            what = f"supervisord on {host} does not say which programs run."
            remedy = Remedy("Start supervisord if it is down. To check:", manager.telling("status"))
            raise HostFailed(host, what, remedy=remedy)
        return manager

    async def require_start_alone(self, edits: Sequence[MemberEdit] = ()) -> None:
        """Refuse a start with these edits if supervisord would stop or start other programs for it.

        It loads a changed file only for a whole group. A start without that would use other
        options than those that were checked.
        """
        member = self.installed
        if not isinstance(member.manager, Supervisord):
            return
        manager = await self.with_present_group(member.manager)
        if not manager.shares_group:
            return
        paths = {each.path for each in member.files if each.role is FileRole.SUPERVISOR}
        files = [each for each in edits if isinstance(each, FileEdit)]
        why = "supervisord loads a change only by restarting the whole group."
        if not any(each.path in paths for each in files):
            changed = await self.run("asking supervisord", REREAD, manager.client, manager.config)
            if not has_pending_edit(manager, changed):
                return
            why += " The group has a change that is not loaded yet. Undo it, or load it."
        steps = Remedy(
            *(each.wording for each in files),
            "A member with lost or damaged data must not start: give it `autostart=false` until it is repaired.",
            f"Run this on {member.machine.name}. " + manager.group_update,
            "Then run: " + Command("repair", again=True),
        )
        what = f"{member.name} shares the supervisord group {manager.group} with other programs."
        raise Refused(what, why=why, remedy=steps, code="I2")

    def script(self, for_unit: str, for_static_pod: str) -> str:
        if self.unit or isinstance(self.installed.manager, Kubeadm):
            return for_unit if self.unit else for_static_pod
        what = f"No service starts {self.installed.name}, so etcdpilot cannot stop or start it."
        raise HostFailed(self.installed.machine.name, what, remedy=self.installed.manager.restart)

    async def run_command(self, doing: str, script: str, command: Command) -> str:
        return (await self.run(doing, script, *map(str, command.words))).decode().strip()

    async def tell_engine(self, *words: str) -> str:
        """Give the engine an order. If a unit runs the container, that stops and starts it."""
        program, name = self.installed.log.container
        if words[0] in ("stop", "restart"):
            await self.run("checking its container", OWN_ENGINE + KILL_PAUSED, program, name)
        if self.unit and words[0] == "stop":
            said = await self.run(f"stopping {self.unit}", STOP_UNIT, self.unit)
            await self.run("stopping its container", STOP_LEFTOVER, program, name)
        elif self.unit and words == ("start",):
            said = await self.run(f"starting {self.unit}", START_CONTAINER_UNIT, self.unit)
        else:
            doing = f"running {program} {words[0]} {name}"
            said = await self.run(doing, OWN_ENGINE + '"$@"', program, *words, name)
        return said.decode().strip()

    async def restart(self) -> None:
        if self.installed.engine and not self.unit:
            await self.tell_engine("restart")
        elif isinstance(self.installed.manager, Supervisord):
            await self.require_start_alone()
            await self.stop()
            await self.start()
        else:
            await self.run("restarting etcd", self.script(RESTART_UNIT, RESTART_POD), self.unit)

    async def process(self) -> str:
        manager = self.installed.manager
        if self.installed.engine and not self.unit:
            return (await self.tell_engine("inspect", "--format={{.State.Pid}}")).lstrip("0")
        if isinstance(manager, Unmanaged):
            return str(manager.pid or "")
        if isinstance(manager, Supervisord):
            pid = await self.run_command("looking for etcd", '"$@" || :', manager.telling("pid"))
            return pid.lstrip("0") if pid.isdigit() else ""
        script = UNIT_PROCESS if self.unit else POD_PROCESS
        return (await self.run("looking for etcd", script, self.unit)).decode().strip()


def plain_text(content: bytes) -> str:
    return content.decode("utf-8-sig", errors="replace").replace("\r\n", "\n")


def with_hunks(content: bytes, edit: FileEdit) -> bytes:
    """Replace the changed lines. All others keep their bytes, whatever their encoding is."""
    lines = io.BytesIO(content).readlines()
    ending = b"\r\n" if b"\r\n" in content and "\r\n" not in edit.after else b"\n"
    for hunk in reversed(list(edit.hunks())):
        lines[hunk.start : hunk.end] = (x.encode().replace(b"\n", ending) for x in hunk.new)
    return b"".join(lines)
