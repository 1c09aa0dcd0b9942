"""`up` downloads a suitable release of etcd, and refuses an archive that is incomplete or was
modified."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import pytest

from etcdpilot.clusterfile.local_cluster_file import free_ports
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.releases import is_suitable, warnings_when_building
from etcdpilot.model.etcd.versions import Version
from etcdpilot.releases import automatic
from lab.support.etcd_versions import every_line
from lab.support.extent import only_long
from lab.support.local.commands import Folder
from tests.support.etcd_archive import Release

GOOD = [each for each in every_line() if is_suitable(Version.parse(each.version))]
pytestmark = pytest.mark.skipif(
    not GOOD, reason="needs a release of etcd that `up` may choose: run lab/bin/binaries"
)
CHOOSE = "from etcdpilot.releases.automatic import choose_etcd; print(choose_etcd().directory)"


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    made = Release(tmp_path_factory.mktemp("releases"), GOOD[0])
    with made.served():
        yield made


@pytest.fixture
def only_archive(release: Release, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Let etcdpilot find etcd only in the archive. Returns its cache directory, which is empty."""
    (release.archive.parent / "SHA256SUMS").unlink(missing_ok=True)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("ETCDPILOT_ETCD", "")
    monkeypatch.setenv("ETCDPILOT_ARCHIVE", str(release.archive))
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", "")
    monkeypatch.setattr(automatic, "in_wheel", lambda: iter(()))
    return tmp_path / "cache"


def archive(address: str) -> dict[str, str]:
    return {"ETCDPILOT_ETCD": "", "ETCDPILOT_ARCHIVE": address}


def programs(cache: Path) -> list[Path]:
    return [path for path in cache.rglob("etcd") if path.is_file()]


def test_up_runs_the_release_of_the_archive_and_does_not_warn(
    release: Release, folder: Folder
) -> None:
    ended = folder.run("up", env=archive(str(release.archive)))
    assert ended.out.startswith(f"Using etcd {release.version} from {release.archive}\n")
    assert "defect" in warnings_when_building(Version(3, 5, 1))[-1]
    assert "defect" not in ended.out + ended.err
    folder.run("down")
    again = folder.run("up", env=archive("/gone.tar.gz"))
    assert f"etcd {release.version}" in again.out


def test_a_template_finds_the_release_that_a_mirror_has(
    release: Release, only_archive: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    version = Version.parse(release.version)
    monkeypatch.setattr(automatic, "choices", lambda: (Version(3, 9, 9), version))
    release.publish(release.digest)
    template = release.url.replace(release.address, str(release.folder))
    monkeypatch.setenv("ETCDPILOT_ARCHIVE", template)
    assert automatic.choose_etcd().version == version


@only_long
@pytest.mark.parametrize("damage", ["truncated", "modified", "not as published"])
def test_a_damaged_archive_is_neither_kept_nor_run(
    release: Release,
    only_archive: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    damage: str,
) -> None:
    data = bytearray(release.archive.read_bytes())
    match damage:
        case "truncated":
            del data[-1000:]
        case "modified":
            data[len(data) // 2] ^= 255
        case "not as published":
            (tmp_path / "SHA256SUMS").write_text(f"{'1' * 64}  etcd.tar.gz\n")
    (tmp_path / "etcd.tar.gz").write_bytes(data)
    monkeypatch.setenv("ETCDPILOT_ARCHIVE", str(tmp_path / "etcd.tar.gz"))
    with pytest.raises(SpecError, match="No suitable etcd was found"):
        automatic.choose_etcd()
    assert programs(only_archive) == []


def test_two_at_once_download_it_once(
    release: Release, only_archive: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = release.url.replace("{version}", release.version)
    monkeypatch.setenv("ETCDPILOT_ARCHIVE", f"{url}#sha256={release.digest}")
    before = release.requests.copy()
    both = [
        subprocess.Popen([sys.executable, "-c", CHOOSE], stdout=subprocess.PIPE, text=True)
        for _ in range(2)
    ]
    places = {each.communicate(timeout=120)[0] for each in both}
    assert len(places) == 1 and len(programs(only_archive)) == 1
    assert len(release.requests) - len(before) == 1


def test_an_archive_over_plain_http_needs_its_digest(
    release: Release, only_archive: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    release.publish(release.digest)
    monkeypatch.setenv("ETCDPILOT_ARCHIVE", release.url.replace("{version}", release.version))
    with pytest.raises(SpecError) as refused:
        automatic.choose_etcd()
    assert "without https" in refused.value.why


def test_a_local_cluster_whose_file_names_no_release_keeps_the_one_it_has(
    release: Release, folder: Folder
) -> None:
    client, peer = islice(free_ports("127.0.0.1"), 2)
    (folder.path / "cluster.yaml").write_text(
        "name: x\nhosts: {kind: local}\n"
        f"members: [{{name: a, client-port: {client}, peer-port: {peer}}}]\n"
    )
    first = folder.run("up").out
    more = archive(str(release.archive))
    folder.run("up", "other", "--members", "1", env=more)  # now the cache has a newer one
    plan = folder.run("plan", env=more)
    assert "etcd 3.5.1" in first and "Nothing to do" in plan.out
