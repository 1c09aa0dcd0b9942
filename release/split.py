"""Splits the wheel of etcdpilot into two: `python release/split.py dist`.

`etcdpilot-client` gets the client and what it needs. `etcdpilot` keeps the rest, and requires the
client of the same version. See decisions/implementation.md.
"""

from __future__ import annotations

import base64
import hashlib
import sys
from email import message_from_bytes
from email.message import Message
from email.policy import compat32
from fnmatch import fnmatch
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

FILES = (
    "etcdpilot/__init__.py",
    "etcdpilot/py.typed",
    "etcdpilot/catalog/__init__.py",
    "etcdpilot/catalog/entries/*",
    "etcdpilot/catalog/lookup.py",
    "etcdpilot/etcd/*",
    "etcdpilot/files/__init__.py",
    "etcdpilot/files/misplaced_secrets.py",
    "etcdpilot/files/user_files.py",
    "etcdpilot/libs/__init__.py",
    "etcdpilot/libs/key_value.py",
    "etcdpilot/libs/pem.py",
    "etcdpilot/libs/pem_text.py",
    "etcdpilot/libs/saved_text.py",
    "etcdpilot/libs/request_log.py",
    "etcdpilot/model/__init__.py",
    "etcdpilot/model/addresses.py",
    "etcdpilot/model/advice.py",
    "etcdpilot/model/etcd/__init__.py",
    "etcdpilot/model/etcd/answers.py",
    "etcdpilot/model/etcd/capabilities.py",
    "etcdpilot/model/errors.py",
    "etcdpilot/model/inputs.py",
    "etcdpilot/model/selection.py",
    "etcdpilot/model/sentences.py",
    "etcdpilot/model/unreachable.py",
    "etcdpilot/model/etcd/versions.py",
)
# The client speaks only gRPC.
WITHOUT = (
    "etcdpilot/etcd/http_session.py",
    "etcdpilot/etcd/transport/outbound.py",
    "etcdpilot/etcd/v2/*",
)
NEEDS = ("grpcio", "msgspec", "protobuf")
SUMMARY = (
    "Client for etcd, for asyncio and without it: locks, elections, watches that lose nothing."
)
TEXT = """\
The Python client of etcdpilot, without the tool.

    import etcdpilot

    async with etcdpilot.connect() as etcd:
        await etcd.put("a", "1")
        async with etcd.lock("jobs/nightly"):
            ...
"""


def belongs_to_client(path: str) -> bool:
    is_listed = any(fnmatch(path, pattern) for pattern in FILES)
    return is_listed and not any(fnmatch(path, pattern) for pattern in WITHOUT)


def main(folder: Path) -> None:
    (whole,) = folder.glob("etcdpilot-*.whl")
    with ZipFile(whole) as archive:
        content = {name: archive.read(name) for name in archive.namelist()}
    info = next(name for name in content if name.endswith(".dist-info/METADATA")).partition("/")[0]
    about = message_from_bytes(content[f"{info}/METADATA"])
    client = {name: each for name, each in content.items() if belongs_to_client(name)}
    rest = {name: each for name, each in content.items() if name not in client}

    client_info = info.replace("etcdpilot-", "etcdpilot_client-")
    client[f"{client_info}/METADATA"] = written(about_client(about))
    client[f"{client_info}/WHEEL"] = content[f"{info}/WHEEL"]
    for name in content:
        if name.startswith(f"{info}/licenses/"):
            client[name.replace(info, client_info)] = content[name]

    about["Requires-Dist"] = f"etcdpilot-client=={about['Version']}"
    rest[f"{info}/METADATA"] = written(about)
    write(folder / whole.name.replace("etcdpilot-", "etcdpilot_client-"), client, client_info)
    write(whole, rest, info)


def about_client(whole: Message) -> Message:
    found = Message()
    for name, value in whole.items():
        needed = name != "Requires-Dist" or value.startswith(NEEDS)
        if needed and name not in ("Name", "Summary", "Provides-Extra"):
            found[name] = value
    found["Name"], found["Summary"] = "etcdpilot-client", SUMMARY
    found.set_payload(TEXT)
    return found


def written(about: Message) -> bytes:
    """Long lines are not broken, because pip would show the breaks."""
    return about.as_bytes(policy=compat32.clone(max_line_length=None))


def write(path: Path, content: dict[str, bytes], info: str) -> None:
    """Write a wheel. RECORD is the list of its files."""
    content.pop(f"{info}/RECORD", None)
    lines = [f"{name},{digest(each)},{len(each)}\n" for name, each in content.items()]
    content[f"{info}/RECORD"] = f"{''.join(lines)}{info}/RECORD,,\n".encode()
    with ZipFile(path, "w", ZIP_DEFLATED) as archive:
        for name, each in content.items():
            archive.writestr(name, each)


def digest(content: bytes) -> str:
    found = base64.urlsafe_b64encode(hashlib.sha256(content).digest())
    return f"sha256={found.rstrip(b'=').decode()}"


if __name__ == "__main__":
    main(Path(sys.argv[1]))
