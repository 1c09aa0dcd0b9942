"""The units that run `upkeep.notify.command` outside the sandbox of the timer.

Local mailers are setgid or setuid programs that write to a spool, and the sandbox forbids both. So
the run hands each message to a socket, for which systemd starts the command as the same user. That
command is fixed at the installation: the run can choose the message, but not what is started.
"""

from collections.abc import Mapping

from etcdpilot.rendering.schedule import HEADER, Job, messenger_of, socket_of
from etcdpilot.rendering.unit_quoting import command_word, glob_path, text

PATIENCE = 60  # seconds for one message
COMMAND_VARIABLE = "ETCDPILOT_NOTIFY"  # plain words, so a shell only splits them
VARIABLES = ("ETCDPILOT_CLUSTER", "ETCDPILOT_EVENT", "ETCDPILOT_MESSAGE", "ETCDPILOT_TEXT")
# It reads a line for each variable, and leaves the rest to the command. It answers with a line that
# has the exit code, and then the output. `cat` makes a pipe, which /dev/stdin needs. Input that
# is left unread would reset the connection.
SCRIPT = (
    f"set -f; for name in {' '.join(VARIABLES)}; "
    'do IFS= read -r line || exit; export "$name=$(printf %b "$line")"; done; '
    f"output=$(cat | timeout {PATIENCE + 5} ${COMMAND_VARIABLE} 2>&1); "
    'code=$?; cat >/dev/null; echo $code; printf %s "$output"'
)


def request_for(variables: Mapping[str, str], body: bytes) -> bytes:
    lines = (variables[name].replace("\\", "\\\\").replace("\n", "\\n") for name in VARIABLES)
    return "".join(f"{line}\n" for line in lines).encode(errors="replace") + body


def messenger_units(job: Job, environment_file: str) -> dict[str, str]:
    """Return their texts by their names."""
    head = (
        HEADER.format(job.writer),
        "",
        "[Unit]",
        f"Description={text(f'Messages about the etcd cluster {job.cluster}')}",
    )
    socket = (
        "",
        "[Socket]",
        f"ListenStream={socket_of(job)}",
        f"SocketUser={text(job.user)}",
        "SocketMode=0600",
        "Accept=yes",
        "RemoveOnStop=yes",
    )
    service = (
        "CollectMode=inactive-or-failed",
        "",
        "[Service]",
        f"User={text(job.user)}",
        f"EnvironmentFile={glob_path(environment_file)}",
        f"ExecStart=/bin/sh -c {command_word(SCRIPT)}",
        "StandardInput=socket",
        "StandardError=journal",
        f"RuntimeMaxSec={2 * PATIENCE}",
        "# Mailers deliver in a child process, after sendmail has ended.",
        "KillMode=process",
        "UMask=0077",
    )
    name = messenger_of(job.unit)
    return {
        f"{name}.socket": "\n".join((*head, *socket, "")),
        f"{name}@.service": "\n".join((*head, *service, "")),
    }
