"""Plays a scenario with a simulated cluster: a text with commands, and the result of each.

> file a b c          the members in the cluster file
> plan                prints the plan
> apply               carries it out. `apply cut 2` loses the connection before the third step, and
                      `apply response_lost 2` loses the answer to the third step
> option NAME=VALUE   sets an option of etcd in the cluster file
> data PATH           sets the data directory of all members in the cluster file
> kill a, start a     ends or starts the process of a member
> wipe a              empties its data directory
> litter a            puts files of another program on the host
> take-port a 2379    lets another program use a port
> unreachable a, reachable a
> forget              loses the record of the cluster
> status              prints the state of all members
> certificates        begins with a cluster that has certificates. Then `rotate`, `renew`, `rescue`
                      and `rescue new` carry out these commands, `rotate plan` prints the plan, and
                      `all-end` lets all certificates expire"""

from __future__ import annotations

import asyncio
from copy import replace

from etcdpilot.applying.engine import carry_out
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.plans.events import Done, Failed, PlanBecameStale
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_trust import SimulatedTlsCluster

FILE = """\
name: paper
token: paper
etcd: {{version: 3.5.30, source: wheel, options: {{{options}}}}}
tls: {{mode: {tls}}}
{hosts}members:
{members}
"""


class Scenario:
    """A simulated cluster with its cluster file. `say` carries out a command and returns the lines
    that it prints."""

    def __init__(self) -> None:
        self.names: tuple[str, ...] = ("a", "b", "c")
        self.options: dict[str, str] = {}
        self.data = ""
        self.encrypted = False
        self.cluster: SimulatedCluster = SimulatedCluster(self.wanted())

    def wanted(self) -> ClusterSpec:
        from etcdpilot.clusterfile.load import load

        rows = "\n".join(
            f"  - {{name: {name}, host: 10.0.0.{ord(name) - 86}}}" for name in self.names
        )
        options = ", ".join(f"{name}: {value}" for name, value in self.options.items())
        hosts = f"hosts: {{paths: {{data: {self.data}}}}}\n" if self.data else ""
        tls = "mutual" if self.encrypted else "off"
        text = FILE.format(options=options, members=rows, hosts=hosts, tls=tls)
        return load(text, "cluster.yaml", "/").spec

    def say(self, command: str) -> list[str]:
        verb, *words = command.split()
        match verb, words:
            case "file", names:
                self.names = tuple(names)
                self.update_file()
            case "option", [setting]:
                name, _, value = setting.partition("=")
                self.options[name] = value
                self.update_file()
            case "data", [path]:
                self.data = path
                self.update_file()
            case "plan", []:
                return self.plan_lines(self.cluster.plan())
            case "apply", [] | ["cut" | "response_lost", _]:
                return self.apply_plan(self.cluster.plan(), words)
            case "certificates", []:
                self.encrypted = True
                self.cluster = SimulatedTlsCluster(self.wanted())
            case "rotate" | "renew" | "rescue", _ if isinstance(self.cluster, SimulatedTlsCluster):
                return self.run_certificate_command(verb, words, self.cluster)
            case "all-end", [] if isinstance(self.cluster, SimulatedTlsCluster):
                self.cluster.all_end()
            case "status", []:
                return [str(self.cluster.observation().membership)]
            case _:
                self.cause_event(verb, words)
        return []

    def cause_event(self, verb: str, words: list[str]) -> None:
        host = self.cluster.hosts[words[0]] if words else None
        match verb, host:
            case "kill", _:
                self.cluster.dies(words[0])
            case "start", _:
                self.cluster.run(words[0])
            case "wipe", host if host:
                host.data = None
            case "litter", host if host:
                host.other_files = True
            case "take-port", host if host:
                host.busy_ports = (int(words[1]),)
            case "unreachable", host if host:
                host.reachable = False
            case "reachable", host if host:
                host.reachable = True
            case "forget", _:
                self.cluster.recorded = replace(
                    self.cluster.recorded, token="another", formed=False
                )
            case _:
                raise ValueError(f"no such command: {verb}")

    def update_file(self) -> None:
        self.cluster.wanted = self.wanted()
        if not self.cluster.entries:
            self.cluster = type(self.cluster)(self.cluster.wanted)

    def run_certificate_command(
        self, verb: str, words: list[str], cluster: SimulatedTlsCluster
    ) -> list[str]:
        plan = certificate_plan(verb, cluster, new_authority="new" in words)
        return (
            self.plan_lines(plan)
            if "plan" in words
            else self.apply_plan(plan, [word for word in words if word != "new"])
        )

    def apply_plan(self, plan: Plan, words: list[str]) -> list[str]:
        if plan.refusals or not plan.steps:
            return self.plan_lines(plan)
        self.cluster.cut_after = len(self.cluster.taken) + int(words[1]) if words else None
        self.cluster.response_lost = bool(words) and words[0] == "response_lost"
        output = asyncio.run(self.apply_steps(plan))
        self.cluster.mend()
        return output

    async def apply_steps(self, plan: Plan) -> list[str]:
        lines: list[str] = []
        try:
            async for event in carry_out(plan, self.cluster):
                match event:
                    case Done(number, step):
                        lines.append(f"done {number}. {step}")
                    case Failed(number, step, why):
                        lines.append(f"FAILED {number}. {step}: {why}")
                    case PlanBecameStale(number, step, _, observed):
                        lines.append(f"STALE {number}. {step}: there is {observed}")
        except ClusterFailed:
            pass
        return lines

    def plan_lines(self, plan: Plan) -> list[str]:
        lines = [f"{number}. {each.step}" for number, each in enumerate(plan.steps, 1)]
        lines += [f"refused: {refusal.what} {refusal.why}" for refusal in plan.refusals]
        return lines or ["nothing to do"]


def certificate_plan(
    verb: str, cluster: SimulatedTlsCluster, *, new_authority: bool = False
) -> Plan:
    """What `pki rotate-ca`, `pki renew` and `pki rescue` plan."""
    from etcdpilot.planning.commands.rescue_plan import rescue_plan
    from etcdpilot.planning.commands.rotation_plan import renewal_plan, rotation_plan

    match verb:
        case "rotate":
            return rotation_plan(cluster.inputs())
        case "renew":
            return renewal_plan(cluster.inputs())
        case _:
            return rescue_plan(cluster.inputs(), new_authority=new_authority)


def replay_scenario(text: str) -> str:
    """The scenario with the present results. Empty lines and those that begin with # are kept."""
    scenario, lines = Scenario(), []
    for line in text.splitlines():
        if line.startswith("> "):
            lines.append(line)
            lines += [f"  {answer}" for answer in scenario.say(line.removeprefix("> "))]
        elif not line or line.startswith("#"):
            lines.append(line)
    return "\n".join(lines) + "\n"
