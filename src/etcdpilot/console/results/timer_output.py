"""Says what has become of a timer on this machine."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import mark
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.workflows.doctor.timer_probes import AFTER_FAILED_TEST, about_namesake

if TYPE_CHECKING:
    from etcdpilot.console.selecting.invocation import Invocation
    from etcdpilot.workflows.timers.systemd_timer import Installed
    from etcdpilot.workflows.timers.timer_changes import MessageTest, TimerChange


def installed_text(installed: Installed) -> str:
    when = f", next at {installed.next}" if installed.next else ""
    lines = [
        f"{mark(True)} {installed.timer} runs{when}",
        *(f"  wrote {file}" for file in installed.files),
    ]
    service = installed.timer.replace(".timer", ".service")
    sudo = "sudo " if os.environ.get("SUDO_UID") else ""
    hint = f"  To run it now: {sudo}systemctl start {service}    Its log: {sudo}journalctl -u {service}"
    return "\n".join([*lines, hint])


def print_files(verb: str, files: Iterable[object]) -> None:
    click.echo("\n".join(f"  {verb} {file}" for file in files))


def print_document(done: TimerChange, **more: object) -> None:
    files = ("installed", "removed", "recorder", "recorder_removed", "exporter")
    others = ("edited", "cron_line", "covered_by", "lacks_recorder", "message_test")
    click.echo(
        documents.line(documents.fields_of(done, *files, *others, "exporter_address") | more)
    )


def print_installed(call: Invocation, done: TimerChange, **more: object) -> None:
    """`more`: further fields of the JSON document."""
    if not call.prints_text:
        return print_document(done, **more)
    if done.cron_line:
        say("Run " + Command.shell("crontab -e") + ", and add this line:", err=True)
        click.echo(done.cron_line)
    if done.earlier_line not in ("", done.cron_line):
        say(f"It replaces this line, so delete that:\n    {done.earlier_line}", err=True)
    if done.removed:
        click.echo(
            "The new timer also takes the backups, so the timer for backups alone is removed:"
        )
        print_files("removed", done.removed)
    if done.installed:
        say(installed_text(done.installed))
    print_recorder(done)
    if done.exporter_address:
        print_exporter(done.exporter, done.exporter_address)
    if done.namesake:
        say(about_namesake(done.namesake), err=True)
    if done.message_test:
        print_message_test(done.message_test)


def print_recorder(done: TimerChange) -> None:
    if done.recorder:
        unit, sudo = done.recorder.timer, "sudo " if os.environ.get("SUDO_UID") else ""
        click.echo(f"{mark(True)} {unit} was started, to record every change")
        print_files("wrote", done.recorder.files)
        click.echo(f"  Its log: {sudo}journalctl -u {unit}")
    if done.recorder_removed:
        click.echo("The cluster file has no `backup.stream`, so the recorder is removed:")
        print_files("removed", done.recorder_removed)
    if done.lacks_recorder:
        advice = (
            "! Cron cannot keep the recorder for `backup.stream` running. Let a supervisor run:"
        )
        say(Remedy(advice, Command("backup stream")), err=True)


def print_exporter(installed: Installed | None, address: str) -> None:
    if installed is None:
        exporting = Command("monitor export").option("--listen", address)
        advice = "! Cron cannot keep the exporter running. For Prometheus, let a supervisor run:"
        say(Remedy(advice, exporting), err=True)
        return
    click.echo(f"{mark(True)} {installed.timer} serves Prometheus at http://{address}")
    print_files("wrote", installed.files)
    say("  For its configuration: " + Command("monitor scrape"))


def print_message_test(test: MessageTest) -> None:
    if test.sent:
        say(f"{mark(True)} A test message was sent. Check that it arrives.", err=True)
    else:
        failure = "! The timer cannot send messages: the test message failed."
        say(Remedy(failure, test.why, AFTER_FAILED_TEST), err=True)


def print_removed(call: Invocation, done: TimerChange) -> None:
    if not call.prints_text:
        return print_document(done)
    if done.cron_line:
        say(
            "Run "
            + Command.shell("crontab -e")
            + f", and delete this line if it is there:\n    {done.cron_line}"
        )
    if done.removed:
        print_files("removed", done.removed)
    elif done.covered_by:
        say(
            Remedy(
                f"{done.covered_by}.timer takes the backups. To remove it:",
                Command("upkeep install --remove"),
            )
        )
    elif not done.cron_line:
        say(
            "This machine has no timer for this cluster. If you have added a line to your crontab, delete it: "
            + Command.shell("crontab -e")
        )
    if done.namesake:
        say(about_namesake(done.namesake), err=True)
