"""With ETCDPILOT_LAB=must, a part of the lab may be missing only if it is named as left out."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from lab.hosts import completeness, etcd_binaries
from lab.support.programs import LabError


@pytest.mark.parametrize(
    ("mode", "left_out", "indispensable", "code"),
    [
        ("", "", ["kubernetes"], 0),
        ("must", "", [], 1),
        ("must", "hosts", [], 1),
        ("must", "kubernetes", ["hosts"], 0),
        ("must", "hosts,kubernetes", ["kubernetes"], 1),
        ("must", "kubernetes,hots", [], 2),
    ],
)
def test_a_machine_without_kubernetes_passes_only_if_that_is_intended(
    monkeypatch, mode, left_out, indispensable, code
):
    parts = {"hosts": lambda: None, "kubernetes": lambda: "needs cgroups v1"}
    monkeypatch.setattr(completeness, "PARTS", parts)
    monkeypatch.setenv("ETCDPILOT_LAB", mode)
    monkeypatch.setenv(completeness.LEFT_OUT, left_out)
    assert completeness.require(indispensable) == code


def test_a_release_that_the_moving_suite_has_replaced_is_built(tmp_path, monkeypatch):
    build = Mock()
    monkeypatch.setattr(etcd_binaries, "unpack", Mock(side_effect=LabError("replaced")))
    monkeypatch.setattr(etcd_binaries, "from_modules", build)
    dict(etcd_binaries.ways())["3.5.30"](tmp_path)
    build.assert_called_once_with(tmp_path, "3.5.30")
