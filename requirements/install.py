"""Installs packages into the environment of this Python. The arguments are those of `pip install`.

uv does this several times faster than pip, but ignores pip's configuration. So it is told pip's
index and CA bundle. pip does the work if it has other settings for the network, or if uv fails.
"""

from __future__ import annotations

import ast
import fcntl
import os
import subprocess
import sys
from pathlib import Path

PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check")
UV = Path(sys.executable).with_name("uv")
UV_LOCK_FILE = Path(__file__).with_name("installer.txt")
UV_VARIABLES = {"index-url": "UV_DEFAULT_INDEX", "cert": "SSL_CERT_FILE"}
ONLY_FOR_PIP = {"no-index", "extra-index-url", "proxy", "client-cert", "trusted-host"}


def pip_settings(listing: str) -> dict[str, str]:
    """Return the settings of `pip install`, from the output of `pip config list`."""
    settings = {}
    for section in ("global.", "install.", ":env:."):  # the later one wins
        for line in listing.splitlines():
            if line.startswith(section):
                name, _, value = line.removeprefix(section).partition("=")
                settings[name] = ast.literal_eval(value)
    return settings


def uv_variables(settings: dict[str, str]) -> dict[str, str] | None:
    """Return the variables that lead uv to pip's index. None if only pip finds the way."""
    if settings.keys() & ONLY_FOR_PIP:
        return None
    return {variable: settings[name] for name, variable in UV_VARIABLES.items() if name in settings}


def install_with_uv(arguments: list[str]) -> bool:
    not_quiet = os.environ | {"PIP_QUIET": "0"}  # a quiet pip lists no settings
    listing = subprocess.check_output([*PIP, "config", "list"], text=True, env=not_quiet)
    variables = uv_variables(pip_settings(listing))
    if variables is None:
        return False
    uv_itself = ["--only-binary=:all:", "--require-hashes", "-r", str(UV_LOCK_FILE)]
    # pip makes it executable once it is complete, but may record it as installed before.
    if not os.access(UV, os.X_OK) and not install_with_pip(["--ignore-installed", *uv_itself]):
        return False
    options = ["--quiet", "--no-config", "--link-mode=copy", f"--python={sys.executable}"]
    command = [str(UV), "pip", "install", *options, *arguments]
    if subprocess.call(command, env=os.environ | variables) == 0:
        return True
    print("uv has failed. Trying pip.", file=sys.stderr)
    return False


def install_with_pip(arguments: list[str]) -> bool:
    return subprocess.call([*PIP, "install", "--quiet", *arguments]) == 0


def install(arguments: list[str]) -> bool:
    """Install everything again after an interruption: pip and uv take half a package for whole."""
    unfinished = Path(sys.prefix, f".unfinished-{Path(arguments[-1]).stem}")
    for_uv, for_pip = (["--reinstall"], ["--ignore-installed"]) if unfinished.exists() else ([], [])
    unfinished.touch()
    succeeded = install_with_uv(for_uv + arguments) or install_with_pip(for_pip + arguments)
    if succeeded:
        unfinished.unlink()
    return succeeded


def main(arguments: list[str]) -> int:
    # `make -j` starts several installations at once.
    with Path(sys.prefix, ".installing").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return 0 if install(arguments) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
