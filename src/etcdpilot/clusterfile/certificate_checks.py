"""Checks settings of the `tls` section for given certificates and authorities."""

from collections.abc import Iterator

from msgspec.structs import asdict

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.clusterfile.signer_section import SignerSection
from etcdpilot.model.advice import mention

TLS: Path = ("tls",)
# Settings that have no effect on given certificates.
OF_SIGNING = ("authorities", "authority_name", "authority_key", "lifetime", "authority_passphrase")
WITHOUT_EFFECT = {"given": ("profile", "key", *OF_SIGNING), "requested": OF_SIGNING}


def check_certificates(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    tls = file.tls
    if tls is None or not draft.encrypted:
        return
    kind = tls.certificates or ("given" if tls.given or tls.secrets else "own")
    for path, what in conflicting_settings(tls, kind, is_adopted=file.adopted is not None):
        report.error(path, what)
    for key in WITHOUT_EFFECT.get(kind, ()):
        if key in tls.model_fields_set:
            report.warn(
                (*TLS, schema.hyphened(key)),
                "has no effect, because these certificates are not created by etcdpilot",
            )
    if kind == "requested" and tls.profile == "shared":
        report.error(
            (*TLS, "profile"),
            "cannot be `shared` with `certificates: requested`, because each member has "
            "its own certificate request; remove it",
        )
    if tls.given:
        check_given(tls.given, draft, report)
    elif tls.secrets and not tls.secrets.peer and not draft.tls.subject.common_name:
        problem = "with a single CA, every client certificate is accepted on the peer ports"
        report.warn((*TLS, "secrets"), f"{problem}; add peer, from another issuer")


def conflicting_settings(
    tls: schema.TlsSection, kind: str, *, is_adopted: bool
) -> Iterator[tuple[Path, str]]:
    if tls.secrets and (tls.given or kind != "given"):
        yield (*TLS, "secrets"), "is a source of certificates; remove given: and certificates:"
    if kind == "given" and not (tls.given or tls.secrets):
        yield (
            (*TLS, "given"),
            "is missing; write the paths of the files, such as server-cert: pki/{name}.crt",
        )
    if tls.given and kind != "given":
        yield (
            (*TLS, "given"),
            f"can only be used with `certificates: given`, but this file says `certificates: {kind}`; remove one of "
            "the two",
        )
    if tls.signer and kind != "own":
        yield (
            (*TLS, "signer"),
            "can only sign certificates that etcdpilot creates, but this file selects other certificates; remove "
            "signer, or remove certificates: and given:",
        )
    if kind == "installed" and not is_adopted:
        yield (
            (*TLS, "certificates"),
            f"can only be `installed` for a cluster that {mention('adopt')} has described; remove it, or write "
            "another value",
        )
    if tls.signer:
        yield from conflicts_of_signer(tls, tls.signer)


def conflicts_of_signer(
    tls: schema.TlsSection, signer: SignerSection
) -> Iterator[tuple[Path, str]]:
    if tls.authorities == "separate" and not signer.peers:
        yield (
            (*TLS, "authorities"),
            "the same signer signs for peers and clients; write single, or add signer.peers",
        )
    if tls.authorities == "single" and signer.peers:
        yield (*TLS, "signer", "peers"), "is a second CA, but this file says `authorities: single`"
    for path, each in (((*TLS, "signer"), signer), ((*TLS, "signer", "peers"), signer.peers)):
        if each is not None and (each.key is None) == (each.command is None):
            yield path, "needs either key or command; write one of the two"
        elif each is not None and each.key and each.timeout:
            yield (*path, "timeout"), "can only be used with command; remove it"
        elif each is not None and each.command and tls.authority_passphrase:
            yield (*path, "command"), "leaves no key to encrypt; remove authority-passphrase"


def check_given(given: schema.GivenSection, draft: ClusterDraft, report: Report) -> None:
    path: Path = (*TLS, "given")
    if (given.peer_cert is None) != (given.peer_key is None):
        report.error(path, "contains only one of peer-cert and peer-key; write both, or neither")
    if draft.tls.issuer.provided_files is None:
        return  # `check_kubeadm` refuses the whole section
    sources = asdict(draft.tls.issuer.provided_files)
    files = asdict(draft.tls.files)
    for role, other in (
        ("peer_cert", "server_cert"),
        ("peer_key", "server_key"),
        ("peer_ca", "client_ca"),
    ):
        if files[role] == files[other] and sources[role] != sources[other]:
            named = schema.hyphened(other)
            clash = f"would be installed as {files[role]}, like {named}; set two file names in tls.files"
            report.error((*path, schema.hyphened(role)), clash)
    public = {files[role] for role in ("server_cert", "peer_cert", "client_ca", "peer_ca")}
    for name in sorted(public & {files["server_key"], files["peer_key"]}):
        clash = f"{name} is the file of a key and of a certificate, which all users can read; set two file names"
        report.error((*TLS, "files"), clash)
    if "{name}" not in given.server_key and len(draft.members) > 1:
        problem = "all members share one key, so one stolen key is enough to act as any member; use {name} in the path"
        report.warn((*path, "server-key"), problem)
    if sources["peer_ca"] == sources["client_ca"] and not draft.tls.subject.common_name:
        problem = "with a single CA, every client certificate is accepted on the peer ports"
        report.warn(
            (*path, "peer-ca"),
            f"{problem}; use another CA for peers, or give all members one common name, and write it into tls.subject",
        )
