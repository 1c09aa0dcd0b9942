"""Makes test hosts as strict as the servers of a company: sudo with a password, and firewalls."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager

from lab.hosts.host import Host
from lab.hosts.host_packages import install_on_demand, install_packages
from lab.hosts.laboratory import Lab
from lab.support.programs import run

SUDO_PASSWORD = "corr3ct h'orse"
# sudo must ask each time. The hash is a cheap one, because each script has it computed.
ASK_FOR_PASSWORD = f"""
set -e
echo "clerk:{SUDO_PASSWORD}" | chpasswd --crypt-method MD5
echo 'Defaults timestamp_timeout=0, !fqdn' >/etc/sudoers.d/always
"""
HARDEN = """
set -e
mount -t tmpfs -o noexec,nosuid,mode=1777 tmpfs /tmp
echo 'Defaults umask=0077, umask_override' >/etc/sudoers.d/umask
echo 'session optional pam_umask.so umask=0077' >>/etc/pam.d/sshd
echo 'PermitRootLogin no' >/etc/ssh/sshd_config.d/00-root.conf
systemctl reload ssh
"""
NFTABLES = """
nft -f - <<END
table inet filter {{
    chain input {{
        type filter hook input priority 0
        iif lo accept
        ct state established,related accept
        tcp dport != 22 {verdict}
    }}
}}
END
"""
DROP, REJECT = "drop", "reject with icmpx admin-prohibited"
FIREWALLS = {
    "firewalld": "systemctl daemon-reload; systemctl restart dbus; systemctl start firewalld; firewall-cmd --state",
    "ufw": "ufw allow 22/tcp && ufw --force enable",
    "iptables": "iptables -A INPUT -p tcp ! -i lo --dport 2379:2380 -j REJECT",
}
PRINTED_COMMAND = re.compile(
    r"^ +((?:nft|ufw|firewall-cmd|iptables|chmod) (?!is ).*?)\r?$", re.MULTILINE
)


def ask_for_sudo_password(hosts: Iterable[Host]) -> None:
    """Give `clerk` the password SUDO_PASSWORD."""
    for host in hosts:
        host.run(ASK_FOR_PASSWORD)


def harden(hosts: Iterable[Host]) -> None:
    """Also forbid root's login, mount /tmp with noexec, and set the umask 077."""
    for host in hosts:
        host.run(ASK_FOR_PASSWORD + HARDEN)


def close_with_nftables(host: Host, verdict: str = REJECT) -> None:
    """Admit only SSH. Call it within `own_firewalls`."""
    if not (host.root / "usr/sbin/nft").exists():
        install_packages(host, "nftables")
    host.run(NFTABLES.format(verdict=verdict))


def close_with(host: Host, firewall: str) -> None:
    """Start Debian's package of one of FIREWALLS. Call it within `own_firewalls`."""
    install_on_demand(host, "netbase", firewall)
    host.run(FIREWALLS[firewall], timeout=120)


@contextmanager
def own_firewalls(lab: Lab) -> Iterator[None]:
    """Delete the hosts' rules after the block: their network namespaces outlast a reset."""
    hosts = tuple(lab.hosts)
    try:
        yield
    finally:
        for host in hosts:
            with lab.inside_host(host.name):
                run(["nft", "flush", "ruleset"])


def run_printed_commands(output: str, hosts: Mapping[str, Host]) -> None:
    """Run each printed command for root on the hosts of the members that its heading names."""
    names: list[str] = []
    for line in output.splitlines():
        if command := PRINTED_COMMAND.match(line):
            assert names, output
            for name in names:
                hosts[name].run(command[1], timeout=120)
        elif heading := re.search(r"on the hosts? of (.*)", line):
            names = [name for name in hosts if name in heading[1]]
