"""Installs etcd from packages of the distribution, replaces the service of such a package, and uses
etcdctl through a jump host."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import ETCDPILOT, Site, pid
from lab.hosts.network import CONTROLLER
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long

OLD = next((each for each in all_versions() if each.version == "3.4.23"), None)
pytestmark = pytest.mark.skipif(OLD is None, reason="needs etcd 3.4.23: run lab/bin/binaries")


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    return Site(three_hosts, tmp_path / "site")


# Packages


@pytest.fixture
def mirror(three_hosts: Lab, tmp_path: Path) -> Iterator[Path]:
    """A folder with packages like Debian's. It is the only apt source on the controller."""
    if shutil.which("dpkg-deb") is None or shutil.which("apt-get") is None:
        pytest.skip("needs apt-get and dpkg-deb")
    assert OLD is not None
    folder = tmp_path / "debian"
    folder.mkdir()
    for package, program in (("etcd-server", "etcd"), ("etcd-client", "etcdctl")):
        package_of(OLD.directory / program, package, folder)
    index = subprocess.run(
        ["dpkg-scanpackages", "."], cwd=folder, capture_output=True, text=True, check=True
    ).stdout
    (folder / "Packages").write_text(index)
    sources = Path("/etc/netns") / CONTROLLER.namespace(three_hosts.prefix) / "apt"
    shutil.copytree("/etc/apt", sources, symlinks=True)
    shutil.rmtree(sources / "sources.list.d", ignore_errors=True)
    (sources / "sources.list").write_text(f"deb [trusted=yes] file:{folder} ./\n")
    yield folder
    shutil.rmtree(sources)


def package_of(program: Path, name: str, folder: Path) -> None:
    """Build a package like Debian's: with the program in /usr/bin, and with a unit that etcdpilot
    must not install."""
    root = folder / f"{name}.root"
    (root / "DEBIAN").mkdir(parents=True)
    (root / "DEBIAN" / "control").write_text(
        f"Package: {name}\nVersion: 3.4.23+dfsg-4\nArchitecture: amd64\nMaintainer: Nobody <nobody@example.test>\n"
        "Description: one of etcd's programs\n"
    )
    (root / "usr" / "bin").mkdir(parents=True)
    shutil.copy2(program, root / "usr" / "bin" / program.name)
    (root / "lib" / "systemd" / "system").mkdir(parents=True)
    (root / "lib" / "systemd" / "system" / "etcd.service").write_text(
        "[Service]\nExecStart=/usr/bin/etcd\n"
    )
    subprocess.run(
        ["dpkg-deb", "-Znone", "--build", str(root), str(folder / f"{name}_3.4.23_amd64.deb")],
        check=True,
    )
    shutil.rmtree(root)


@only_long
def test_packages_are_fetched_and_unpacked_on_the_controller_and_installed_nowhere(
    site: Site, mirror: Path, tmp_path: Path
) -> None:
    assert OLD is not None
    site.init(etcd=OLD.version)
    text = site.file.read_text()
    begin, end = text.index("  source:\n"), text.index("  # Options of etcd")
    source = "  source: {package: {names: [etcd-server, etcd-client]}}\n"
    site.write(f"{text[:begin]}{source}{text[end:]}")
    fresh = {"XDG_CACHE_HOME": str(tmp_path / "cache")}
    site.edit(("version: 3.4.23", "version: 3.5.30"))

    def apply() -> tuple[int, str]:
        """Run `apply` in a new process. The one that usually starts the commands of tests does not
        see the new apt sources."""
        argv = ["env", ETCDPILOT, "apply", "--yes"]
        done = site.lab.run_etcdpilot(argv, cwd=site.folder, env=fresh)
        return done.returncode, done.stdout + done.stderr

    code, said = apply()
    assert code == 2 and "etcd-server is not available in version 3.5.30" in said, said
    assert "3.4.23+dfsg-4" in said
    site.edit(("version: 3.5.30", "version: 3.4.23"))
    code, said = apply()
    assert code == 0, said
    assert site.healthy() and site.json_output("status")["cluster"]["version"] == "3.4.23"
    for host in site.lab.hosts:
        assert sorted(host.output_of("ls /usr/local/libexec/etcdpilot/etcd-3.4.23").split()) == [
            "SHA256SUMS",
            "etcd",
            "etcdctl",
        ]
        assert (
            host.run("ls /usr/bin/etcd /lib/systemd/system/etcd.service", check=False).returncode
            != 0
        )
    (kept,) = (tmp_path / "cache" / "etcdpilot" / "binaries").glob("3.4.23-amd64-*")
    assert sorted(each.name for each in kept.iterdir()) == ["etcd", "etcdctl"]
    assert (kept / "etcd").read_bytes() == (OLD.directory / "etcd").read_bytes()
    for archive in mirror.glob("*.deb"):
        archive.unlink()
    assert site.has_nothing_to_do()  # from the cache: the packages are deleted


# The distribution's own service

