"""The files of a program that uses the cluster: its certificate, its key, and the authorities that
it trusts."""

import hashlib
import posixpath
from collections.abc import Iterable, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.model.spec.certificates import SERVER_AUTH, CertificateSpec, KeyKind
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.consumers import (
    CA,
    CERTIFICATE,
    KEY,
    PASSWORD,
    USERNAME,
    ConsumerObservation,
    ConsumerSpec,
    Program,
)
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    FileObservation,
    FileSpec,
    FileToWrite,
    LeafCertificate,
    LeafKey,
)
from etcdpilot.model.spec.users import ROOT, Login, UserSpec
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.rendering.consumer_connections import ConsumerAccess
from etcdpilot.rendering.consumer_settings import read_settings
from etcdpilot.rendering.consumer_trust import (
    SYSTEM,
    KnownCas,
    combined_text,
    known_of,
    may_replace,
    others_in,
    trusted_before,
)

Paths = tuple[str, str, str]  # CA, certificate, key


def default_paths(consumer: ConsumerSpec) -> Paths:
    """The same names as those of `pki client`."""
    if (secret := consumer.secret) is not None:
        return secret.path(CA), secret.path(CERTIFICATE), secret.path(KEY)
    own = f"{consumer.certificates}/{consumer.name}"
    return f"{consumer.certificates}/ca.crt", f"{own}.crt", f"{own}.key"


def named_paths(consumer: ConsumerSpec, files: Iterable[FileObservation]) -> tuple[str, ...]:
    """Paths in its settings; empty unless all three are there, and absolute."""
    settings = next((file.text for file in files if file.path == consumer.file), "")
    with suppress(ValueError):
        found = read_settings(consumer.program, settings)
        if found is None:
            return ()
        ca, certificate, key = found.paths
        if consumer.program is Program.APISIX and ("," in ca or not ca.startswith("/")):
            ca = consumer.combined  # no single file: `system`, or a list
        if all(path.startswith("/") for path in (ca, certificate, key)):
            return ca, certificate, key
    return ()


def access_of(
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    wanted: ClusterSpec,
    recorded: RecordedState,
) -> ConsumerAccess:
    """How the program must reach the cluster, and as which user."""
    found = place_of(consumer, observed, wanted, recorded)
    user = password_user(consumer, wanted)
    return replace(found, user=user.name, password=observed.password) if user else found


def password_user(consumer: ConsumerSpec, wanted: ClusterSpec) -> UserSpec | None:
    """The etcd user of the program, if it logs in with a password."""
    user = wanted.auth.user(consumer.etcd_user) if wanted.auth else None
    return user if user is not None and user.login is Login.PASSWORD else None


def present_password(
    consumer: ConsumerSpec, observed: ConsumerObservation, user: str
) -> str | None:
    """Return the password with which the program logs in as this user now, if that can be read."""
    if (secret := consumer.secret) is not None:
        name, password = (observed.text(secret.path(key)) for key in (USERNAME, PASSWORD))
        return password if name == user and password else None
    with suppress(ValueError):
        settings = read_settings(consumer.program, observed.text(consumer.file))
        if settings is not None and settings.user == user and settings.password:
            return settings.password
    return None


def place_of(
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    wanted: ClusterSpec,
    recorded: RecordedState,
) -> ConsumerAccess:
    """The URLs and the paths of the certificates.

    The program keeps the paths in its settings if a certificate of this cluster is there. Some
    programs read other paths only after a restart. A certificate of another cluster, of a member or
    of the operator is not overwritten, and neither is a file that its user could not change itself.
    """
    if consumer.secret is not None and wanted.pods is not None:
        service = (wanted.pods.client_url(wanted.name, wanted.encrypted),)
        own = default_paths(consumer) if wanted.issues_certificates else ()
        return ConsumerAccess(service, *own)
    if not wanted.issues_certificates:
        return ConsumerAccess(wanted.client_urls)
    paths = named_paths(consumer, observed.files)
    there = observed.certificate(paths[1]) if paths else None
    trusted = recorded.trusted(client_authority(wanted))
    ours = frozenset(key_id for kept in trusted if (key_id := kept.facts.subject_key_id))
    is_client = there is not None and SERVER_AUTH not in there.extended_usages
    known = known_authorities(wanted, recorded)
    if (
        there
        and there.authority_key_id in ours
        and is_client
        and there.common_name != ROOT
        and may_be_written(paths, consumer, observed, ours)
        and is_only_its_own(paths, observed, known)
    ):
        ca = trust_file(paths[0], consumer, observed, known)
        return ConsumerAccess(wanted.client_urls, ca, *paths[1:])
    ca = trust_file("", consumer, observed, known)
    return ConsumerAccess(wanted.client_urls, ca, *default_paths(consumer)[1:])


def known_authorities(wanted: ClusterSpec, recorded: RecordedState) -> frozenset[bytes]:
    """All CAs that have signed, or will sign, the clients of this cluster."""
    name = client_authority(wanted)
    present = (kept.certificate for kept in recorded.trusted(name))
    return known_of((*present, *(text for each, text in recorded.all_authorities if each == name)))


