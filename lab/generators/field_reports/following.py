"""Follows a remedy for a member that does not start, line by line, as its reader would."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any

from etcdpilot.rendering.process_options import flag_options
from lab.generators.field_reports.cluster import Member, run
from lab.generators.field_reports.machine import Machine
from lab.generators.field_reports.measuring import User


async def follow(finding: Mapping[str, Any], user: User, member: Member) -> None:
    """No systemd runs on the machine, so its commands act on the process here. Options are set as
    the edits say. All other commands run as printed, and must succeed."""
    assert isinstance(user.asking, Machine)
    for command in finding["commands"]:
        assert not command["placeholders"], command
        match command["argv"]:
            case ["systemctl", "stop", "etcd"]:
                member.kill()
            case ["systemctl", "daemon-reload"]:
                edit_options(finding, member)
                user.asking.write_unit()
            case ["systemctl", "start" | "restart", *_]:
                if member.has_ended:
                    member.start()
                await serving(user, member)
            case ["etcdpilot", *words]:
                ended = await user.agrees_to(words)
                if "--data-dir" in words and "--accept-data-loss" in ended.err:
                    ended = await user.agrees_to([*words, "--accept-data-loss"])
                assert ended.code == 0, ended
            case _:
                script = f'PATH="$PATH:{user.cluster.binaries.etcdctl.parent}"; {command["line"]}'
                ended = await run([*user.asking.enter, "sh", "-c", script], member.folder)
                assert ended.code == 0, (command["line"], ended)


def edit_options(finding: Mapping[str, Any], member: Member) -> None:
    for change in (x for edit in finding["edits"] for x in edit.get("changes", ())):
        old, new = (flag_options(tuple(shlex.split(" ".join(change[x])))) for x in ("old", "new"))
        if "ExecStart=" in change["new"]:  # a drop-in that replaces the whole command line
            old = dict(member.options)
        member.options |= new.items() - old.items()
        for name in old.keys() - new.keys():
            del member.options[name]


async def serving(user: User, member: Member) -> None:
    await user.cluster.insist("endpoint", "status", at=member)
