"""Reads who may read the keys of members that somebody else has installed."""

import asyncio
from collections.abc import Mapping, Sequence
from copy import replace

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.certificates.certificates_here import CertificatesHere

KEY_MODES = """stat -L -c '%a %n' -- "$@" 2>/dev/null || :"""
KeyModes = Mapping[tuple[str, str], int]  # by the machine, and the path of the certificate


async def read_key_modes(installed: Sequence[InstalledMember]) -> KeyModes:
    """Leave containers out: their users differ from those of the host."""
    on_hosts = (each for each in installed if each.program and not each.engine)
    of_members = await asyncio.gather(*map(modes_of, on_hosts))
    return {place: mode for modes in of_members for place, mode in modes.items()}


async def modes_of(member: InstalledMember) -> KeyModes:
    sides = (side for side in ("", "peer-") if member.path(f"{side}key-file"))
    certificates = {member.path(f"{x}key-file"): member.path(f"{x}cert-file") for x in sides}
    if not certificates:
        return {}
    try:
        printed = await member.machine.run("reading the modes of keys", KEY_MODES, *certificates)
    except HostFailed:
        return {}
    modes = {}
    for line in printed.decode(errors="replace").splitlines():
        mode, _, key = line.partition(" ")
        if key in certificates:
            modes[member.machine.name, certificates[key]] = int(mode, 8)
    return modes


def with_key_modes(here: CertificatesHere, modes: KeyModes) -> CertificatesHere:
    """Give each mode to one file, although it may serve clients and peers."""
    files, left = [], dict(modes)
    for file in here.files:
        if file.purpose in (Purpose.SERVER, Purpose.PEER):
            file = replace(file, key_mode=left.pop((here.place, file.path), None))
        files.append(file)
    return replace(here, files=tuple(files))
