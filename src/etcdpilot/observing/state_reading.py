"""Reads the state directory: what is recorded about a cluster, and the credentials to connect."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import Iterable
from contextlib import suppress
from copy import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.tls_context import quick_context
from etcdpilot.hosts.member_routes import MemberRoutes
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.recorded_state import AuthorityKept, RecordedState
from etcdpilot.state import records
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.passphrases import is_sealed
from etcdpilot.state.record_types import PairRecords
from etcdpilot.state.rotation_authorities import (
    all_authorities,
    awaits_backup,
    beside_place,
    ended_rotation,
)
from etcdpilot.state.user_passwords import root_passwords

if TYPE_CHECKING:
    from etcdpilot.model.spec.certificates import CertificateFacts

_FACTS: dict[str, AuthorityKept] = {}


def remember_identity(identity: records.Identity) -> RecordedState:
    """Enough to observe a cluster; the authorities are not read."""
    ids = identity.member_ids
    return RecordedState(identity.token, identity.cluster_id, ids, identity.formed)


def remember(state: StateFolder, identity: records.Identity) -> RecordedState:
    """Everything that a plan needs."""
    from etcdpilot.state.consumer_records import paused_programs
    from etcdpilot.state.issued_certificates import issued_clients  # `status` needs none of these
    from etcdpilot.state.restores import begun
    from etcdpilot.state.stopped_members import recorded_stops
    from etcdpilot.state.watch_records import recorded_watches

    facts = operator(state)
    rollout = state.read(records.ROLLOUT)
    return replace(
        remember_identity(identity),
        authorities=tuple(kept for name in state.authorities() if (kept := authority(state, name))),
        has_operator=facts is not None and credentials(state) is not None,
        key_hashes=state.read(records.ISSUED),
        rotation=state.rotation(),
        rotated=ended_rotation(state),
        awaits_backup=awaits_backup(state),
        backed_up=backup.taken_at if (backup := state.read(records.LAST_BACKUP)) else None,
        beside=tuple(
            kept for name in state.authorities() if (kept := authority_beside(state, name))
        ),
        operator=facts,
        operator_trust=trust_digest(state),
        former=state.read(records.FORMER),
        tried=identity.tried,
        clients=issued_clients(state),
        last_runs=tuple(sorted(state.read(records.LAST_RUNS).items())),
        has_root_password=bool(root_passwords(state)),
        open_watches=recorded_watches(state),
        members_back_up=state.read(records.SCHEDULES).members,
        stops=recorded_stops(state),
        paused=paused_programs(state),
        consumer_restarts=state.read(records.CONSUMER_RESTARTS),
        is_rehearsal=bool(state.read(records.REHEARSAL)),
        all_authorities=all_authorities(state),
        is_between_clusters=begun(state) is not None,
        rollout=rollout if rollout and rollout.cluster_id == identity.cluster_id else None,
        has_open_operation=bool(state.operations()),
        revoked=state.read(records.REVOKED),
    )


def authority(state: StateFolder, name: str) -> AuthorityKept | None:
    """The authority that signs now."""
    return with_facts(state, name, state.signing_place(name))


def authority_beside(state: StateFolder, name: str) -> AuthorityKept | None:
    """The second authority that is trusted during a rotation."""
    return with_facts(state, name, beside_place(state, name))


def trusted(state: StateFolder, name: str) -> tuple[AuthorityKept, ...]:
    """Like `RecordedState.trusted`."""
    rotation, pair = state.rotation(), (authority(state, name), authority_beside(state, name))
    ordered = reversed(pair) if rotation and rotation.phase.signs_new else pair
    return tuple(each for each in ordered if each)


def operator(state: StateFolder) -> CertificateFacts | None:
    pair = state.operator()
    if pair is None:
        return None
    from etcdpilot.pki.certificate_parser import read_certificate

    try:
        return read_certificate(pair.certificate.encode())
    except SpecError:  # damaged: it is issued again
        return None


def trust_digest(state: StateFolder) -> str:
    trusted = state.read(records.CLIENT_CA)
    return "" if trusted is None else hashlib.sha256(trusted).hexdigest()


def with_facts(state: StateFolder, name: str, place: PairRecords | None) -> AuthorityKept | None:
    if place is None or (pair := state.pair(place)) is None:
        return None
    own = without_chain(pair.certificate)
    if own not in _FACTS:
        from etcdpilot.pki.certificate_parser import read_certificate

        try:
            _FACTS[own] = AuthorityKept(name, own, read_certificate(own.encode()))
        except SpecError as error:
            where = state.places.of(place.certificate.name)
            raise records.damaged(where, error.why or error.what) from None
    return replace(_FACTS[own], sealed=is_sealed(pair.key))


def without_chain(certificates: str) -> str:
    """Only the first certificate. Trusting the root above an intermediate would accept everything
    that the root signed."""
    own, end, _ = certificates.partition("-----END CERTIFICATE-----\n")
    return own + end


def open_connection(
    wanted: ClusterSpec,
    state: StateFolder,
    routes: MemberRoutes | None = None,
    borrowed: TlsCredentials | None = None,
) -> ClusterConnection:
    """Connections to the members of this cluster file and the previous one, by their first client
    URL or through a tunnel, with the operator's certificate, or else with the `borrowed` one."""
    urls = {
        member.name: member.advertise_client_urls[0] for member in (*wanted.members, *wanted.former)
    }
    urls |= {
        earlier(member.name): member.advertise_client_urls[0]
        for member in wanted.before
        if bare(member.advertise_client_urls[0]) != bare(urls[member.name])
    }
    own = {name: Endpoint.parse(url) for name, url in urls.items()}
    plain_before = [
        each.name for each in wanted.before if each.advertise_client_urls[0].startswith("http:")
    ]
    connection = ClusterConnection(
        own,
        credentials(state) or borrowed,
        maybe_plain=plain_before if wanted.encrypted else [*plain_before, *wanted.former_names],
        former_ids=former_ids(state),
        avoided=may_have_missed_a_restore(state, own),
    )
    if routes is not None and wanted.abilities.uses_ssh:
        connection.use_tunnels(routes.tunnels)
        connection.reroute = routes.reconsider
    if wanted.adopted is not None and (user := wanted.adopted.user):
        from etcdpilot.state.adoptions import how_to_give_password, passwords_of

        connection.if_refused = how_to_give_password(state, user)
        connection.lacks_password = True
        if passwords_of(state, user):
            connection.log_in_as(user, partial(passwords_of, state, user))
    elif plain_before or not wanted.encrypted:  # a certificate says who we are only with TLS
        connection.if_refused = password_remedy(state)
        connection.can_reset_password = True
        if root_passwords(state):
            connection.log_in_as(ROOT, partial(root_passwords, state))
        else:
            connection.lacks_password = wanted.auth is not None
    return connection


