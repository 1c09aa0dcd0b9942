"""A user who types the printed steps for k3s, RKE2 and k0s, on the hosts that they name."""

import json
import re
import shlex
from dataclasses import dataclass, field

from lab.hosts.host import Host
from lab.hosts.installations.distributions import etcdctl
from lab.hosts.installations.own_cluster import Site
from lab.support.waits import until
from tests.hosts.host_option import run_there

PLACEHOLDERS = {"TOKEN-FILE": "/root/token", "CONFIG-FILE": "/etc/k0s/k0s.yaml"}


@dataclass
class User:
    """`hosts` are those that are left. `named` is the one that the steps have last named."""

    site: Site
    program: str
    hosts: list[Host]
    named: Host | None = None
    kept: Host | None = None  # the one that was restored
    typed: list[str] = field(default_factory=list)
    ways_back: list[dict] = field(default_factory=list)  # of the last repair

    @property
    def working(self) -> Host:
        return self.kept or next(each for each in self.hosts if each is not self.named)

    def follow(self, steps: str) -> None:
        print(steps)
        steps, heading, for_others = steps.partition("Then on each other host")
        self.take(steps.partition("On a new machine")[0])
        if heading:
            self.kept = self.named
            for host in (each for each in self.hosts if each is not self.kept):
                self.named = host
                self.take(heading + for_others)

    def take(self, steps: str) -> None:
        hosts: list[Host] = []
        for line in steps.splitlines():
            if line.startswith("    "):
                self.type(line.strip(), hosts)
            else:
                hosts = self.hosts_in(line, hosts)
                for host in hosts:
                    self.edit(line, host)

    def hosts_in(self, sentence: str, before: list[Host]) -> list[Host]:
        """Return none for the machine on which etcdpilot was run."""
        for host in self.hosts:
            if re.match(rf"(On|Only if) ({host.address}|{host.name})\b", sentence):
                self.named = host
                return [host]
        if sentence.startswith("On each host"):
            return self.hosts
        if re.match(r"On a \w+ that works", sentence):
            return [self.working]
        if re.search("on that machine|each other host|that joins", sentence):
            return [self.named]
        return [] if re.match("From here|Save a backup|Then follow", sentence) else before

    def edit(self, sentence: str, host: Host) -> None:
        file = f"/etc/rancher/{self.program}/config.yaml"
        if re.search("(remove|write) `server", sentence):
            host.run(f"sed -i /^server:/d {file}")
        if url := re.search("write `(server: .*?)`", sentence):
            address = self.working.output_of(f"sed -n 's/^node-ip: //p' {file}")
            host.run(f"echo {url[1].replace('SERVER', address)} >>{file}")
        if quota := re.search(r"set `(quota-backend-bytes=\d+)` in `etcd-arg`", sentence):
            host.run(f"sed -i /^etcd-arg:/d {file}; echo etcd-arg: {quota[1]} >>{file}")
        if sentence.startswith("Copy that file"):
            host.run(f"echo {self.working.read('/root/token')} >/root/token")

    def type(self, line: str, hosts: list[Host]) -> None:
        self.typed.append(line)
        program, *words = shlex.split(line, comments=True)
        if not hosts:
            assert program == "etcdpilot", line
            self.run_here(words)
        for host in hosts:
            if program == "etcdpilot":
                done = run_there(host, *words, "--yes")
                assert done.returncode == 0, done.stdout + done.stderr
            else:
                host.run("cd /root; " + re.sub(r"\w+-FILE", lambda x: PLACEHOLDERS[x[0]], line))
            if "start" in words:
                until(lambda host=host: etcdctl(host, self.program, "get a -w json"), 120)

    def run_here(self, words: list[str]) -> None:
        """Confirm every plan, and follow what a repair or a diagnosis prints."""
        if words[0] == "backup":  # "if a member still answers"
            if any(
                etcdctl(x, self.program, "endpoint status") for x in self.hosts if x.runs("etcd")
            ):
                self.run_or_follow(words)
        elif words[0] == "doctor":
            self.follow(self.site.json_output(*words)["findings"][0]["remedy"])
        elif words[0] == "repair":
            assert self.typed.count(self.typed[-1]) == 1, "the steps go in a circle"
            done = self.site.run(*words, "-o", "json", code=None)
            print(done.stderr)
            self.ways_back = json.loads(done.stdout)["way_back"]
            self.follow(json.loads(done.stdout)["error"]["remedy"])
        else:
            self.run_or_follow([*words, "--yes"])

    def run_or_follow(self, words: list[str]) -> None:
        """A refusal may name the command to use instead."""
        done = self.site.run(*words, code=None)
        print(done.stdout, done.stderr)
        if done.returncode and "The steps are done" not in done.stderr:
            instead = re.findall(r"(?m)^ +etcdpilot (.*)", done.stderr)[0]
            assert self.typed.count(instead) < 2, "the steps go in a circle"
            self.typed.append(instead)
            self.run_here(shlex.split(instead, comments=True))
