"""Runs a section of the examples that the help shows, in the order of their file."""

import shlex
from string import Template

from etcdpilot.console.help_pages import EXAMPLES
from tests.unit.project.command_parser import parsed

ENDLESS = ("top", "kv watch", "dashboard", "monitor export", "backup stream", "discovery serve")
ENDLESS += ("confd -watch",)
# Their verdict depends on the machine, or on its DNS.
JUDGING = ("check ", "dns check", "doctor")


def lines_of(section):
    text = EXAMPLES.read_text().split(f"[{section}]\n")[1].partition("\n\n")[0]
    return [line.removeprefix("etcdpilot ") for line in text.splitlines()]


def run_examples(section, folder, run, before=None, variables=None):
    """Answer questions with yes, and end what would run for ever.

    `run` takes the words, and returns the exit code, the output and the errors. `before` has, by
    example, what makes the situation that it is meant for.
    """
    waiting, failures = dict(before or {}), []
    for line in lines_of(section):
        if prepare := waiting.pop(line, None):
            prepare()
        command, _, target = Template(line).substitute(variables or {}).partition(" > ")
        words, codes = shlex.split(command), (0, 1) if line.startswith(JUDGING) else (0,)
        if any("--yes" in each.opts for each in parsed(words)[0].params):
            words.append("--yes")
        if line.startswith(ENDLESS):
            words, codes = ["--timeout", "6s", *words], (0, 124)
        code, output, errors = run(words)
        if line == "undo":  # with --yes, it prints the command that names the event
            code, output, errors = run(errors.split()[-3:])
        if code not in codes:
            failures.append(f"$ {line}\n{output[-600:]}{errors[-900:]}[{code}]")
            print(failures[-1])  # a later preparation may fail because of it
        if target:
            (folder / target).write_text(output)
    assert not failures, "\n".join(failures)
    assert not waiting
