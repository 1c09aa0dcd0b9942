"""The package `etcdpilot-client` contains everything that the client needs, and has few
dependencies."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import trustme

import etcdpilot
from lab.support.samples.saved_forms import BROKEN, as_der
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
WITHOUT_CRYPTOGRAPHY = """
import sys, etcdpilot
sys.modules["cryptography"] = None
print(etcdpilot.Tls.from_files("ca", "both", "both").cert.decode())
etcdpilot.Tls.from_files("der")
"""


def run_alone(program: str, tmp_path: Path) -> tuple[str, str]:
    """Return the output and the errors of a program that has only the files of the client."""
    for path in SOURCE.rglob("*"):
        name = path.relative_to(SOURCE.parent)
        if path.is_file() and belongs_to_client(str(name)) and "__pycache__" not in name.parts:
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_bytes(path.read_bytes())
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    return done.stdout, done.stderr


def test_the_client_loads_without_the_rest_of_etcdpilot(tmp_path: Path) -> None:
    """An import that is added to the client also needs an entry in release/split.py."""
    assert run_alone(PROGRAM, tmp_path) == ("[]\n", "")


def test_the_client_reads_untidy_chains_without_cryptography_and_names_it_for_der(tmp_path):
    root = trustme.CA()
    between = root.create_child_ca()
    leaf = between.issue_cert("localhost")
    own, other = leaf.cert_chain_pems[0].bytes(), between.cert_pem.bytes()
    (tmp_path / "ca").write_bytes(root.cert_pem.bytes() + other)
    (tmp_path / "both").write_bytes(BROKEN["utf-16"](other + leaf.private_key_pem.bytes() + own))
    (tmp_path / "der").write_bytes(as_der(other))
    printed, errors = run_alone(WITHOUT_CRYPTOGRAPHY, tmp_path)
    assert printed == f"{(own + other).decode()}\n"
    assert "SpecError: Certificates and keys in DER need the package cryptography." in errors
