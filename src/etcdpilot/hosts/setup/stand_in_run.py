"""Runs a stand-in (`rendering/stand_in_options.py`) in place of a member that runs.

It ends with the input of its script, so an interrupted command leaves none behind. On a host, the
same script then starts the member again.
"""

import asyncio
import os
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import DEVNULL, PIPE

from etcdpilot.files.environment import child_environment
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.observation import Process
from etcdpilot.rendering.stand_in_options import CA, CERTIFICATE, KEY, PLACE

# $0 the directory in which etcd runs; then its command. Writes to descriptor 4 before it stops
# etcd. This must be etcd's parent, because the env and chroot of uutils pass no signal on.
SUPERVISE = r"""
cd -- "$0" && exec 3<&0 || exit
"$@" </dev/null 3<&- 4>&- &
etcd=$!
{ cat <&3; echo >&4; kill "$etcd"; } >/dev/null 2>&1 &
{ wait "$etcd"; kill "$!"; } 2>/dev/null
"""
# $1 a directory for its log; then the command. Prints the end of the log if etcd ends by itself.
UNTIL_END_OF_INPUT = r"""
place=$1
shift
"$@" >"$place/log" 2>&1 4>"$place/asked"
[ -s "$place/asked" ] || { tail -n 3 -- "$place/log" >&2; exit 1; }
"""

# $1 the unit, $2 its process, $3 to $5 the CA, the certificate and its key; then the command. The
# stand-in has the user and the groups of that process, and can read its files, but not replace
# them. Units that require the member's are not stopped with it.
IN_PLACE_OF_UNIT = (
    rf"""
unit=$1 status=/proc/$2/status
trap '' HUP PIPE
field() {{ sed -n "s/^$1:[[:space:]]*//p" "$status" | tr -s '[:space:]' , | sed 's/,$//'; }}
user=$(field Uid) group=$(field Gid) groups=$(field Groups)
user=${{user%%,*}} group=${{group%%,*}}
[ -n "$user" ] || {{ echo "its etcd has just ended" >&2; exit 1; }}
place=$(mktemp -d /run/etcdpilot-stand-in.XXXXXX) || exit
trap 'rm -rf -- "$place"; systemctl start --no-block -- "$unit"' EXIT
umask 077
printf %s "$3" >"$place/{CA}" && printf %s "$4" >"$place/{CERTIFICATE}" &&
    printf %s "$5" >"$place/{KEY}" && chown -- "$user" "$place"/* && chmod 711 -- "$place" || exit
shift 5
for word; do
    shift
    case $word in --*={PLACE}/*) word=${{word%%=*}}=$place/${{word#*={PLACE}/}} ;; esac
    set -- "$@" "$word"
done
systemctl stop --job-mode=ignore-dependencies -- "$unit" </dev/null || exit
set -- "$place" chroot --userspec="$user:$group" --groups="${{groups:-$group}}" / env -i PATH="$PATH" "$@"
"""
    + UNTIL_END_OF_INPUT
)


@dataclass(frozen=True, slots=True)
class StandIn:
    """`process`: of the member. The certificates are in PEM."""

    process: Process
    options: Mapping[str, str]
    ca: bytes
    certificate: bytes
    key: bytes = field(repr=False)

    @property
    def files(self) -> dict[str, bytes]:
        return {CA: self.ca, CERTIFICATE: self.certificate, KEY: self.key}

    @property
    def etcd_command(self) -> tuple[str, ...]:
        """Return etcd with its flags. This needs no shell, which etcd's images lack."""
        flags = (f"--{name}={value}" for name, value in self.options.items())
        return (self.process.executable.removesuffix(" (deleted)"), *flags)

    @property
    def command(self) -> tuple[str, ...]:
        """For `env`. Without its variable, etcd does not start on some processors."""
        process = self.process
        variables = (f"{x}={y}" for x, y in process.environment if x == "ETCD_UNSUPPORTED_ARCH")
        shell = ("/bin/sh", "-c", SUPERVISE, process.directory or "/")
        return (*variables, *shell, *self.etcd_command)


def arguments(unit: str, stand_in: StandIn) -> tuple[str, ...]:
    process = stand_in.process
    texts = (each.decode() for each in (stand_in.ca, stand_in.certificate, stand_in.key))
    return (unit, str(process.pid), *texts, *stand_in.command)


@asynccontextmanager
async def running_here(name: str, stand_in: StandIn) -> AsyncIterator[None]:
    """The member must have been stopped."""
    with tempfile.TemporaryDirectory(prefix="etcdpilot-stand-in.") as place:
        for file, content in stand_in.files.items():
            Path(place, file).write_bytes(content)
        command = (word.replace(f"={PLACE}/", f"={place}/") for word in stand_in.command)
        script = await asyncio.create_subprocess_exec(
            *("/bin/sh", "-c", UNTIL_END_OF_INPUT, "sh", place, "env", "-i"),
            *(f"PATH={os.pathsep.join(os.get_exec_path())}", *command),
            env=child_environment(),
            stdin=PIPE,
            stdout=DEVNULL,
            stderr=PIPE,
            start_new_session=True,
        )
        try:
            yield
        finally:
            assert script.stdin is not None
            script.stdin.close()
            _, said = await script.communicate()
            if script.returncode:
                raise HostFailed(
                    name,
                    f"The temporary etcd in place of {name} has exited.",
                    why=said.decode(errors="replace").strip(),
                )
