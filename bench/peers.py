"""Installs a cluster on the test hosts with Ansible or pyinfra, from prepared files.

Each function returns the seconds of one run, which begins without open connections.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from bench.harness import RELEASE, run, scratch, timed
from lab.hosts import Lab
from lab.hosts.host import Host

HERE = Path(__file__).parent
# An environment of their own, so that their dependencies do not change what etcdpilot imports.
ENVIRONMENT = Path(sys.prefix, "peers")
PATIENCE = 600  # seconds


def versions() -> str:
    if not (ENVIRONMENT / ".installed").exists():
        raise SystemExit("Ansible and pyinfra are not installed. Run: make bench-setup")
    return ", ".join(
        path.stem.replace("-", " ").replace("_", "-")
        for name in ("ansible_core", "mitogen", "pyinfra")
        for path in ENVIRONMENT.glob(f"lib/*/site-packages/{name}-*.dist-info")
    )


def inventory(lab: Lab, payloads: list[Path]) -> dict[str, dict[str, object]]:
    return {
        host.address: {
            "payload": str(root),
            "version": RELEASE,
            "tls_files": sorted(path.name for path in (root / "etc/etcd/tls").iterdir()),
        }
        for host, root in zip(lab.hosts, payloads, strict=True)
    }


def by_ansible(lab: Lab, payloads: list[Path], **settings: str) -> float:
    with scratch() as folder:
        hosts = folder / "hosts.json"
        hosts.write_text(json.dumps({"etcd": {"hosts": inventory(lab, payloads)}}))
        command = [ENVIRONMENT / "bin/ansible-playbook", "-i", hosts, HERE / "ansible/etcd.yaml"]
        settings |= {
            "ANSIBLE_CONFIG": str(HERE / "ansible/ansible.cfg"),
            "ANSIBLE_SSH_COMMON_ARGS": f"-F {lab.home}/.ssh/config",
            "ANSIBLE_SSH_CONTROL_PATH_DIR": str(folder / "connections"),
            "LC_ALL": "C.UTF-8",
        }
        try:
            return timed(lambda: lab.controller(command, env=settings, timeout=PATIENCE))
        finally:
            for connection in folder.glob("connections/*"):
                run(["ssh", "-F", "none", "-S", connection, "-O", "exit", "unused"], code=None)


def by_mitogen(lab: Lab, payloads: list[Path]) -> float:
    """Run the same playbook with Mitogen, which keeps one Python running on each host."""
    (plugins,) = ENVIRONMENT.glob("lib/*/site-packages/ansible_mitogen/plugins/strategy")
    return by_ansible(
        lab, payloads, ANSIBLE_STRATEGY="mitogen_free", ANSIBLE_STRATEGY_PLUGINS=str(plugins)
    )


def by_pyinfra(lab: Lab, payloads: list[Path]) -> float:
    """`--yes` skips the preview of changes, and with `--no-wait` no host waits for another."""
    with scratch() as folder:
        hosts = folder / "hosts.py"
        hosts.write_text(f"etcd = {list(inventory(lab, payloads).items())!r}")
        options = ["--yes", "--no-wait", "--user=root"]
        command = [ENVIRONMENT / "bin/pyinfra", *options, hosts, HERE / "pyinfra/deploy.py"]
        return timed(lambda: lab.controller(command, cwd=folder, timeout=PATIENCE))


def give_python(host: Host) -> None:
    """Install Python, which Ansible needs on the hosts. It is copied from this machine, which has
    the same Debian or Ubuntu release. This is not measured."""
    version = Path("/usr/bin/python3").resolve().name
    libraries = [
        path
        for name in ("expat", "ffi", "ssl", "crypto", "z", "lzma", "bz2", "uuid")
        for path in Path("/usr/lib").glob(f"*-linux-gnu/lib{name}.so*")
    ]
    paths = [
        Path("/usr/bin/python3"),
        Path("/usr/bin") / version,
        Path("/usr/lib") / version,
        *libraries,
    ]
    argv = [
        "tar",
        "-C",
        "/",
        "-c",
        "--exclude=dist-packages",
        "--exclude=test",
        *(str(path)[1:] for path in paths),
    ]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as tar:
        subprocess.run(
            host.shell_argv(["tar", "-x", "--skip-old-files", "-C", "/"]),
            stdin=tar.stdout,
            check=True,
        )
