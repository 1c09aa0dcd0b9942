"""Hands one message to a command or to apprise."""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import shutil
from collections.abc import Mapping
from contextlib import closing, suppress
from copy import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.permissions import is_trusted, require_private, require_trusted
from etcdpilot.model.advice import Command, Remedy, rendered
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.errors import EtcdpilotError, MissingExtra, SpecError
from etcdpilot.model.reports.upkeep_tasks import NOTHING_CHECKED, Outcome, Task, TaskResult
from etcdpilot.model.selection import Selection
from etcdpilot.model.sentences import clean
from etcdpilot.model.spec.upkeep_policy import Notice, NotifySpec
from etcdpilot.planning.commands.maintenance_tasks import new_notices, still_known
from etcdpilot.releases.local_binaries import programs_on_path
from etcdpilot.rendering.messenger import PATIENCE, request_for
from etcdpilot.rendering.schedule import MESSENGER_CHECKSUM, MESSENGER_SOCKET, checksum_of
from etcdpilot.state.notify_memory import amend_memory
from etcdpilot.state.upkeep_notes import NOTICES, read_problems, read_proposals

if TYPE_CHECKING:
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

LONGEST = 10_000  # characters in a variable; Linux refuses too long ones
SHORTEST_SECRET = 8
AGAIN = Remedy("After correcting it, send the messages again:", Command("upkeep run --only notify"))

TEST_AGAIN = Remedy("Then show that both ways work:", Command("upkeep run --test-message"))


class MessageNotSent(SpecError):
    """A command or a service has not accepted a message."""


class Sender(Struct, frozen=True):
    """Sends messages about one cluster. It needs no cluster file."""

    cluster: str
    root: Path
    selection: Selection
    remembers: bool = True  # False: a state directory that is gone must not come back

    async def send(self, notice: Notice, way: NotifySpec) -> EtcdpilotError | None:
        """Send it in every configured way. Returns the error if only one of them failed."""
        document, failures, ways = self.document_of(notice), [], []
        if way.command:
            ways.append(run_command(way.command, document))
        if way.apprise:
            ways.append(asyncio.to_thread(send_with_apprise, way.apprise, document))
        if not ways:
            raise failed("upkeep.notify", "It has neither `command` nor `apprise`.")
        for sending in ways:
            try:
                await sending
            except EtcdpilotError as error:
                failures.append(error)
        if len(failures) == len(ways):
            raise failures[0]
        with suppress(OSError):  # the message may be about a full disk
            if self.remembers:
                amend_memory(self.root, lambda memory: replace(memory, working=way))
        return failures[0] if failures else None

    def document_of(self, notice: Notice) -> dict[str, Any]:
        return {
            "cluster": self.cluster,
            "event": notice.event.value,
            "key": notice.key,
            "severity": notice.severity.value if notice.severity else None,
            "deadline": notice.deadline.isoformat() if notice.deadline else None,
            "what": notice.what,
            "why": rendered(notice.why, self.selection),
            **remedy_fields(notice.remedy, self.selection),
        }


def text_of(document: Mapping[str, Any]) -> str:
    parts = (document["what"], document["why"], document["remedy"])
    return clean("\n\n".join(filter(None, parts)))


async def run_command(command: str, document: Mapping[str, Any]) -> None:
    """Start it with the message as JSON on its stdin, and as text in its environment."""
    variables = {
        "ETCDPILOT_CLUSTER": document["cluster"],
        "ETCDPILOT_EVENT": document["event"],
        "ETCDPILOT_MESSAGE": clean(document["what"])[:LONGEST],
        "ETCDPILOT_TEXT": text_of(document)[:LONGEST],
    }
    body = json.dumps(document).encode() + b"\n"
    name, *arguments = shlex.split(command)
    socket = os.environ.get(MESSENGER_SOCKET)
    if socket and os.environ.get(MESSENGER_CHECKSUM) == checksum_of(command):
        program = str(find_program(shutil.which(name) or name))  # it takes the first on PATH
        running = ask_messenger(socket, request_for(variables, body))
    else:
        program = str(find_program(name))
        running = run_here([program, *arguments], variables, body)
    try:
        code, output = await asyncio.wait_for(running, PATIENCE)
    except TimeoutError:
        raise failed(program, f"It did not finish within {PATIENCE} s.") from None
    except OSError as error:
        raise failed(program, f"{error.strerror}.") from error
    if code:
        said = without_arguments(output.decode(errors="replace"), arguments).strip()[-500:]
        raise failed(program, f"It exited with code {code}. {said}")


