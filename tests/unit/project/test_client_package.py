"""The package `etcdpilot-client` contains everything that the client needs, and has few
dependencies."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import etcdpilot
from release.split import belongs_to_client

SOURCE = Path(etcdpilot.__file__).parent
PROGRAM = """
import importlib, pkgutil, sys, etcdpilot
for name in etcdpilot.__all__:
    getattr(etcdpilot, name)
for module in pkgutil.walk_packages(etcdpilot.__path__, "etcdpilot."):
    importlib.import_module(module.name)
print([name for name in ("click", "pydantic", "cryptography", "asyncssh", "httpx2", "h11") if name in sys.modules])
"""


def test_the_client_loads_without_the_rest_of_etcdpilot(tmp_path: Path) -> None:
    """An import that is added to the client also needs an entry in release/split.py."""
    for path in SOURCE.rglob("*"):
        name = path.relative_to(SOURCE.parent)
        if path.is_file() and belongs_to_client(str(name)) and "__pycache__" not in name.parts:
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_bytes(path.read_bytes())
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (done.stdout, done.stderr) == ("[]\n", "")
