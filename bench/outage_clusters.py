"""Three members on each platform, their faults, and the scripts of an expert."""

from __future__ import annotations

import base64
import json
import os
import re
import shlex
import shutil
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from bench.harness import ETCDPILOT, release, run, scratch, wait_for
from bench.local_cluster import kill_members
from bench.outage_timeline import MEMBERS
from lab.hosts import Lab
from lab.hosts.engine_image import engine_folder
from lab.hosts.installations import charts, containers
from lab.hosts.installations.chart_release import ChartRelease
from lab.hosts.installations.own_cluster import Site
from lab.hosts.kubernetes.playground import Playground
from lab.support.local.commands import Folder

VERSION = "3.5.30"
PLATFORMS = ("local", "hosts", "containers", "chart")
KEYS = 100
HUNG, STOPPED, LOST_DATA = "a hung member", "a stopped majority", "lost data"
LOST_MAJORITY, NOSPACE = "a lost majority", "NOSPACE"
RETRY = (
    'retry() { for _ in $(seq 3000); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; false; }'
)


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def program(name: str) -> Path:
    return release(VERSION).directory / name


class OutageCluster:
    """Member 0 survives each fault."""

    urls: list[str]
    how: dict[str, Any]  # of starting a command
    selection: tuple[str, ...] = ()

    def command(self, *words: str) -> list[str]:
        return [ETCDPILOT, *words, *self.selection]

    def call(self, member: int, path: str, body: object, seconds: float = 30) -> dict[str, Any]:
        """Return nothing if the request fails."""
        try:
            with closing(HTTPConnection(self.urls[member].split("//")[1], timeout=seconds)) as http:
                http.request("POST", f"/v3/{path}", json.dumps(body))
                answer = http.getresponse()
                return json.load(answer) if answer.status == 200 else {}
        except (OSError, HTTPException):
            return {}

    def put(self, key: str, size: int, member: int = 0, seconds: float = 30) -> bool:
        body = {"key": encoded(key.encode()), "value": encoded(os.urandom(size))}
        return bool(self.call(member, "kv/put", body, seconds))

    def writes(self, member: int) -> bool:
        return self.put("probe", 1, member, 0.3)

    def fill(self, mebibytes: int) -> None:
        assert all(self.put(f"/app/{number}", 10) for number in range(KEYS))
        for number in range(mebibytes * 2):
            wait_for(lambda at=number: self.put(f"/large/{at}", 2**19), "a large write")

    def require_keys(self) -> None:
        body = {"key": encoded(b"/app/"), "range_end": encoded(b"/app0"), "count_only": True}
        counts = [self.call(each, "kv/range", body).get("count") for each in MEMBERS]
        assert counts == [str(KEYS)] * 3, counts

    def pid(self, member: int) -> int:
        raise NotImplementedError

    def cause(self, fault: str) -> str:
        """Return the script that cures it."""
        raise NotImplementedError


