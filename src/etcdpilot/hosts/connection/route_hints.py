"""Tells from the SSH configuration and from DNS which members need a tunnel."""

import re
import socket
from pathlib import Path

from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.spec.cluster_spec import MemberSpec

USERS_FILE, SYSTEM_FILE = Path("~/.ssh/config"), Path("/etc/ssh/ssh_config")
# FreeIPA sets its command for all hosts, and it connects directly. That of systemd is only for
# local sockets.
NO_PROXIES = "sss_ssh_knownhostsproxy|systemd-ssh-proxy"


def wrongly_leads_here(member: MemberSpec, addresses: list[str]) -> bool:
    """Tell whether these addresses mean this machine, although the member runs on another.
    Debian resolves a machine's own name to 127.0.1.1."""
    own_name = socket.gethostname().partition(".")[0]
    runs_here = own_name != "localhost" and member.host.partition(".")[0] == own_name
    is_named = MemberUrl.parse(member.advertise_client_urls[0]).host == member.host
    return any(map(is_own_machine, addresses)) and not (runs_here and is_named)


def resolve(host: str) -> list[str]:
    try:
        return [str(answer[4][0]) for answer in socket.getaddrinfo(host, None)]
    except OSError, UnicodeError:
        return []


def has_jump(member: MemberSpec) -> bool:
    """Whether it may be behind a jump host. Evaluating the SSH configuration would be slow."""
    return bool(member.ssh.jump) or any(map(mentions_proxy, (USERS_FILE.expanduser(), SYSTEM_FILE)))


def mentions_proxy(path: Path, folder: Path | None = None, depth: int = 4) -> bool:
    """Also in the files that this one includes. `folder`: that of the outermost file."""
    try:
        text = path.read_text(errors="replace")
    except OSError:
        return False
    if re.search(rf"(?im)^\s*proxy(jump|command)(?!.*({NO_PROXIES}))", text):
        return True
    lines = re.findall(r"(?im)^\s*include[\s=]+(.*)", text) if depth else []
    words = (word.strip('"') for line in lines for word in line.split())
    home, folder = Path.home(), folder or path.parent
    patterns = (home / x[2:] if x.startswith("~/") else folder / x for x in words)
    included = (each for x in patterns if x.name for each in Path("/").glob(str(x).lstrip("/")))
    return any(mentions_proxy(each, folder, depth - 1) for each in included)
