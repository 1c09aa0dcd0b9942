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
from collections.abc import Callable, Iterable, Iterator, Sequence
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
UNPLUGGED = "two unplugged hosts"
FAULTS = {  # by their names in options
    "hung": HUNG,
    "stopped": STOPPED,
    "lost-member": LOST_DATA,
    "lost-majority": LOST_MAJORITY,
    "nospace": NOSPACE,
    "unplugged": UNPLUGGED,
}
RETRY = (
    'retry() { for _ in $(seq 3000); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; false; }'
)
WRITE_BESIDE_KEY = r"""
printf 'value("precious") = "kept"\n\nput probe 1\n\n\n' | etcdctl --user "$1" txn
"""


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def program(name: str) -> Path:
    return release(VERSION).directory / name


def in_parallel(scripts: Iterable[str]) -> str:
    """Return a script that runs all at once, and under `sh -e` fails if one of them does."""
    starts = [f'({each}) & started="$started $!"' for each in scripts]
    return "\n".join(("started=", *starts, "for job in $started; do wait $job; done"))


class OutageCluster:
    """Member 0 survives each fault."""

    urls: list[str]
    how: dict[str, Any]  # of starting a command
    selection: tuple[str, ...] = ()
    members: Sequence[int] = MEMBERS  # those that can return

    def command(self, *words: str) -> list[str]:
        return [ETCDPILOT, *words, *self.selection]

    def call(self, member: int, path: str, body: object, seconds: float = 30) -> dict[str, Any]:
        """Return nothing if the request fails."""
        try:
            with closing(HTTPConnection(self.urls[member].split("//")[1], timeout=seconds)) as http:
                http.request("POST", f"/v3/{path}", json.dumps(body))
                answer = http.getresponse()
                return json.load(answer) if answer.status == 200 else {}
        except OSError, HTTPException:
            return {}

    def put(self, key: str, size: int, member: int = 0, seconds: float = 30) -> bool:
        body = {"key": encoded(key.encode()), "value": encoded(os.urandom(size))}
        return bool(self.call(member, "kv/put", body, seconds))

    def writes(self, member: int) -> bool:
        return self.put("probe", 1, member, 0.3)

    def fill(self) -> None:
        assert all(self.put(f"/app/{number}", 10) for number in range(KEYS))

    def require_keys(self) -> None:
        body = {"key": encoded(b"/app/"), "range_end": encoded(b"/app0"), "count_only": True}
        counts = [self.call(each, "kv/range", body).get("count") for each in self.members]
        assert counts == [str(KEYS)] * len(self.members), counts

    def pid(self, member: int) -> int:
        raise NotImplementedError

    def cause(self, fault: str) -> str:
        """Return the script that cures it."""
        raise NotImplementedError


