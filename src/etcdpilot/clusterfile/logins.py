"""The defaults for logging in to hosts, and for paths on this machine."""

import os
from pathlib import Path

from etcdpilot.clusterfile.sections import SshSection
from etcdpilot.model.spec.logins import HostKeys, Ssh


def fill_ssh(own: SshSection, shared: SshSection, folder: str) -> Ssh:
    return Ssh(
        user=own.user or shared.user or "",
        port=own.port or shared.port or 22,
        identity=absolute_path(folder, own.identity or shared.identity),
        host_keys=HostKeys(own.host_keys or shared.host_keys or HostKeys.AS_CONFIGURED),
        jump=own.jump or shared.jump or "",
    )


def absolute_path(folder: str, path: str | None) -> str:
    """The absolute path for one in the cluster file, which may begin with `~` or be relative to the
    file's folder. It is empty if the file has none."""
    if not path:
        return ""
    if ".." in Path(path).parts:
        return os.path.normpath(Path(folder).resolve() / Path(path).expanduser())
    return str(Path(folder) / Path(path).expanduser())