class Processes(OutageCluster):
    """Local members, or systemd's on the hosts of a `lab`."""

    def __init__(self, pids: list[int], lab: Lab | None, **how: Any) -> None:
        self.pids, self.lab, self.how = pids, lab, how
        self.options = [options_of(each) for each in pids]
        self.urls = [each["advertise-client-urls"].split(",")[0] for each in self.options]
        self.etcdctl = f"{program('etcdctl')} --endpoints {self.urls[0]}"

    def pid(self, member: int) -> int:
        return self.pids[member]

    def at(self, member: int, script: str) -> str:
        if self.lab is None:
            return f"({script})"
        return shlex.join(self.lab.ssh_argv(self.lab.hosts[member], script))

    def killing(self, member: int) -> str:
        if self.lab:
            return "systemctl kill -s KILL etcd; systemctl stop etcd"
        pid = self.pids[member]
        return f"kill -9 {pid}; while [ -e /proc/{pid}/exe ]; do sleep 0.01; done"

    def starting(self, member: int, more: dict[str, str] | None = None) -> str:
        options = self.options[member] | (more or {})
        flags = shlex.join(f"--{name}={value}" for name, value in options.items())
        if self.lab is None:
            return f"setsid -f {program('etcd')} {flags} >/dev/null 2>&1"
        if more:
            return f"systemd-run -q --uid=etcd /usr/local/bin/etcd {flags}"
        return "systemctl start --no-block etcd"

    def joining(self, member: int) -> list[str]:
        peers = [(x["name"], x["initial-advertise-peer-urls"]) for x in self.options[: member + 1]]
        listed = ",".join(map("=".join, peers))
        more = {"initial-cluster": listed, "initial-cluster-state": "existing"}
        return [
            f"retry {self.etcdctl} member add {peers[-1][0]} --peer-urls {peers[-1][1]}",
            self.at(member, self.starting(member, more)),
        ]

    def kill(self, *members: int, with_data: bool = False) -> None:
        for each in members:
            wipe = f"; rm -r {self.options[each]['data-dir']}/member" if with_data else ""
            run(["sh", "-c", self.at(each, self.killing(each) + wipe)], **self.how)

    def cause(self, fault: str) -> str:
        if fault == HUNG:
            os.kill(self.pids[2], signal.SIGSTOP)
            lines = [self.at(2, f"{self.killing(2)}; {self.starting(2)}")]
        elif fault == STOPPED:
            self.kill(1, 2)
            lines = [self.at(each, self.starting(each)) for each in (1, 2)]
        elif fault == LOST_DATA:
            old = int(self.call(2, "maintenance/status", {})["header"]["member_id"])
            self.kill(2, with_data=True)
            lines = [f"retry {self.etcdctl} member remove {old:x}", *self.joining(2)]
        elif fault == LOST_MAJORITY:
            self.kill(1, 2, with_data=True)
            alone = self.starting(0, {"force-new-cluster": "true"})
            lines = [self.at(0, f"{self.killing(0)}; {alone}"), *self.joining(1), *self.joining(2)]
        else:
            wait_for(lambda: not self.put("churn", 2**18), "NOSPACE", 0)
            revision = self.call(0, "maintenance/status", {})["header"]["revision"]
            steps = (f"compact --physical {revision}", "defrag --cluster", "alarm disarm")
            lines = [f"{self.etcdctl} {each}" for each in steps]
        return "\n".join((RETRY, *lines))


def options_of(pid: int) -> dict[str, str]:
    variables = re.findall(r"\bETCD_(\w+)=([^\0]*)", Path(f"/proc/{pid}/environ").read_text())
    flags = re.findall(r"\0--([\w-]+)=([^\0]*)", Path(f"/proc/{pid}/cmdline").read_text())
    return {name.lower().replace("_", "-"): value for name, value in (*variables, *flags)}


def with_quota(file: Path, quota: int) -> None:
    text = re.sub(r"(?m)^ +quota-backend-bytes:.*\n", "", file.read_text())
    if "\n  options:" not in text:
        text = re.sub(r"(?m)^etcd:.*\n", r"\g<0>  options:\n", text)
    file.write_text(
        re.sub(r"(?m)^  options:.*\n", rf"\g<0>    quota-backend-bytes: {quota}\n", text)
    )


@contextmanager
def local_members(quota: int) -> Iterator[OutageCluster]:
    with scratch() as root:
        folder = Folder.at(root, ETCDPILOT_ETCD=str(release(VERSION).directory))
        try:
            folder.run("up", "--no-tls", "--timers", "default")
            if quota:
                with_quota(next(root.rglob("cluster.yaml")), quota)
                folder.run("apply", "--yes")
            pids = [pid for _, pid in sorted(folder.members().items())]
            yield Processes(pids, None, cwd=root, env=folder.environment)
        finally:
            kill_members(folder)


@contextmanager
def host_members(lab: Lab, quota: int, *, has_tls: bool = False) -> Iterator[OutageCluster]:
    lab.clean(3)
    with scratch() as folder:
        site = Site(lab, folder).init(etcd=VERSION)
        if not has_tls:
            site.write(
                re.sub(r"(?m)^tls:.*\n(?: .*\n)*", "tls: {mode: off}\n", site.file.read_text())
            )
        if quota:
            with_quota(site.file, quota)
        site.apply()
        with lab.inside_controller():
            pids = [host.pids("etcd")[0] for host in lab.hosts]
            yield Processes(pids, lab, cwd=folder, env=lab.environment())


def restoring(folders: dict[str, Path], domain: str, token: str) -> str:
    """Return a script that gives all stopped members the database of the first one."""
    peers = {name: f"http://{name}{domain}:2380" for name in folders}
    listed = ",".join(map("=".join, peers.items()))
    lines = [f"cp {next(iter(folders.values()))}/member/snap/db survivor.db"]
    for name, folder in folders.items():
        lines += (
            f"{program('etcdutl')} snapshot restore survivor.db --skip-hash-check --name {name}"
            f" --data-dir {folder}/new --initial-cluster {listed} --initial-cluster-token {token}"
            f" --initial-advertise-peer-urls {peers[name]} >/dev/null 2>&1",
            f"rm -rf {folder}/member; mv {folder}/new/member {folder}; rmdir {folder}/new",
            f"chown -R --reference {folder} {folder}",
        )
    return "\n".join(lines)


