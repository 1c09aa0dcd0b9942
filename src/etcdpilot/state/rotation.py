"""The files of a rotation of authorities in the state directory.

authorities/NAME.crt|key           the authority; during a rotation, the old one
authorities/next/NAME.crt|key      the new one, until the rotation is complete
authorities/retired/NAME-ID…       former ones
rotation.json                      the phase, which decides which of the two signs
"""

from __future__ import annotations

import json
from datetime import datetime
from pathlib import Path

from etcdpilot.files.permissions import make_directory
from etcdpilot.files.writing import write_json, write_private
from etcdpilot.model.errors import SpecError
from etcdpilot.model.rotation import Rotation, RotationPhase

ROTATION = "rotation.json"
FOLDER, NEXT, RETIRED = "authorities", "authorities/next", "authorities/retired"


def read_rotation(root: Path) -> Rotation | None:
    """An unfinished rotation, or None; SpecError if the file is damaged."""
    found = noted_rotation(root)
    return None if found is None or found.phase is RotationPhase.DONE else found


def ended_rotation(root: Path) -> datetime | None:
    """When the last one ended, or None."""
    found = noted_rotation(root)
    return datetime.fromisoformat(found.ended) if found is not None and found.ended else None


def noted_rotation(root: Path) -> Rotation | None:
    path = root / ROTATION
    try:
        found = json.loads(path.read_text())
        names = tuple(str(name) for name in found["names"])
        return Rotation(
            RotationPhase(found["phase"]), names, str(found["began"]), str(found["ended"])
        )
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError) as error:
        raise SpecError(
            f"{path} is damaged.",
            why=f"It is not a valid record of a rotation of certificate authorities: {error}.",
            remedy="Import it from a copy. This does not change the cluster:\n    etcdpilot state import FILE",
        ) from error


def write_rotation(root: Path, rotation: Rotation) -> None:
    document = {
        "phase": rotation.phase.value,
        "names": list(rotation.names),
        "began": rotation.began,
        "ended": rotation.ended,
    }
    make_directory(root)
    write_json(root / ROTATION, document)


def signing_place(root: Path, name: str) -> Path:
    """The path, without ending, of the authority that signs now."""
    new, rotation = next_place(root, name), read_rotation(root)
    uses_new = rotation is not None and rotation.phase.signs_new and name in rotation.names
    return new if uses_new and is_there(new) else root / FOLDER / name


def beside_place(root: Path, name: str) -> Path | None:
    """The path, without ending, of the second trusted authority, or None."""
    rotation = read_rotation(root)
    if rotation is None or not rotation.phase.trusts_both or name not in rotation.names:
        return None
    other = root / FOLDER / name if rotation.phase.signs_new else next_place(root, name)
    return other if is_there(other) else None


def all_authorities(root: Path) -> tuple[tuple[str, str], ...]:
    """Name and certificate of each authority that the cluster has, had, or will have."""
    return tuple(
        (
            path.stem.rpartition("-")[0] if folder == RETIRED else path.stem,
            path.read_text(errors="replace"),
        )
        for folder in (FOLDER, NEXT, RETIRED)
        for path in sorted((root / folder).glob("*.crt"))
    )


def next_place(root: Path, name: str) -> Path:
    return root / NEXT / name


def is_there(stem: Path) -> bool:
    return (
        stem.with_name(f"{stem.name}.crt").exists() and stem.with_name(f"{stem.name}.key").exists()
    )


def settle(root: Path, name: str, old_id: str) -> None:
    """Replace the old authority by the new one. The old one is kept under its key identifier. Can
    be repeated."""
    new, old = next_place(root, name), root / FOLDER / name
    if not is_there(new):
        # An earlier run may have been interrupted after it deleted only the certificate.
        new.with_name(f"{name}.key").unlink(missing_ok=True)
        return
    retired_place = root / RETIRED / f"{name}-{old_id[:16]}"
    # If an earlier run was interrupted here, one or both of the old files may already be replaced.
    if is_there(old) and not is_there(retired_place) and not same_certificate(old, new):
        move(old, retired_place, keep=True)
    move(new, old, keep=False)


def same_certificate(one: Path, other: Path) -> bool:
    first, second = (stem.with_name(f"{stem.name}.crt").read_bytes() for stem in (one, other))
    return first == second


def move(stem: Path, to: Path, *, keep: bool) -> None:
    """Copy the pair, the key first. Without `keep`, then delete the original, the certificate
    first."""
    make_directory(to.parent)
    for suffix in (".key", ".crt"):
        write_private(
            to.with_name(to.name + suffix), stem.with_name(stem.name + suffix).read_bytes()
        )
    if not keep:
        for suffix in (".crt", ".key"):
            stem.with_name(stem.name + suffix).unlink()
