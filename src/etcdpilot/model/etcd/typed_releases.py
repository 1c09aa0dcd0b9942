"""Releases of etcd as people type them."""

from etcdpilot.model.etcd.releases import RECOMMENDED


def completed(text: str) -> str:
    """With three numbers and without `v`. `v3.6` and `3.6.x` are the newest 3.6 that is known. What
    is no release stays as it is."""
    plain = text.strip().lower().removeprefix("v").removesuffix(".x")
    lines = {f"{major}.{minor}": str(newest) for (major, minor), newest in RECOMMENDED.items()}
    return lines.get(plain) or (plain if plain[:1].isdigit() else text)
