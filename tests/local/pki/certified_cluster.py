"""A cluster with TLS, for tests of its certificates."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.state.directory import StateFolder
from lab.support.local.changing import KILLED, Cluster
from lab.support.waits import until
from tests.support.accepted_certificates import CLIENT, PEER, all_outcomes, ended, retired

ACCEPTED = {HandshakeOutcome.ACCEPTED}
REFUSED = {HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY}
NAMES = ("etcd-0", "etcd-1", "etcd-2")


class Certified(Cluster):
    def listeners(self) -> list[tuple[str, str]]:
        pairs = self.ports[:3]
        return [
            (name, f"https://127.0.0.1:{port}")
            for name, port in (
                each for client, peer in pairs for each in ((CLIENT, client), (PEER, peer))
            )
        ]

    def current(self, name: str) -> Path:
        return self.state / "authorities" / name

    def handshake_outcomes(self, stem_of: Any) -> set[HandshakeOutcome]:
        return all_outcomes(self.listeners(), stem_of, self.state, self.path)

    def assert_old_ca_refused(self) -> None:
        assert self.handshake_outcomes(lambda name: retired(self.state, name)) == REFUSED
        assert self.handshake_outcomes(self.current) == ACCEPTED

    def tls(self, member: str) -> Path:
        return self.state / "members" / member / "tls"

    def leaves(self) -> dict[str, str]:
        paths = (
            self.tls(member) / f"{role}.crt" for member in NAMES for role in ("server", "peer")
        )
        return {str(path): read_certificate(path.read_bytes()).fingerprint for path in paths}

    def expire_all_certificates(self) -> None:
        """Replace the certificates of all members and of the operator by ones that expired two days
        ago."""
        state, now = StateFolder(self.state), datetime.now(UTC)
        for member in NAMES:
            for role, authority in (("server", CLIENT), ("peer", PEER)):
                path = self.tls(member) / f"{role}.crt"
                certificate, key = ended(state, path.read_bytes(), authority, now)
                path.with_suffix(".key").write_bytes(key)
                path.write_bytes(certificate)
        pair = state.operator()
        assert pair is not None
        certificate, key = ended(state, pair.certificate.encode(), CLIENT, now)
        (self.state / "client.key").write_bytes(key)
        (self.state / "client.crt").write_bytes(certificate)

    def restart_all_and_expect_unhealthy(self) -> None:
        """Restart all members, so that no old connection is left, and expect them to fail."""
        for name in self.members():
            self.kill(name)
        for member in NAMES:
            os.spawnlp(
                os.P_WAIT,
                "sh",
                "sh",
                "-c",
                f"{self.state}/members/{member}/run >/dev/null 2>&1 </dev/null &",
            )
        until(lambda: len(self.members()) == 3)
        self.check_health(code=1)

    def kill_at_each_then_finish(self, moments: tuple[str, ...], *verb: str) -> None:
        """Run a command once for each moment and kill it then. At last run it to its end."""
        for moment in moments:
            done = self.run_and_kill(moment, *verb)
            assert done.code == KILLED, f"{moment}: {done.code}\n{done.out}\n{done.err}"
        self.run(*verb)