class Processes(OutageCluster):
    """Local members, or systemd's on the hosts of a `lab`."""

    def __init__(self, find_pids: Callable[[], list[int]], lab: Lab | None, **how: Any) -> None:
        self.find_pids, self.lab, self.how = find_pids, lab, how
        self.read_processes()

    def read_processes(self) -> None:
        self.pids = self.find_pids()
        self.options = [options_of(each) for each in self.pids]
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
        if more:  # a plain unit: that of etcdpilot starts only the data that it knows
            return f"systemd-run -q --uid=etcd /usr/local/bin/etcd {flags}"
        return "systemctl start --no-block etcd"

    @property
    def initial_cluster(self) -> str:
        return ",".join(f"{x['name']}={x['initial-advertise-peer-urls']}" for x in self.options)

    def joining(self, member: int) -> list[str]:
        name, url = (self.options[member][x] for x in ("name", "initial-advertise-peer-urls"))
        more = {"initial-cluster": self.initial_cluster, "initial-cluster-state": "existing"}
        return [
            f"retry {self.etcdctl} member add {name} --peer-urls {url}",
            self.at(member, self.starting(member, more)),
        ]

    def rebuilding(self) -> list[str]:
        """Return the lines that restore the survivor's database to all members at once.

        `--force-new-cluster` with two `member add` takes over ten seconds longer: the first new
        voter costs the quorum until it runs, and etcd refuses the second one until the first has
        published itself and has been connected for 5 s."""
        database = f"{self.options[0]['data-dir']}/member/snap/db"
        if self.lab is None:
            restores = [self.restarting_from(x, "survivor.db") for x in MEMBERS]
            return [self.killing(0), f"mv {database} survivor.db", in_parallel(restores)]
        fetch = self.at(0, f"{self.killing(0)}; cat {database}")
        receive = "set -e; cat >/var/tmp/db"
        restores = [
            self.at(x, f"{receive}; {self.restarting_from(x, '/var/tmp/db')}") + " <survivor.db"
            for x in MEMBERS
        ]
        return [f"{fetch} >survivor.db", in_parallel(restores)]

    def restarting_from(self, member: int, database: str) -> str:
        own = self.options[member]
        etcdutl = "etcdutl" if self.lab else program("etcdutl")
        peer = (own["name"], own["initial-advertise-peer-urls"])
        restore = restoring_one(etcdutl, database, own["data-dir"], peer, self.initial_cluster)
        return f"{restore}; {self.starting(member, {'initial-cluster-token': 'restored'})}"

    def kill(self, *members: int, with_data: bool = False) -> None:
        for each in members:
            wipe = f"; rm -r {self.options[each]['data-dir']}/member" if with_data else ""
            run(["sh", "-c", self.at(each, self.killing(each) + wipe)], **self.how)

    def cause(self, fault: str) -> str:
        self.read_processes()
        if fault == HUNG:
            os.kill(self.pids[2], signal.SIGSTOP)
            lines = [self.at(2, f"{self.killing(2)}; {self.starting(2)}")]
        elif fault == STOPPED:
            self.kill(1, 2)
            lines = [in_parallel(self.at(each, self.starting(each)) for each in (1, 2))]
        elif fault == LOST_DATA:
            old = int(self.call(2, "maintenance/status", {})["header"]["member_id"])
            self.kill(2, with_data=True)
            lines = [f"retry {self.etcdctl} member remove {old:x}", *self.joining(2)]
        elif fault == LOST_MAJORITY:
            self.kill(1, 2, with_data=True)
            lines = self.rebuilding()
        elif fault == UNPLUGGED:
            self.members = (0,)
            for host in self.lab.hosts[1:]:
                host.unplug()
            alone = self.starting(0, {"force-new-cluster": "true"})
            lines = [self.at(0, f"{self.killing(0)}; {alone}")]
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

            def pids() -> list[int]:
                return [pid for _, pid in sorted(folder.members().items())]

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

        def pids() -> list[int]:
            return [host.pids("etcd")[0] for host in lab.hosts]

        with lab.inside_controller():
            yield Processes(pids, lab, cwd=folder, env=lab.environment())


def restoring_one(
    etcdutl: Path | str, database: str, folder: Path | str, peer: tuple[str, str], cluster: str
) -> str:
    """Return a script that replaces the data of a stopped member. `peer` has its name and URL."""
    name, url = peer
    return (
        f"{etcdutl} snapshot restore {database} --skip-hash-check --name {name}"
        f" --data-dir {folder}/new --initial-cluster {cluster} --initial-cluster-token restored"
        f" --initial-advertise-peer-urls {url} >/dev/null 2>&1;"
        f" rm -rf {folder}/member; mv {folder}/new/member {folder}; rmdir {folder}/new;"
        f" chown -R --reference {folder} {folder}/member"
    )


def restoring(folders: dict[str, Path], domain: str) -> str:
    """Return a script that gives all stopped members the database of the first one."""
    peers = {name: f"http://{name}{domain}:2380" for name in folders}
    listed = ",".join(map("=".join, peers.items()))
    restores = (
        restoring_one(program("etcdutl"), "survivor.db", folder, (name, peers[name]), listed)
        for name, folder in folders.items()
    )
    return f"cp {next(iter(folders.values()))}/member/snap/db survivor.db\n{in_parallel(restores)}"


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
            for verb in ("stop -t 0", "start")
        )
        folders = {name: host.root / containers.APP[1:] / name for name in names}
        return "\n".join((stop, restoring(folders, ""), start))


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
        """Write only beside the old key. The emptied pods may found a cluster while they stop,
        and what that one acknowledges is lost."""
        command = ("sh", "-c", WRITE_BESIDE_KEY, "sh", f"root:{charts.PASSWORD}")
        printed = self.namespace.kubectl("exec", f"etcd-{member}", "--", *command, check=False)
        has_written = "SUCCESS" in printed
        time.sleep(0 if has_written else 1)  # kubectl is costly
        return has_written

    def fill(self) -> None:
        self.chart.write()
        ready = "--for=jsonpath={.status.readyReplicas}=3"
        self.namespace.kubectl("wait", "statefulset/etcd", ready, "--timeout=120s")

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
            restoring(folders, f".etcd-headless.{namespace.name}.svc.cluster.local"),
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