def combined_file(
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    wanted: ClusterSpec,
    recorded: RecordedState,
) -> str:
    ours = "".join(kept.certificate for kept in recorded.trusted(client_authority(wanted)))
    return combined_text(consumer, observed, ours, known_authorities(wanted, recorded))


def is_only_its_own(paths: tuple[str, ...], observed: ConsumerObservation, known: KnownCas) -> bool:
    """Whether certificate and key have files of their own: no links, and no CAs of others."""
    certificate = observed.file(paths[1])
    beside_leaf = others_in(certificate.text, known)[1:] if certificate else []
    return len(set(paths)) == 3 and observed.shared.isdisjoint(paths[1:]) and not beside_leaf


def trust_file(
    named: str, consumer: ConsumerSpec, observed: ConsumerObservation, known: KnownCas
) -> str:
    """Where the CAs of the cluster are written. `named`: that of its settings, if it may stay."""
    usual = default_paths(consumer)[0]

    def is_free(path: str) -> bool:
        # What etcdpilot has written may have a CA that was lost with an earlier state directory.
        is_as_written = observed.file(path) and not is_of_user(path, consumer, observed)
        if path == usual and is_as_written and path not in observed.shared:
            return True
        return may_replace(path, observed, known)

    before = trusted_before(consumer, observed.files)
    if named == consumer.combined or any(each == SYSTEM or not is_free(each) for each in before):
        return consumer.combined
    if named and is_free(named):
        return named
    if observed.file(consumer.combined) or not is_free(usual):
        return consumer.combined
    return usual


def may_be_written(
    paths: tuple[str, ...],
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    ours: frozenset[str],
) -> bool:
    """Whether root may replace the files that the settings name. The user of the program may be
    able to change the settings, and could name any file of root there."""
    ca, certificate, key = paths
    settings, own_key = observed.file(consumer.file), observed.file(key)
    if paths == default_paths(consumer) or settings is None:
        return True
    if settings.owner == "root":
        return not settings.mode & 0o022
    authority = observed.certificate(ca)
    is_own_ca = ca in (default_paths(consumer)[0], consumer.combined)
    return (
        own_key is not None
        and own_key.owner == settings.owner
        and posixpath.dirname(certificate) == posixpath.dirname(key)
        and (is_own_ca or (authority is not None and authority.subject_key_id in ours))
    )


def consumer_files(
    consumer: ConsumerSpec, access: ConsumerAccess, wanted: ClusterSpec
) -> tuple[FileSpec, ...]:
    """Empty without TLS, and if somebody else issues the certificates. Without an owner, a file
    belongs to the user of the service."""
    if not access.ca:
        return ()
    authority = client_authority(wanted)
    # With access control, etcd's HTTP API refuses certificates that have a common name.
    has_password = consumer.secret is not None and password_user(consumer, wanted) is not None
    is_nameless = consumer.program.uses_http or has_password
    certificate = CertificateSpec.of_client(
        "" if is_nameless else consumer.etcd_user or consumer.name,
        organisation=(("O", consumer.name),) if is_nameless else (),
        authority=authority,
        lifetime=wanted.tls.leaf_lifetime,
        key=KeyKind(wanted.tls.key),
    )
    return (
        FileSpec(access.ca, 0o644, "", AuthorityBundle((authority,))),
        FileSpec(access.certificate, 0o644, "", LeafCertificate(certificate)),
        FileSpec(access.key, 0o600, consumer.user, LeafKey(access.certificate)),
    )


# Tells the files of the user from those that etcdpilot has written on the host of a program.
#
# A file of the user keeps a copy when it is replaced. The record has the SHA-256 of what etcdpilot
# wrote, so that renewals do not pile up old keys.


def copy_of(path: str) -> str:
    """Its name begins with a dot: the kubelet, and programs that read a whole directory, would
    use the copy otherwise."""
    folder, name = posixpath.split(path)
    return f"{folder}/.{name}.before-etcdpilot"


def line_of(sha256: str, path: str) -> str:
    return f"{sha256}  {path}"


def recorded_lines(consumer: ConsumerSpec, observed: ConsumerObservation) -> list[str]:
    return observed.text(consumer.written).splitlines()


def is_of_user(path: str, consumer: ConsumerSpec, observed: ConsumerObservation) -> bool:
    """Whether the file exists, and is not as etcdpilot has written it."""
    there = observed.file(path)
    if there is None:
        return False
    return line_of(there.sha256, path) not in recorded_lines(consumer, observed)


def new_record(
    files: Sequence[FileToWrite], consumer: ConsumerSpec, observed: ConsumerObservation
) -> FileToWrite:
    """It is written before the files. So it also keeps the lines for their present contents."""
    new = {file.path: hashlib.sha256(file.data).hexdigest() for file in files}
    present = {line_of(file.sha256, file.path) for file in observed.files}
    kept = (
        line
        for line in recorded_lines(consumer, observed)
        if line in present or line.partition("  ")[2] not in new
    )
    lines = dict.fromkeys((*kept, *(line_of(sha256, path) for path, sha256 in new.items())))
    text = "".join(f"{line}\n" for line in lines)
    # Private, because the hash of settings would help to guess a password in them.
    return FileToWrite(consumer.written, 0o600, "root", text.encode(errors="surrogateescape"))
