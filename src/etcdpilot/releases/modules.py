"""Builds etcd from its Go modules, on machines that have `go`. Go checks each module against its
checksum database."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from etcdpilot.files.environment import FOR_GO, child_environment
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.releases.timeouts import Patience, patient, run_program

BUILD_SECONDS = 1800
COMPILER_OPTIONS = ("-trimpath", "-gcflags=all=-dwarf=false")  # the linker would drop debug data
MODULES = {
    "etcd": "go.etcd.io/etcd/server/v3",
    "etcdctl": "go.etcd.io/etcd/etcdctl/v3",
    "etcdutl": "go.etcd.io/etcd/etcdutl/v3",
}


def build(
    version: Version, folder: Path, architecture: str = "", patience: Patience | None = None
) -> Path:
    """Write etcd, etcdctl and etcdutl to `folder`, and return that.

    Each program is the main package of a module. `go install …@version` refuses them because of
    their replace lines, so they are built as dependencies of an empty module.
    """
    go = shutil.which("go")
    if go is None:
        raise SpecError("This machine has no `go`.", remedy="Install Go, or name another source.")
    environment = child_environment(needed=FOR_GO) | {"CGO_ENABLED": "0"}
    if architecture:
        system, _, processor = architecture.rpartition("_")
        environment |= {"GOOS": system or "linux", "GOARCH": processor}
    with tempfile.TemporaryDirectory() as scratch:
        place = Path(scratch)
        (place / "go.mod").write_text("module programs\n\ngo 1.24\n")

        def run(*words: str, what: str = "", patience: Patience | None = None) -> None:
            done = run_program(
                [go, *words],
                place,
                timeout=BUILD_SECONDS,
                patience=patience,
                what=what,
                environment=environment,
            )
            if done.returncode != 0:
                raise SpecError(
                    f"`go {words[0]}` failed for etcd {version}.",
                    why=done.stderr.strip()[-400:],
                    remedy="Check Go's settings with `go env`, or name another source.",
                )

        # This downloads only small files, and shows within seconds whether modules are available.
        names = [f"{module}@v{version}" for module in MODULES.values()]
        run("list", "-m", *names, patience=patience or patient())
        run("get", *names, what=f"Downloading the source of etcd {version}")
        for program, module in MODULES.items():
            what = f"Building {program} {version}, because no download was possible. This takes minutes"
            run(
                "build",
                *COMPILER_OPTIONS,
                "-ldflags",
                "-s -w",
                "-o",
                str(folder / program),
                module,
                what=what,
            )
    return folder
