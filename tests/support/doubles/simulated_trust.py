"""Simulates the certificate checks of a cluster with TLS.

It follows etcd's rules: certificates are read at every handshake, authorities only when a process
starts. After every step, each running member must accept all others and the operator. Otherwise it
raises `Harmed`.
"""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass
from datetime import timedelta

from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.steps.steps import Step
from etcdpilot.rendering.certificate_files import client_authority, peer_authority
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_members import Harmed


@dataclass
class SimulatedTlsCluster(SimulatedCluster):
    dark: bool = False  # processes run, but reject all connections

    def runs(self, entry: MemberEntry) -> bool:
        return not self.dark and super().runs(entry)

    def do(self, step: Step) -> None:
        super().do(step)
        self.require_trust(step)

    def run(self, name: str) -> None:
        super().run(name)
        self.dark = any(self.has_ended(each) for each in self.running_members())
        self.elect()

    def running_members(self) -> list[str]:
        return [name for name, host in self.hosts.items() if host.running]

    def require_trust(self, step: Step) -> None:
        operator = self.recorded.operator
        if self.dark or operator is None:
            return
        peers, clients = peer_authority(self.wanted), client_authority(self.wanted)
        signers = {each.facts.subject_key_id for each in self.recorded.trusted(clients)}
        for name in self.running_members():
            for other in self.running_members():
                if not self.accepts(name, peers, self.leaf(other, "peer")):
                    raise Harmed(f"{step}: {name} does not accept {other}")
            if not self.accepts(name, clients, operator):
                raise Harmed(f"{step}: {name} does not accept the operator")
            if self.leaf(name, "server").authority_key_id not in signers:
                raise Harmed(f"{step}: the operator does not trust {name}")

    def accepts(self, name: str, authority: str, visitor: CertificateFacts) -> bool:
        """Whether a member accepts a certificate. It must be valid, and the member must have read
        its CA when it started."""
        path = f"{self.wanted.machine(name).paths.tls}/{authority}.crt"
        trusted = self.hosts[name].read[path].text.splitlines()
        return visitor.authority_key_id in trusted and visitor.not_after > self.clock.now()

    def leaf(self, name: str, role: str) -> CertificateFacts:
        path = f"{self.wanted.machine(name).paths.tls}/{role}.crt"
        return self.hosts[name].certificates[path]

    def has_ended(self, name: str) -> bool:
        now = self.clock.now()
        return any(self.leaf(name, role).not_after <= now for role in ("server", "peer"))

    def all_end(self) -> None:
        """Let all certificates expire, including the operator's, and restart all processes."""
        ended = self.clock.now() - timedelta(days=1)

        def old(facts: CertificateFacts) -> CertificateFacts:
            return replace(facts, not_before=ended - timedelta(days=365), not_after=ended)

        for host in self.hosts.values():
            host.certificates = {path: old(facts) for path, facts in host.certificates.items()}
        if self.recorded.operator:
            self.recorded = replace(self.recorded, operator=old(self.recorded.operator))
        self.clock.passed += 1
        for name in self.running_members():
            self.run(name)
