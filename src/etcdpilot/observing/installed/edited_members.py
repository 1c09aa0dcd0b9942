"""Reads a member as it will be once its files are edited."""

from collections.abc import Iterable
from copy import replace
from typing import Any, cast

from etcdpilot.model.edits import FileEdit, MemberEdit
from etcdpilot.model.state.installed import InstalledMember, MachineAccess
from etcdpilot.observing.installed.installations import find_etcds


class EditedMachine:
    """Shows `texts` in place of some files of a machine."""

    def __init__(self, machine: MachineAccess, texts: dict[str, str]) -> None:
        self._machine = machine
        self._texts = texts

    def read(self, path: str) -> bytes:
        return self._texts[path].encode() if path in self._texts else self._machine.read(path)

    def unit_files(self) -> list[str]:
        drop_ins = [path for path in self._texts if ".service.d/" in path]
        return [*drop_ins, *self._machine.unit_files()]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._machine, name)


def after_edits(member: InstalledMember, edits: Iterable[MemberEdit]) -> InstalledMember:
    texts = {each.path: each.after for each in edits if isinstance(each, FileEdit)}
    machine = cast(MachineAccess, EditedMachine(member.machine, texts))
    same = (each for each in find_etcds(machine) if each.where == member.where)
    return replace(next(same, member), machine=member.machine)
