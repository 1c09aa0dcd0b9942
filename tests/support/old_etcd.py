"""etcd 3.1, 3.2 and 3.3, which `lab/bin/binaries --tools` fetches, and the way from them to 3.6."""

from __future__ import annotations

import pytest

from lab.support.etcd_versions import Etcd, all_versions
from lab.support.paths import cache_folder

ETCD_3_1, ETCD_3_2, ETCD_3_3 = OLD_RELEASES = tuple(
    Etcd(release, cache_folder() / "tools" / f"etcd-{release.rpartition('.')[0]}")
    for release in ("3.1.16", "3.2.21", "3.3.15")
)
LATER = {each.version: each for each in all_versions()}
ON_THE_WAY = ("3.4.23", "3.5.37", "3.6.18")
needs_old_releases = pytest.mark.skipif(
    not all(each.directory.exists() for each in OLD_RELEASES) or not LATER.keys() >= {*ON_THE_WAY},
    reason="needs etcd 3.1 to 3.6: run lab/bin/binaries --tools",
)


def all_directories() -> list[str]:
    """The options of `upgrade`: one for each old release, and one for the folder of all others."""
    places = (ETCD_3_2.directory, ETCD_3_3.directory, LATER["3.6.18"].directory.parent)
    return [word for place in places for word in ("--etcd-dir", str(place))]
