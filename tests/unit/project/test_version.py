"""The package, the image and the chart have one version, and builds know their commit."""

import subprocess
import sys
import tomllib
from zipfile import ZipFile

from click.testing import CliRunner

from etcdpilot import __version__
from etcdpilot.cli.main import main
from lab.support.paths import ROOT
from release.chart_version import CHART, with_version


def test_the_chart_and_the_package_take_the_version_from_one_place():
    chart = CHART.read_text()
    assert f'appVersion: "{__version__}"' in chart, "run release/chart_version.py"
    assert chart == with_version(chart), "run release/chart_version.py"
    assert "version" not in tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


def test_a_wheel_names_the_commit_that_it_was_built_from(tmp_path, monkeypatch):
    for name in (
        "pyproject.toml",
        "README.md",
        "LICENSE",
        "release/build_hook.py",
        "src/etcdpilot/__init__.py",
    ):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes((ROOT / name).read_bytes())
    monkeypatch.setenv("COMMIT", "0123abc")
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel"]
    subprocess.run(build, cwd=tmp_path, check=True, capture_output=True)
    with ZipFile(tmp_path / f"dist/etcdpilot-{__version__}-py3-none-any.whl") as wheel:
        wheel.extract("etcdpilot/built_from.py", tmp_path)

    assert CliRunner().invoke(main, ["version"]).output == f"etcdpilot {__version__}\n"
    package = sys.modules["etcdpilot"]
    monkeypatch.setattr(package, "__path__", [*package.__path__, str(tmp_path / "etcdpilot")])
    shown = CliRunner().invoke(main, ["version"]).output
    del sys.modules["etcdpilot.built_from"], package.built_from
    assert shown == f"etcdpilot {__version__} (commit 0123abc)\n"
