"""Shows an error: what happened, why, and what to type next. Control characters never reach the
terminal."""

from __future__ import annotations

import json
import os
import re
import sys
import traceback
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING, cast

import click

from etcdpilot.console.documents import fields_of, next_step_document
from etcdpilot.console.shown_advice import selection
from etcdpilot.console.text import clean, indented, more_about, wrapped
from etcdpilot.files.atomic_writes import NO_ROOM, no_room
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.code_names import KEYS_UNREAD, NO_WAY_BACK
from etcdpilot.model.errors import (
    ClusterFailed,
    EtcdpilotError,
    InternalError,
    Refused,
    SpecError,
    VotersDiffer,
)
from etcdpilot.model.next_step import (
    DISCARDING,
    PURPOSES,
    ending_with_repair,
    first_repair,
)
from etcdpilot.model.selection import Selection

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster


def show(error: EtcdpilotError, call: dict[str, object] | None = None) -> None:
    """`call`: the object of click's contexts, if they have ended."""
    cluster = selection(call)
    if wants_json():
        print(json.dumps({"error": document(error, cluster)}))  # one line, as the events before it
        return
    if error.loss is not None and cluster.verb != "repair":  # that has shown it
        from etcdpilot.console.loss_output import loss_text

        click.echo(loss_text(error.loss, cluster), err=True, nl=False)
    click.secho(
        wrapped("✗ ", error.what, err=True),
        fg="red",
        err=True,
        color=False if os.environ.get("NO_COLOR") else None,
    )
    if isinstance(error, SpecError):
        for problem in error.problems:
            click.echo(wrapped("  ", clean(str(problem)), err=True), err=True)
    advice = ending_with_repair(error.advice, error.next_step)
    for line in indented("  ", Remedy(error.why, advice), err=True, cluster=cluster):
        click.echo(line, err=True)
    if error.promise:
        click.echo(f"  {more_about([error.promise])}", err=True)


def add_next_step(error: EtcdpilotError, call: dict[str, object]) -> None:
    """Look at the whole cluster if the error advises a repair. It knows only its own obstacle."""
    cluster = cast("Cluster | None", call.get("cluster"))
    typed = selection(call)
    failed = Command.recorded(typed.verb).plus("{}", typed.arguments)
    if getattr(error, "lacks_user", False) and typed.takes_user:
        again = replace(Command.recorded(typed.verb), again=True).plus("--user root")
        error.advice = Remedy(error.advice, "As root, whose password it then asks for:", again)
    advised = first_repair(error.advice)
    is_failed_repair = isinstance(error, ClusterFailed) and failed.verb in PURPOSES
    if cluster is None or failed.verb in ("doctor", "status", "repair"):
        return
    if isinstance(error, SpecError) or not (advised or is_failed_repair):
        return
    if advised and "--out" in advised.words:
        return  # it is about the input, and changes no cluster
    is_variant = bool(advised and advised.verb == failed.verb and advised.arguments)
    is_variant = is_variant and failed.verb not in DISCARDING  # these depend on the others
    if advised and is_variant and not cluster.wanted.names <= set(advised.values_of("--lost")):
        return  # it asks for a decision about the command that the user has chosen
    if isinstance(error, VotersDiffer):
        return  # a quick look does not see the difference, and would advise to copy the leader
    if "topic" in error.facts:
        return  # it is a question, and names its answers
    if isinstance(error, Refused) and error.code in (NO_WAY_BACK, KEYS_UNREAD):
        return  # a repair would go on instead of back, or stop at the same comparison
    import asyncio

    from etcdpilot.model.step_wording import add_step
    from etcdpilot.workflows.repair.advised_step import step_after

    try:
        if step := asyncio.run(step_after(error, cluster, needs_start=advised == Command("up"))):
            add_step(error, step, failed)
    except EtcdpilotError, KeyboardInterrupt:
        return  # the first error matters more
    except Exception as bug:
        error.advice = Remedy(error.advice, unforeseen(bug).whole)


def show_in_json(what: str, exit_code: int) -> int:
    """For an ending that stderr has shown already. Returns the exit code."""
    if wants_json():
        error = document(EtcdpilotError(what), Selection()) | {"exit_code": exit_code}
        print(json.dumps({"error": error}))
    return exit_code


def unforeseen(error: Exception) -> EtcdpilotError:
    """The error for an unexpected exception: a full disk, a file without permission, or a bug.
    An error of ours stays as it is."""
    if isinstance(error, EtcdpilotError):
        return error
    if isinstance(error, OSError) and error.errno in NO_ROOM:
        return no_room(str(error.filename2 or error.filename or usual_places()), error)
    if isinstance(error, OSError) and error.filename is not None:
        return SpecError(
            f"{error.filename} cannot be used.",
            why=f"{error.strerror}.",
            remedy="Use a path that this user can read and write.",
        )
    return InternalError(
        "Internal error in etcdpilot.",
        why=f"{type(error).__name__}: {error}",
        remedy=f"The traceback is in {save_traceback(error)}; please report it. Running the same command again is safe.",
    )


def usual_places() -> str:
    """For a write that has not named its file."""
    import shutil
    import tempfile

    places = filter(Path.is_dir, (Path.cwd(), Path(tempfile.tempdir or "/tmp"), Path.home()))
    free = (f"{each} ({shutil.disk_usage(each).free >> 20} MiB free)" for each in places)
    return f"The output, or a file in {' or '.join(free)},"


def save_traceback(error: Exception) -> str:
    """Write the traceback to a new file. Returns its path."""
    import tempfile

    try:
        with tempfile.NamedTemporaryFile(
            "w", prefix="etcdpilot-", suffix=".txt", delete=False
        ) as file:
            file.write("".join(traceback.format_exception(error)))
        return file.name
    except OSError as unwritable:
        return f"no file, because it could not be written ({unwritable.strerror})"


def document(error: EtcdpilotError, cluster: Selection) -> dict[str, object]:
    found: dict[str, object] = {
        "what": error.what,
        "why": error.why,
        **remedy_fields(error.advice, cluster),
        "exit_code": error.exit_code,
        "facts": error.facts,
    }
    if error.next_step is not None:
        found["next_step"] = next_step_document(error.next_step, cluster)
    if error.loss is not None:
        from etcdpilot.console.loss_output import loss_document

        found["loss"] = loss_document(error.loss, cluster)
    if isinstance(error, Refused):
        found["code"] = error.code
    elif error.promise:
        found["code"] = error.promise
    if isinstance(error, SpecError):
        names = ("file", "line", "column", "path", "what")
        found["problems"] = [fields_of(each, *names) for each in error.problems]
    return found


def wants_json() -> bool:
    words = sys.argv[1 : sys.argv.index("--")] if "--" in sys.argv else sys.argv[1:]
    formats = [os.environ.get("ETCDPILOT_OUTPUT")]
    for before, word in zip(["", *words], words, strict=False):
        if before in ("-o", "--output", "-w", "--write-out"):
            formats.append(word)
        elif joined := re.fullmatch(r"(?:-o|--output=|--write-out=|--)(json|human|markdown)", word):
            formats.append(joined[1])
    return formats[-1] == "json"
