"""Small additional disks for a host.

Each is an ext4 image on a loop device. It is mounted next to the root of the host, and bound into
it at every boot. So programs get a real ENOSPC when it is full, and it keeps its files after a
power cut.
"""

from __future__ import annotations

from pathlib import Path

from lab.support.programs import run, succeeds


def disks(folder: Path) -> list[tuple[Path, str]]:
    """For each disk of a host: its mount point on this machine, and its path in the host.

    `folder`: the directory on this machine with the files of the host."""
    return [
        (made.parent / "mount", made.read_text(encoding="utf-8"))
        for made in sorted(folder.glob("disks/*/at"))
    ]


def add_disk(folder: Path, path: str, megabytes: int) -> None:
    """Create an empty disk. The host has it at `path` from its next boot."""
    disk = folder / "disks" / str(len(disks(folder)))
    (disk / "mount").mkdir(parents=True)
    image = disk / "image"
    with image.open("wb") as blank:
        blank.truncate(megabytes * 1024 * 1024)
    # No space is reserved for root, so that the disk is full for all users at once.
    run(["mkfs.ext4", "-q", "-m", "0", "-O", "^has_journal", str(image)])
    run(["mount", "-o", "loop", str(image), str(disk / "mount")])
    (disk / "mount" / "lost+found").rmdir()
    (disk / "at").write_text(path, encoding="utf-8")


def remove_disks(folder: Path) -> None:
    """Unmount the disks. This also frees their loop devices."""
    for mount, _ in disks(folder):
        succeeds(["umount", "--lazy", str(mount)])
