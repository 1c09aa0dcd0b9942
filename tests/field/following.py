"""Follows a remedy for a member that does not start, line by line, as its reader would."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from tests.field.cluster import Member, run
from tests.field.machine import Machine
from tests.field.measuring import User


async def follow(finding: Mapping[str, Any], user: User, member: Member) -> None:
    """No systemd runs on the machine, so its commands act on the process here. Options are set as
    the text says. All other commands run as printed, and must succeed."""
    assert isinstance(user.asking, Machine)
    for command in finding["commands"]:
        assert not command["placeholders"], command
        match command["argv"]:
            case ["systemctl", "stop", "etcd"]:
                member.kill()
            case ["systemctl", "daemon-reload"]:
                member.options |= re.findall(r"`([a-z-]+)=([^`]+)`", finding["remedy"])
                for name in re.findall(r"remove `([a-z0-9-]+)`", finding["remedy"]):
                    del member.options[name]
                user.asking.write_unit()
            case ["systemctl", "start", "etcd"]:
                if member.has_ended:
                    member.start()
                await serving(user, member)
            case ["etcdpilot", *words]:
                ended = await user.agrees_to(words)
                may_lack_writes = words[:2] == ["recover", "data"] and "Wrote" in ended.out
                assert ended.code == 0 or (may_lack_writes and ended.code == 1), ended
            case _:
                script = f'PATH="$PATH:{user.cluster.binaries.etcdctl.parent}"; {command["line"]}'
                ended = await run([*user.asking.enter, "sh", "-c", script], member.folder)
                assert ended.code == 0, (command["line"], ended)


async def serving(user: User, member: Member) -> None:
    await user.cluster.insist("endpoint", "status", at=member)
