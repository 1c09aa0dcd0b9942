"""Tells the files of the user from those that etcdpilot has written on the host of a program.

A file of the user keeps a copy when it is replaced. The record has the SHA-256 of what etcdpilot
wrote, so that renewals do not pile up old keys.
"""

import hashlib
import posixpath
from collections.abc import Sequence

from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec
from etcdpilot.model.spec.files import FileToWrite


def copy_of(path: str) -> str:
    """Its name begins with a dot: the kubelet, and programs that read a whole directory, would
    use the copy otherwise."""
    folder, name = posixpath.split(path)
    return f"{folder}/.{name}.before-etcdpilot"


def line_of(sha256: str, path: str) -> str:
    return f"{sha256}  {path}"


def recorded_lines(consumer: ConsumerSpec, observed: ConsumerObservation) -> list[str]:
    return observed.text(consumer.written).splitlines()


def is_of_user(path: str, consumer: ConsumerSpec, observed: ConsumerObservation) -> bool:
    """Whether the file exists, and is not as etcdpilot has written it."""
    there = observed.file(path)
    if there is None:
        return False
    return line_of(there.sha256, path) not in recorded_lines(consumer, observed)


def new_record(
    files: Sequence[FileToWrite], consumer: ConsumerSpec, observed: ConsumerObservation
) -> FileToWrite:
    """It is written before the files. So it also keeps the lines for their present contents."""
    new = {file.path: hashlib.sha256(file.data).hexdigest() for file in files}
    present = {line_of(file.sha256, file.path) for file in observed.files}
    kept = (
        line
        for line in recorded_lines(consumer, observed)
        if line in present or line.partition("  ")[2] not in new
    )
    lines = dict.fromkeys((*kept, *(line_of(sha256, path) for path, sha256 in new.items())))
    text = "".join(f"{line}\n" for line in lines)
    # Private, because the hash of settings would help to guess a password in them.
    return FileToWrite(consumer.written, 0o600, "root", text.encode(errors="surrogateescape"))