def without_arguments(output: str, arguments: list[str]) -> str:
    """Hide the values that a command repeats in its error. They may be tokens or webhook URLs."""
    values = {*arguments, *(each.rpartition("=")[2] for each in arguments)}
    for value in sorted(values, key=len, reverse=True):
        if len(value) >= SHORTEST_SECRET and not value.startswith(("-", "/")):
            output = output.replace(value, "***")
    return output


async def run_here(words: list[str], variables: dict[str, str], body: bytes) -> tuple[int, bytes]:
    """Return the exit code and the output of a child process."""
    pipe, both = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    process = await asyncio.create_subprocess_exec(
        *words, stdin=pipe, stdout=pipe, stderr=both, env=user_command_environment() | variables
    )
    try:
        output, _ = await process.communicate(body)
    except asyncio.CancelledError:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        raise
    return await process.wait(), output


async def ask_messenger(socket: str, request: bytes) -> tuple[int, bytes]:
    """Return the exit code and the output of the command that systemd starts for this socket."""
    try:
        reader, writer = await asyncio.open_unix_connection(socket)
        with closing(writer):
            writer.write(request)
            writer.write_eof()
            code, _, output = (await reader.read()).partition(b"\n")
        return int(code), output
    except (OSError, ValueError) as error:
        raise SpecError(
            "The service that sends the messages of the timer does not answer.",
            why=f"{socket}: {getattr(error, 'strerror', 'It gave no exit code')}.",
            remedy=Remedy("Install it again:", Command("upkeep install")),
        ) from error


def find_program(name: str) -> Path:
    """SpecError if there is none; Refused if other users can change it."""
    if not name.startswith("/"):
        found = next(filter(is_trusted, programs_on_path(name)), None)
        if found is None:
            raise failed(name, f"There is no program {name} on PATH. Write its full path.")
        return found
    try:
        require_trusted(Path(name), "The program", there=True)
    except OSError as error:
        raise failed(name, f"{error.strerror}.") from error
    return Path(name)


def send_with_apprise(file: str, document: Mapping[str, Any]) -> None:
    try:
        import apprise
    except ImportError:
        raise MissingExtra("No message was sent: it needs more libraries.", "notify") from None
    try:
        require_private(Path(file), "the addresses")  # they contain passwords
    except OSError as error:
        raise failed(file, f"{error.strerror}.") from error
    config = apprise.AppriseConfig()
    config.add(file)
    sender = apprise.Apprise()
    sender.add(config)
    if not len(sender):
        raise failed(file, "It names no service to send to.")
    title = f"etcd cluster {document['cluster']}: {document['event']}"
    # Without the format, mail programs would show what a host has said as HTML, with its links.
    if not sender.notify(
        body=text_of(document), title=title, body_format=apprise.NotifyFormat.TEXT
    ):
        raise failed(file, "At least one service did not accept the message.")


def failed(way: str, why: str) -> MessageNotSent:
    return MessageNotSent(f"A message could not be sent through {way}.", why=why, remedy=AGAIN)


async def notify(cluster: MaintainedCluster) -> TaskResult:
    """Each message is noted once it was sent in at least one way. Otherwise the next run sends it
    again."""
    state, count, failure = cluster.state, 0, None
    if cluster.policy.notify is None:
        text = "no messages are sent, because the cluster file has no upkeep.notify"
        return TaskResult(Task.NOTIFY, Outcome.DONE, text)
    problems, now, recorded = read_problems(state), datetime.now(UTC), state.read(NOTICES)
    sent = still_known(recorded, problems, now)
    if sent != recorded:
        state.note(NOTICES, sent)
    due = list(new_notices(problems, read_proposals(state), sent, now))
    # Any message shows whether sending works again. Without one, its own failure is the message.
    others = [each for each in due if each.task != Task.NOTIFY.value]
    for notice in others or due:
        try:
            if partial_failure := await send(notice, cluster.policy.notify, cluster):
                failure = partial_failure
                failure.advice = Remedy(failure.advice, TEST_AGAIN)
        except EtcdpilotError as error:
            failure = error
            continue  # the next message may be accepted
        sent, count = sent.after(notice), count + 1
        state.note(NOTICES, sent)
    if failure is not None:
        raise failure
    if not count:
        return TaskResult(Task.NOTIFY, Outcome.DONE, "no news", unchecked=(NOTHING_CHECKED,))
    return TaskResult(Task.NOTIFY, Outcome.DONE, f"messages sent: {count}")


async def send(
    notice: Notice, way: NotifySpec, cluster: MaintainedCluster
) -> EtcdpilotError | None:
    """Send it in every configured way. Returns the error if only one of them failed."""
    sender = Sender(cluster.wanted.name, cluster.state.root, cluster.selection)
    return await sender.send(notice, way)
