"""Makes test hosts differ from Debian as the hosts of users do."""

from __future__ import annotations

from collections.abc import Iterable

from lab.hosts.host import Host
from lab.support.paths import cache_folder

TCSH = cache_folder() / "tools" / "tcsh" / "bin" / "tcsh"
# One or another minimal installation of RHEL, Amazon Linux, SUSE or Flatcar lacks each of these.
OFTEN_MISSING = "tar gzip find xargs cmp diff awk mawk hostname which perl"

# Like RHEL, they have bash as /bin/sh. Each login prints on both outputs, without a last newline.
UNUSUAL = f"""
set -e
for program in {OFTEN_MISSING}; do rm -f /usr/bin/$program; done
ln -sfn bash /usr/bin/sh
for home in /root /home/admin /home/clerk; do
    echo 'printf "Welcome\\nsend\\n"; sh -c "echo No mail >&2"; printf ours' | tee $home/.cshrc >$home/.bashrc
done
echo 'Authorized use only' >/etc/issue.net
echo 'Banner /etc/issue.net' >/etc/ssh/sshd_config.d/banner.conf
systemctl reload ssh
shell=$(command -v tcsh || command -v bash)
sed -i -E "/^(root|admin|clerk):/s|[^:]*$|$shell|" /etc/passwd
"""

# Notes the absolute paths that it is asked to label.
RESTORECON = """#!/bin/sh
for path; do [ "$path" = -R ] || realpath -s -- "$path"; done >>/run/labelled
"""


def make_unusual(hosts: Iterable[Host]) -> None:
    """Without tar, with a banner, and with tcsh as login shell. That is bash until
    `lab/bin/binaries --tools` has run."""
    for host in hosts:
        if TCSH.exists():
            host.put(TCSH, "/usr/bin/tcsh", 0o755)
        host.run(UNUSUAL)


def note_labels(host: Host) -> None:
    """SELinux cannot run here. `labelled` shows what would have got its label."""
    host.write_offline("usr/sbin/restorecon", RESTORECON)
    host.run("chmod 755 /usr/sbin/restorecon; : >/run/labelled")


def labelled(host: Host) -> set[str]:
    return set(host.read("/run/labelled").splitlines())


def make_usr_read_only(host: Host) -> None:
    host.run("mount --rbind /usr /usr && mount -o remount,bind,ro /usr")
