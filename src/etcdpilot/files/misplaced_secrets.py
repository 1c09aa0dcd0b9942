"""Recognises a secret that stands in place of a path. It is refused where it enters, so that no
message, file name or record repeats it."""

import binascii
import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from etcdpilot.model.errors import SpecError

SHORTEST = 20  # characters
SIGNS = (
    rb"(?i:AGE-SECRET-KEY-(?:PQ-)?1)|AGE-PLUGIN-",
    rb"-----BEGIN |PRIVATE KEY-----|openssh-key-v1|PuTTY-User-Key-File",
    rb"^\x30.{1,3}\x02\x01[\x00\x01][\x02\x04\x30]",  # a private key in DER
    rb"^\x1f\x8b\x08",  # anything, compressed with gzip
    rb"\b(?:users|token|password|client-key-data):\s",  # a kubeconfig
    rb'(?i:(?:users|token|password|secret|key|auth)"\s*:)',  # JSON
    rb"(?i:secret_access_key\s*=|AccountKey=|SharedAccessSignature=)",
    rb"\beyJ[\w-]{8,}\.eyJ",  # a JSON web token
)
SECRET_ENDINGS = (".txt", ".pw", ".pwd", ".pass", ".passwd", ".password", ".secret", ".url")
NOT_A_PATH = "contains a private key or another secret, but must name a file"


def is_secret(text: str) -> bool:
    """Tell whether the text is a key or credentials, also in base64. The path of an existing file
    never is. Passwords cannot be recognised: see `InputKind.hides_path`."""
    if len(text) < SHORTEST or os.path.lexists(text):
        return False
    forms = [text.encode(errors="replace")]
    for encoded in re.findall(r"[A-Za-z0-9+/]{20,}", "".join(text.split())):
        for start in range(4):  # a directory may stand before it
            end = len(encoded) - (len(encoded) - start) % 4
            forms.append(binascii.a2b_base64(encoded[start:end]))
    return any(re.search(b"|".join(SIGNS), form, re.DOTALL) for form in forms)


def is_plainly_path(path: Path, folder: Path | None = None) -> bool:
    """Tell whether the path of a password file may be shown, because no password looks like it.

    It has the ending of such a file, or it leads out of the `folder` of the cluster file, to which
    a misplaced password would be relative.
    """
    if ":" in str(path):  # a URL
        return False
    is_elsewhere = folder is not None and len(path.parts) > 3 and not path.is_relative_to(folder)
    return is_elsewhere or path.suffix in SECRET_ENDINGS


def require_path(text: str, given_as: str) -> None:
    """Raise a SpecError that names only `given_as`, if the text is a secret."""
    if is_secret(text):
        raise SpecError(
            f"{given_as} {NOT_A_PATH}.",
            remedy="Write the secret into a file with mode 0600, and give the path of that file.",
        )


def require_paths_in(environment: Mapping[str, str], names: Iterable[str]) -> None:
    for name in names:
        require_path(environment.get(name, ""), f"${name}")