def password_remedy(state: StateFolder) -> Remedy:
    file = state.places.of(records.PASSWORDS[ROOT].name)
    how = "in base64" if state.places.is_shared else "with mode 0600"
    return Remedy(
        f"Write the password that root has in the cluster into {file}, {how}. After a restore, that is "
        "the one from the time of the backup. Then let etcdpilot keep a copy of it:",
        Command("apply"),
        "If the password is lost, set a new one:",
        Command("recover password"),
    )


def former_ids(state: StateFolder) -> frozenset[str]:
    """Like `RecordedState.former_ids`."""
    identity = state.identity() if state.was_restored else None
    if identity is None:
        return frozenset()
    return replace(remember_identity(identity), former=state.read(records.FORMER)).former_ids


def may_have_missed_a_restore(state: StateFolder, names: Iterable[str]) -> frozenset[str]:
    """Those of these members that are not recorded as voters of a cluster that was restored."""
    identity = state.identity() if state.was_restored else None
    return frozenset(names) - dict(identity.member_ids).keys() if identity else frozenset()


def bare(url: str) -> str:
    """Without its scheme, which `ClusterConnection` detects."""
    return url.partition("://")[2]


def credentials(state: StateFolder) -> TlsCredentials | None:
    """None if certificate or key is missing, or they do not belong together: `apply` issues new
    ones.

    SpecError if a file is damaged: gRPC would end the whole process, or never stop trying.
    """
    try:
        pair = state.operator()
        if pair is None or state.read(records.CLIENT_CA) is None:
            return None
        authorities = state.pem(records.CLIENT_CA)
        with suppress(PemError):  # an earlier release has copied given files as they were
            authorities, pair = (
                pem.certificates(authorities.encode()).decode(),
                KeptPair(
                    pem.certificates(pair.certificate.encode()).decode(),
                    pem.private_key(pair.key.encode()).decode(),
                ),
            )
        if not can_be_used(authorities, pair):
            require_certificates(state.places.of(records.CLIENT_CA.name), authorities)
            if not (
                is_sealed(pair.key) or state.read(records.NEW_OPERATOR) or belong_together(state)
            ):
                return None
    except SpecError as error:
        if not state.authorities():  # etcdpilot cannot issue new ones
            raise
        own = (records.CLIENT_CA.name, *(each.name for each in records.OPERATOR))
        raise SpecError(
            error.what,
            why=error.why,
            remedy=Remedy(
                "Delete these files, and let etcdpilot issue new ones:",
                state.places.removal(*own),
                Command("apply"),
            ),
        ) from None
    return TlsCredentials(authorities.encode(), pair.certificate.encode(), pair.key.encode())


def can_be_used(authorities: str, pair: KeptPair) -> bool:
    """False if something may be wrong. A closer look takes twice as long."""
    if not authorities:
        return False
    try:
        quick_context(authorities.encode(), pair.certificate.encode(), pair.key.encode())
    except OSError, ValueError:
        return False
    return True


def require_certificates(path: Path | str, text: str) -> None:
    """SpecError unless OpenSSL can read them. Importing cryptography takes longer than `status`."""
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except (ssl.SSLError, ValueError) as error:
        raise records.damaged(path, f"It is not a certificate: {error}.") from None


def belong_together(state: StateFolder) -> bool:
    """Whether the operator's key belongs to its certificate. SpecError if one cannot be read."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ciphers("ALL:@SECLEVEL=0")  # `pki.usage_checks` reports weak keys
    try:
        context.load_cert_chain(state.operator_certificate, state.operator_key)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            return False
        require_certificates(state.operator_certificate, state.pem(records.OPERATOR_CERTIFICATE))
        pair = f"{state.operator_certificate}, or its key {state.operator_key.name},"
        raise records.damaged(pair, f"OpenSSL cannot use them: {error}.") from None
    return True