class ComposeMembers(OutageCluster):
    def __init__(self, engine: containers.EngineHost, folder: Path) -> None:
        self.engine, self.selection = engine, ("--host", f"root@{engine.host.address}")
        self.urls = [f"http://{engine.host.address}:2379{each + 1}" for each in MEMBERS]
        self.how = {"cwd": folder, "env": engine.lab.environment()}

    def pid(self, member: int) -> int:
        pids = {options_of(each).get("name"): each for each in self.engine.host.pids("etcd")}
        return pids[containers.THREE[member]]

    def cause(self, fault: str) -> str:
        names, host = containers.THREE, self.engine.host
        self.engine.damage(*names[1:])
        stop, start = (
            shlex.join(self.engine.lab.ssh_argv(host, "docker", verb, *names))
            for verb in ("stop", "start")
        )
        folders = {name: host.root / containers.APP[1:] / name for name in names}
        return "\n".join((stop, restoring(folders, "", "restored"), start))


@contextmanager
def compose_members(engine: containers.EngineHost, quota: int) -> Iterator[OutageCluster]:
    engine.clean()
    engine.run(f"install -d -m 700 -o 1001 {' '.join(containers.THREE)}")
    engine.up(containers.CLUSTER)
    engine.wait_for_keys(*containers.THREE, count=0)
    with scratch() as folder, engine.lab.inside_controller():
        yield ComposeMembers(engine, folder)


class ChartMembers(OutageCluster):
    """The imitation of Bitnami's chart 12, with its password for root."""

    def __init__(self, chart: ChartRelease) -> None:
        self.chart, self.namespace, self.selection = chart, chart.namespace, chart.selection
        self.lab = self.namespace.laptop.lab
        self.how = {"cwd": self.namespace.laptop.folder, "env": self.lab.environment()}

    def writes(self, member: int) -> bool:
        has_written = "OK" in self.chart.etcdctl(member, "put", "probe", "1")
        time.sleep(0 if has_written else 1)  # kubectl is costly
        return has_written

    def fill(self, mebibytes: int) -> None:
        self.chart.write()

    def require_keys(self) -> None:
        self.chart.require_key()

    def pid(self, member: int) -> int:
        url = f"http://etcd-{member}.etcd-headless.{self.namespace.name}."
        pids = (pid for host in self.lab.hosts for pid in host.pids("etcd"))
        return next(x for x in pids if url in options_of(x).get("advertise-client-urls", ""))

    def cause(self, fault: str) -> str:
        namespace = self.namespace
        folders = {f"etcd-{x}": namespace.volume_of(f"data-etcd-{x}") / "data" for x in MEMBERS}
        pids = {each: self.pid(each) for each in MEMBERS[1:]}
        for member, pid in pids.items():
            os.kill(pid, signal.SIGSTOP)
            shutil.rmtree(folders[f"etcd-{member}"] / "member")
        for pid in pids.values():
            os.kill(pid, signal.SIGKILL)
        kubectl = f"kubectl -n {namespace.name}"
        lines = (
            f"{kubectl} scale statefulset etcd --replicas 0",
            f"{kubectl} wait --for delete pod --all --timeout 5m",
            restoring(folders, f".etcd-headless.{namespace.name}.svc.cluster.local", "restored"),
            f"{kubectl} scale statefulset etcd --replicas 3",
        )
        return "\n".join(lines)


@contextmanager
def chart_members(kubernetes: Playground, quota: int) -> Iterator[OutageCluster]:
    with scratch() as folder, kubernetes.namespace(folder) as namespace:
        chart = ChartRelease(namespace, 12)
        chart.install()
        charts.enable_auth(namespace, "etcd-0")
        with kubernetes.lab.inside_controller():
            yield ChartMembers(chart)


@contextmanager
def platform(name: str) -> Iterator[Callable[..., AbstractContextManager[OutageCluster]]]:
    """Yield what builds a new cluster there, with a quota or 0."""
    if name == "local":
        yield local_members
    elif name == "hosts":
        with Lab.up(3, purpose="outage") as lab:
            yield partial(host_members, lab)
    elif name == "containers":
        with Lab.up(1, purpose="outage", node_image=str(engine_folder())) as lab:
            engine = containers.EngineHost(lab)
            engine.prepare()
            yield partial(compose_members, engine)
    else:
        with Playground.up(nodes=1) as kubernetes:
            yield partial(chart_members, kubernetes)
