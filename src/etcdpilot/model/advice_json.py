"""Renders advice for JSON output, with each command ready for a shell or for a process."""

from typing import Any

from etcdpilot.model.advice import (
    Advice,
    Command,
    Placeholder,
    Remedy,
    ShellSyntax,
    UnusualKey,
    rendered,
    set_apart,
)
from etcdpilot.model.selection import Selection


def remedy_fields(advice: Advice, selection: Selection) -> dict[str, Any]:
    """Return advice as fields for JSON: its text, its commands, and its edits if it has any."""
    remedy = Remedy(advice)
    commands = []
    for line in remedy.lines():
        for part in line:
            if isinstance(part, Command):
                is_inline = part is not set_apart(line)
                commands.append(command_fields(part, selection) | {"inline": is_inline})
    fields = {"remedy": rendered(advice, selection), "commands": commands}
    if remedy.edits:
        fields["edits"] = [edit.document | {"guess": edit.is_guess} for edit in remedy.edits]
    return fields


def command_fields(command: Command, selection: Selection) -> dict[str, Any]:
    """Return a command for JSON: as a shell line and, unless it needs a shell, as arguments."""
    words = command.selected(selection)
    argv = []
    for word in words:
        if isinstance(word, UnusualKey):
            argv.append(word.argument)
        else:
            argv.append(word if isinstance(word, str) else word.text)
    needs_shell = any(isinstance(word, ShellSyntax) for word in words)
    return {
        "line": command.line(selection),
        "argv": None if needs_shell else argv,
        "placeholders": [word.text for word in words if isinstance(word, Placeholder)],
    }
