"""The recipe of the base image of the test hosts: a minimal Debian. Hosts use it as the lower layer
of their overlay file system.

It has sh, coreutils, tar, sudo and sshd, but no curl, rsync or Python. So the tests fail if
etcdpilot needs more than that on a host. Three users can log in with the lab's SSH key: `root`,
`admin` (sudo without a password) and `clerk` (sudo asks for a password, so etcdpilot must report
that it cannot become root).
"""

from __future__ import annotations

import hashlib
import platform
from dataclasses import dataclass
from pathlib import Path

from lab.support.paths import cache_folder

PACKAGES = (
    "systemd",
    "systemd-sysv",
    "dbus",
    "openssh-server",
    "iproute2",
    "ca-certificates",
    "sudo",
)

# user: home directory, relative to the root of the image
USERS = {"root": "root", "admin": "home/admin", "clerk": "home/clerk"}

# A test host needs no consoles, login sessions, disk checks or package upgrades. It boots faster
# without these units and without systemd's generators.
MASKED = (
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "console-getty.service",
    "dev-hugepages.mount",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "fstrim.timer",
    "getty.target",
    "ldconfig.service",
    "sys-fs-fuse-connections.mount",
    "systemd-ask-password-console.path",
    "systemd-ask-password-wall.path",
    "systemd-logind.service",
    "systemd-sysusers.service",
    "systemd-tmpfiles-clean.timer",
    "systemd-update-utmp.service",
    "systemd-update-utmp-runlevel.service",
)

SETUP = f"""
set -eu
rm -f /etc/ssh/ssh_host_* /etc/apt/sources.list /etc/machine-id /etc/hostname
rm -rf /etc/apt/sources.list.d/* /var/cache/apt /var/lib/apt/lists/* /usr/share/doc /usr/share/man /usr/share/locale
mkdir -p /var/cache/apt/archives/partial
useradd --create-home --shell /bin/sh --uid 1000 admin
useradd --create-home --shell /bin/sh --uid 1001 clerk
echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin
echo 'clerk ALL=(ALL) ALL' > /etc/sudoers.d/clerk
chmod 0440 /etc/sudoers.d/*
for home in /root /home/admin /home/clerk; do mkdir -p -m 0700 $home/.ssh; chown --reference=$home $home/.ssh; done
printf '127.0.0.1 localhost\\n::1 localhost\\n' > /etc/hosts
: > /etc/resolv.conf
cat > /etc/ssh/sshd_config.d/lab.conf <<'END'
HostKey /etc/ssh/ssh_host_ed25519_key
PasswordAuthentication no
PermitRootLogin prohibit-password
MaxStartups 100
END
sed -i /pam_motd/d /etc/pam.d/*  # its scripts start several programs for each login
for unit in {" ".join(MASKED)}; do ln -sf /dev/null /etc/systemd/system/$unit; done
mkdir /etc/systemd/system-generators
for each in /usr/lib/systemd/system-generators/*; do ln -s /dev/null /etc/systemd/system-generators/$(basename $each); done
systemctl enable --quiet ssh.service
"""

# As in Ubuntu 25.10, uutils stand in for GNU's coreutils, and sudo-rs for sudo.
RUST_TOOLS = """
for each in /usr/lib/cargo/bin/coreutils/*; do
  [ ! -e "/usr/bin/${each##*/}" ] || ln -sf "$each" "/usr/bin/${each##*/}"
done
ln -sf sudo-rs /usr/bin/sudo
"""


@dataclass(frozen=True, slots=True)
class System:
    """A kind of host: a suite of Debian, and what it adds to `PACKAGES` and `SETUP`."""

    name: str
    suite: str
    packages: tuple[str, ...] = ()
    setup: str = ""


DEBIAN_11 = System("Debian 11", "bullseye")
DEBIAN_12 = System("Debian 12", "bookworm")
DEBIAN_13 = System("Debian 13", "trixie", ("rust-coreutils", "sudo-rs", "busybox"), RUST_TOOLS)


def base_folder(system: System = DEBIAN_12) -> Path:
    """The directory of the base image for the present recipe. It may not exist yet."""
    packages = (*PACKAGES, *system.packages)
    recipe = "\0".join((*packages, SETUP + system.setup, system.suite, platform.machine()))
    return cache_folder() / f"base-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
