"""Error messages if a package of the distribution is not available."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.model.errors import SpecError
from etcdpilot.releases import packages
from etcdpilot.releases.packages import chosen


def test_if_the_network_is_down_the_package_is_not_reported_as_missing() -> None:
    with pytest.raises(SpecError) as refused:
        chosen("etcd-server", "3.5.30", [], "W: Failed to fetch http://mirror.test/InRelease")
    assert "package lists could not be downloaded" in refused.value.what
    assert "Failed to fetch" in refused.value.why


def test_an_unavailable_version_is_refused_with_the_available_ones() -> None:
    with pytest.raises(SpecError) as refused:
        chosen("etcd-server", "3.5.30", ["3.4.23+dfsg-4"], "")
    assert refused.value.why == "Available: 3.4.23+dfsg-4."


def test_the_key_of_a_mirror_is_read_from_both_formats_of_apt_sources(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(packages, "APT", tmp_path)
    wanted = packages.PackageMirror(f"{tmp_path.as_uri()}/debian", f"{tmp_path}/ours.gpg")
    (tmp_path / "sources.list").write_text(
        f"deb [arch=amd64 signed-by={wanted.signed_by}] {wanted.uri} trixie main\n"
    )
    assert packages.main_mirror() == wanted
    (tmp_path / "sources.list").write_text("")
    (tmp_path / "sources.list.d").mkdir()
    (tmp_path / "sources.list.d" / "ours.sources").write_text(
        f"Types: deb\nURIs: {wanted.uri}\nSigned-By: {wanted.signed_by}\n"
    )
    assert packages.main_mirror() == wanted


@pytest.mark.parametrize(
    ("name", "text"),
    [("a.list", "deb mirror+file:{} noble main\n"), ("a.sources", "URIs: mirror+file://{}\n")],
)
def test_a_list_of_mirrors_gives_its_first_one(tmp_path, monkeypatch, name, text) -> None:
    monkeypatch.setattr(packages, "APT", tmp_path)
    mirrors = tmp_path / "mirrors.txt"
    mirrors.write_text("# ours\n\nhttp://a.test/ubuntu/\tpriority:1\nhttp://b.test/ubuntu/\n")
    (tmp_path / "sources.list.d").mkdir()
    (tmp_path / "sources.list.d" / name).write_text(text.format(mirrors))
    assert packages.main_mirror().uri == "http://a.test/ubuntu/"
    mirrors.unlink()
    with pytest.raises(SpecError):
        packages.main_mirror()
