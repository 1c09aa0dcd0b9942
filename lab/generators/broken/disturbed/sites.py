"""Builds a case, handles its members, and confirms its fault without etcdpilot."""

from __future__ import annotations

import shlex
import signal
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from copy import replace

from lab.generators.broken import stage
from lab.generators.broken.client import KEYS_MISSING, Client, Health
from lab.generators.broken.containers.installation import APP, Service, compose_file
from lab.generators.broken.containers.stage import Stage
from lab.generators.broken.disturbed.cases import DisturbedCase
from lab.generators.broken.disturbed.faults import DATA, SERVICE, Fact
from lab.generators.broken.installation import Member
from lab.hosts import Host, Lab, LabError
from lab.support.programs import run

TIME_LIMIT = 150  # seconds for one `doctor`


@contextmanager
def packet_rule(lab: Lab, node: str, hook: str, rule: str) -> Iterator[None]:
    """Within the block, a host or the controller has this rule of nftables."""
    chain = f"chain rules {{ type filter hook {hook} priority 0; {rule}; }}"
    with lab.inside_host(node):
        run(["nft", "-f", "-"], stdin=f"table inet site_{hook} {{\n{chain}\n}}\n")
    try:
        yield
    finally:
        with lab.inside_host(node):
            run(["nft", "delete", "table", "inet", f"site_{hook}"])


def accepts(address: str, port: int) -> bool:
    try:
        socket.create_connection((address, port), 0.1).close()
    except OSError:
        return False
    return True


def at_its_start(case: DisturbedCase) -> DisturbedCase:
    return replace(case, members=case.sound, mistakes=[]) if case.fault.is_planted_live else case


def shows_fault(case: DisturbedCase, health: Health) -> bool:
    """Tell whether clients see exactly what the fault should cause."""
    if case.fault.question == SERVICE:
        return health.complete == health.serving == {x.name for x in case.sound} - case.affected
    return health.problem == (KEYS_MISSING if case.fault.question == DATA else "")


class HostSite:
    """One member on each host."""

    is_over_ssh = True

    def __init__(self, lab: Lab, case: DisturbedCase) -> None:
        self.lab, self.case, self.client = lab, case, Client()
        self.affected = [each for each in case.members if each.name in case.affected]

    def build(self) -> None:
        stage.build(self.lab, at_its_start(self.case), self.client, patience=4)
        if Fact.NO_RESTART in self.case.fault.facts:
            for member in self.affected:
                stage.put_files(self.host_of(member), member)

    def host_of(self, member: Member) -> Host:
        return self.lab.host(member.host)

    def addresses_of(self, member: Member) -> str:
        return f"{member.address}, 127.0.0.1"

    def route(self) -> AbstractContextManager[object]:
        return stage.route(self.lab, self.case.design)

    @contextmanager
    def faulty(self) -> Iterator[None]:
        """Close the client ports only during a look. Between two, the lab's client needs them."""
        with ExitStack() as stack:
            if Fact.CLIENT_PORT in self.case.fault.facts:
                for member in self.affected:
                    rule = "iifname eth0 tcp dport 2379 drop"
                    stack.enter_context(packet_rule(self.lab, member.host, "input", rule))
                    if accepts(member.address, 2379):
                        raise LabError(f"the client port of {member.name} is still open")
            yield

    def doctor(self, program: str, named: Sequence[Member]) -> subprocess.CompletedProcess[str]:
        argv = [program, "doctor", "-o", "json", "--host", ",".join(x.ssh_address for x in named)]
        return self.lab.run_etcdpilot(argv, cwd=self.lab.home, timeout=TIME_LIMIT)

    def send(self, member: Member, sent: signal.Signals) -> None:
        self.host_of(member).kill("etcd", sent)

    def kill(self, member: Member) -> None:
        self.send(member, signal.SIGKILL)
        self.host_of(member).run(self.case.design.form.manager.stop, check=False)

    def start(self, member: Member) -> None:
        self.host_of(member).run(self.case.design.form.manager.start, check=False)

    def survives_restart(self) -> bool:
        self.kill(self.affected[0])
        self.start(self.affected[0])
        return not stage.settled_health(self.lab, self.case, self.client, 5).problem


class ContainerSite:
    """All members in containers of one host."""

    def __init__(self, lab: Lab, case: DisturbedCase) -> None:
        self.lab, self.case, self.stage = lab, case, Stage(lab, at_its_start(case))
        self.client, self.host = self.stage.client, self.stage.host
        self.is_over_ssh = case.design.over_ssh
        self.affected = [each for each in case.members if each.name in case.affected]

    def build(self) -> None:
        self.stage.build(patience=3)
        if not self.client.acknowledged:
            self.stage.settled_health(stage.SOUND_PATIENCE)
            self.client.write(self.case.sound[0], 5)
        if Fact.NO_RESTART in self.case.fault.facts:
            (self.host.root / APP[1:] / "compose.yaml").write_text(compose_file(self.case.members))

    def inspect(self, service: Service, template: str) -> str:
        return self.host.output_of(f"docker inspect -f '{template}' {service.container}")

    def host_of(self, service: Service) -> Host:
        return self.host

    def addresses_of(self, service: Service) -> str:
        return self.inspect(service, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")

    def route(self) -> AbstractContextManager[object]:
        return nullcontext()

    @contextmanager
    def faulty(self) -> Iterator[None]:
        def verdicts() -> set[str]:
            return {self.inspect(each, "{{.State.Health.Status}}") for each in self.affected}

        if Fact.UNHEALTHY in self.case.fault.facts:
            stage.wait_for(lambda: verdicts() == {"unhealthy"})
        yield

    def doctor(self, program: str, named: Sequence[Service]) -> subprocess.CompletedProcess[str]:
        argv = [program, "doctor", "-o", "json"]
        if self.is_over_ssh:
            argv += ["--host", self.host.address]
            return self.lab.run_etcdpilot(argv, cwd=self.lab.home, timeout=TIME_LIMIT)
        script = f"SSH_CONNECTION=login /usr/bin/timeout -s KILL {TIME_LIMIT} {shlex.join(argv)}"
        return self.host.run(script, check=False, timeout=TIME_LIMIT + 10)

    def send(self, service: Service, sent: signal.Signals) -> None:
        if pid := int(self.inspect(service, "{{.State.Pid}}")):
            self.host.run(f"kill -{sent.value} {pid}")

    def kill(self, service: Service) -> None:
        self.host.run(f"docker kill {service.container}")

    def start(self, service: Service) -> None:
        self.host.run(f"docker start {service.container}")

    def survives_restart(self) -> bool:
        self.stage.run("docker ps -q | xargs docker kill")
        return not self.stage.down_and_up(patience=5).problem


Site = HostSite | ContainerSite
