"""Sends the messages of the automatic maintenance, through a command or apprise."""

from __future__ import annotations

import asyncio
import json
import shlex
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.permissions import is_trusted, require_private, require_trusted
from etcdpilot.model.advice import Command, Remedy, remedy_fields, rendered
from etcdpilot.model.errors import EtcdpilotError, MissingExtra, SpecError
from etcdpilot.model.reports.maintenance import Outcome, Task, TaskResult
from etcdpilot.model.sentences import clean
from etcdpilot.planning.commands.notices import new_notices, still_known
from etcdpilot.releases.local_binaries import programs_on_path
from etcdpilot.state.upkeep import NOTICES, read_problems, read_proposals

if TYPE_CHECKING:
    from etcdpilot.model.spec.notices import Notice, NotifySpec
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

PATIENCE = 60.0  # seconds for one message
LONGEST = 10_000  # characters in a variable; Linux refuses too long ones
AGAIN = Remedy("After correcting it, send the messages again:", Command("upkeep run --only notify"))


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
    for notice in tuple(new_notices(problems, read_proposals(state), sent, now)):
        try:
            failure = await send(notice, cluster.policy.notify, cluster) or failure
        except EtcdpilotError as error:
            failure = error
            continue  # the next message may be accepted
        sent, count = sent.after(notice), count + 1
        state.note(NOTICES, sent)
    if failure is not None:
        raise failure
    text = f"messages sent: {count}" if count else "no news"
    return TaskResult(Task.NOTIFY, Outcome.DONE, text)


async def send(
    notice: Notice, way: NotifySpec, cluster: MaintainedCluster
) -> EtcdpilotError | None:
    """Send it in every configured way. Returns the error if only one of them failed."""
    failures, ways = [], []
    if way.command:
        ways.append(run_command(way.command, notice, cluster))
    if way.apprise:
        ways.append(asyncio.to_thread(send_with_apprise, way.apprise, notice, cluster))
    for sending in ways:
        try:
            await sending
        except EtcdpilotError as error:
            failures.append(error)
    if failures and len(failures) == len(ways):
        raise failures[0]
    return failures[0] if failures else None


async def run_command(command: str, notice: Notice, cluster: MaintainedCluster) -> None:
    """The message is on its stdin as JSON, and the most important parts in its environment."""
    document = {
        "cluster": cluster.wanted.name,
        "event": notice.event.value,
        "key": notice.key,
        "severity": notice.severity.value if notice.severity else None,
        "deadline": notice.deadline.isoformat() if notice.deadline else None,
        "what": notice.what,
        "why": rendered(notice.why, cluster.selection),
        **remedy_fields(notice.remedy, cluster.selection),
    }
    settings = {
        "ETCDPILOT_CLUSTER": cluster.wanted.name,
        "ETCDPILOT_EVENT": notice.event.value,
        "ETCDPILOT_MESSAGE": clean(notice.what)[:LONGEST],
    }
    others = user_command_environment()
    name_of_program, *arguments = shlex.split(command)
    program = find_program(name_of_program)
    pipe, both = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    try:
        process = await asyncio.create_subprocess_exec(
            program,
            *arguments,
            stdin=pipe,
            stdout=pipe,
            stderr=both,
            env=others | settings,
        )
    except OSError as error:
        raise failed(str(program), f"{error.strerror}.") from error
    try:
        text = json.dumps(document).encode() + b"\n"
        output, _ = await asyncio.wait_for(process.communicate(text), PATIENCE)
    except TimeoutError:
        process.kill()
        await process.wait()
        raise failed(str(program), f"It did not finish within {PATIENCE:.0f} s.") from None
    if process.returncode:
        said = output.decode(errors="replace").strip()[-500:]
        raise failed(str(program), f"It exited with code {process.returncode}. {said}")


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


def send_with_apprise(file: str, notice: Notice, cluster: MaintainedCluster) -> None:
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
    title = f"etcd cluster {cluster.wanted.name}: {notice.event.value}"
    parts = (notice.what, notice.why, notice.remedy)
    body = "\n\n".join(rendered(part, cluster.selection) for part in parts if part)
    # Without the format, mail programs would show what a host has said as HTML, with its links.
    if not sender.notify(body=clean(body), title=title, body_format=apprise.NotifyFormat.TEXT):
        raise failed(file, "At least one service did not accept the message.")


def failed(way: str, why: str) -> SpecError:
    return SpecError(f"A message could not be sent through {way}.", why=why, remedy=AGAIN)