# The unit of Debian's package. Its installation also starts it, on the loopback address.
DEBIANS = r"""[Unit]
Description=etcd - highly-available key value store
After=network.target
Wants=network-online.target

[Service]
Environment=DAEMON_ARGS=
Environment=ETCD_NAME=%H
Environment=ETCD_DATA_DIR=/var/lib/etcd/default
EnvironmentFile=-/etc/default/etcd
Type=notify
User=etcd
PermissionsStartOnly=true
ExecStart=/usr/bin/etcd $DAEMON_ARGS
Restart=on-abnormal
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
Alias=etcd2.service
"""


def as_debian_installs_it(host: Host) -> str:
    """Install and start etcd as Debian's package does. Returns its process ID."""
    assert OLD is not None
    host.put(OLD.directory / "etcd", "/usr/bin/etcd", 0o755)
    host.run(f"cat >/lib/systemd/system/etcd.service <<'END'\n{DEBIANS}\nEND")
    host.run(
        "useradd --system --home-dir /var/lib/etcd etcd && install -d -o etcd -g etcd /var/lib/etcd"
    )
    host.run(
        "install -d -o etcd -g etcd -m 0700 /var/lib/etcd/default && echo 127.0.0.1 localhost >/etc/hosts"
    )
    host.run("systemctl daemon-reload && systemctl enable --now etcd")
    assert "etcd" in host.output_of(f"cat /proc/{pid(host)}/comm")
    return pid(host)


@only_long
def test_the_service_that_debians_package_started_is_removed_as_advised_and_stays_overridden(
    site: Site,
) -> None:
    theirs = [as_debian_installs_it(host) for host in site.lab.hosts]
    site.init()
    said = site.apply(code=3)
    assert said.count("as etcd.service, data in /var/lib/etcd/default") == 3, said  # not its alias
    assert [pid(host) for host in site.lab.hosts] == theirs  # nothing was changed
    removal = re.search(r"(systemctl disable .*?)  ", said)[1]
    for host in site.lab.hosts:
        host.run(removal)
    assert "contains files that do not belong to etcd" in site.apply(code=3)
    site.write(re.sub(r"data: /var/lib/etcd\b", "data: /var/lib/etcd/prod", site.file.read_text()))
    site.apply()
    assert site.healthy() and site.has_nothing_to_do()
    for host, before in zip(site.lab.hosts, theirs, strict=True):
        assert host.show("etcd", "FragmentPath") == "/etc/systemd/system/etcd.service"
        assert host.run(f"test -d /proc/{before}", check=False).returncode == 1
        assert host.read("/lib/systemd/system/etcd.service").startswith(
            "[Unit]\nDescription=etcd - highly"
        )
        # The data of the package's etcd is still there.
        assert host.run(f"test -d {removal.split()[-1]}/member/wal").returncode == 0
        assert host.output_of("systemctl is-enabled etcd") == "enabled"
    site.lab.power_cut_all()
    site.lab.power_on_all()
    assert site.healthy()
    assert {host.show("etcd", "FragmentPath") for host in site.lab.hosts} == {
        "/etc/systemd/system/etcd.service"
    }


# Reached only through SSH


@only_long
def test_members_with_names_that_only_the_hosts_can_resolve_are_built_and_reached(
    site: Site,
) -> None:
    """The controller has only the addresses for SSH. It cannot resolve the names that members and
    clients use."""
    names = {host.address: f"infra{place}.inside.test" for place, host in enumerate(site.lab.hosts)}
    lines = "".join(f"{address} {name}\n" for address, name in names.items())
    for host in site.lab.hosts:
        host.run(f"printf '127.0.0.1 localhost\n{lines}' > /etc/hosts")
    site.init().edit(
        *(
            (f"host: {address}", f"host: {address}, address: {name}")
            for address, name in names.items()
        )
    )
    site.apply()
    assert site.healthy() and site.has_nothing_to_do()
    assert site.ctl("put", "by", "name") == "OK\n"


@only_long
def test_etcdctl_reaches_members_behind_a_jump_host(site: Site) -> None:
    for name in ("h2", "h3"):
        site.lab.require_jump_host(name, "h1")
    site.init().apply()
    assert site.ctl("put", "way", "through") == "OK\n"
    assert site.ctl("get", "way", "--print-value-only") == "through\n"
    assert site.ctl("put", "given", stdin="two\nlines\n") == "OK\n"
    assert site.ctl("get", "given", "--print-value-only") == "two\nlines\n\n"
    health = site.run("ctl", "--", "endpoint", "health")
    assert (health.stdout + health.stderr).count("is healthy: successfully committed proposal") == 3
    assert site.ctl("member", "list").count(", started, ") == 3
    # `ctl` ends with the exit code of etcdctl.
    assert site.run("ctl", "--", "get", code=None).returncode not in (0, None)
    printed = site.run("env").stdout
    assert "etcdpilot ctl" in printed
    for host in site.lab.hosts:
        assert f"https://{host.address}:2379" in printed
    assert os.path.isfile(re.search(r"ETCDCTL_CACERT=(\S+)", printed)[1])  # type: ignore[index]
