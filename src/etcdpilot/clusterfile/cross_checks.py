"""Checks that involve several values of a cluster file."""

import re
from collections.abc import Iterator
from datetime import timedelta

from msgspec.structs import asdict

from etcdpilot.clusterfile import fields, schema
from etcdpilot.clusterfile.auth_section import check_auth
from etcdpilot.clusterfile.certificate_checks import check_certificates
from etcdpilot.clusterfile.consumers_section import check_consumers
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.clusterfile.kubeadm_file import check_kubeadm
from etcdpilot.clusterfile.member_checks import check_member, check_members_differ
from etcdpilot.clusterfile.option_checks import why_setting_is_owned
from etcdpilot.clusterfile.pod_members import check_pods
from etcdpilot.clusterfile.upkeep_section import check_upkeep
from etcdpilot.model.etcd.releases import NEWEST
from etcdpilot.model.spec.cluster_spec import CERTIFICATE_ROLES, HostKind, Profile
from etcdpilot.model.state.member_state import majority


def check(
    file: schema.ClusterFile, draft: ClusterDraft, damaged: frozenset[int], report: Report
) -> None:
    """`damaged`: members with invalid values, which are not compared with others."""
    valid_members = [
        (place, member) for place, member in enumerate(draft.members) if place not in damaged
    ]
    for check_section in (
        check_what_runs,
        check_bootstrap,
        check_tls,
        check_certificates,
        check_tls_files,
        check_service,
        check_adopted,
        check_kubeadm,
        check_pods,
    ):
        check_section(file, draft, report)
    check_consumers(file.consumers or (), draft, report, with_users=file.auth is not None)
    if file.auth is not None:
        check_auth(file.auth, draft, file.consumers or (), report)
    check_upkeep(file.upkeep, draft.kind, report)
    check_count(draft, report)
    check_loopback(file, draft, report)
    check_keys_shared(file, draft, report)
    for place, section in enumerate(file.members):
        check_member(section, draft, place, report)
    check_members_differ(draft, valid_members, report)


def check_what_runs(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    etcd = file.etcd or schema.EtcdSection()
    source = etcd.source or schema.SourceSection()
    given = [
        key for key in ("archive", "directory", "package", "wheel", "found") if getattr(source, key)
    ]
    local = draft.kind is HostKind.LOCAL
    path = ("etcd", "source")
    if len(given) > 1:
        report.error(path, f"contains {' and '.join(given)}; keep only one source")
    if not etcd.version and (not local or source.archive or source.package):
        report.error(
            ("etcd", "version"),
            f"is missing; write the release that the members are to run, such as {NEWEST[0]}",
        )
    if source.archive and not source.sha256:
        digest = "the archive's SHA-256, or `published` to trust the SHA256SUMS file beside it"
        report.error(
            (*path, "sha256"), f"is missing, but needed to verify the archive; write {digest}"
        )
    if source.sha256 and not source.archive:
        report.error((*path, "sha256"), "needs an archive; remove it or add archive:")
    if fields.PUBLISHED in (source.sha256 or {}).values() and (source.archive or "").startswith(
        "http://"
    ):
        problem = "with http, an attacker can change the archive and its published digest"
        report.error((*path, "sha256"), f"{problem}; use https, or write the digest of the archive")
    check_digests(source, (*path, "sha256"), report)
    if draft.timers == "loopback" and not local:
        report.warn(
            ("etcd", "timers"),
            "an election after 300 ms is too short for members on different machines",
        )


def check_digests(source: schema.SourceSection, path: Path, report: Report) -> None:
    digests = source.sha256 or {}
    for which, digest in digests.items():
        version, _, arch = which.partition("/")
        known = not which or (
            fields.RELEASE.fullmatch(version) and re.fullmatch(r"[a-z0-9_]+", arch)
        )
        if not known:
            report.error((*path, which), "is not VERSION/ARCH; write 3.5.30/amd64 or 3.5.30/arm64")
        elif digest == fields.PUBLISHED and len(digests) > 1:
            report.error(
                (*path, which),
                "`published` applies to all versions; write only sha256: published",
            )


def check_bootstrap(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    bootstrap = file.bootstrap or schema.BootstrapSection()
    given = [key for key in ("static", "discovery", "dns") if getattr(bootstrap, key)]
    if len(given) > 1:
        report.error(("bootstrap",), f"contains {' and '.join(given)}; keep one")
    if found := bootstrap.discovery:
        path: Path = ("bootstrap", "discovery")
        if bool(found.url) == bool(found.endpoints):
            report.error(path, "needs either url (etcd before 3.7) or endpoints of an etcd")
        if found.url and found.token:
            report.error(
                (*path, "token"),
                "can only be used with endpoints; a url already contains its token",
            )
        if bool(found.cert) != bool(found.key):
            report.error(
                (*path, "cert" if found.cert else "key"),
                "is not enough alone; write both cert and key",
            )
        if found.url and found.cert:
            report.error((*path, "cert"), "can only be used with endpoints")
        if found.url and draft.version and draft.version.line >= (3, 7):
            report.error(
                (*path, "url"),
                f"does not work with etcd {draft.version}; use endpoints in place of url, with a new token",
            )


def check_tls(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    tls = file.tls or schema.TlsSection()
    given = [schema.hyphened(key) for key in sorted(tls.model_fields_set - {"mode"})]
    if not draft.encrypted:
        if given:
            report.warn(
                ("tls",),
                f"{', '.join(given)} {'has' if len(given) == 1 else 'have'} no effect while tls.mode is off",
            )
        return
    if draft.tls.leaf_lifetime and draft.tls.leaf_lifetime > draft.tls.authority_lifetime:
        shorter = "make tls.lifetime.ca longer than tls.lifetime.leaf"
        report.warn(
            ("tls", "lifetime", "leaf"),
            f"the certificates would be valid longer than their CA; {shorter}",
        )
    for key, lifetime in (("leaf", draft.tls.leaf_lifetime), ("ca", draft.tls.authority_lifetime)):
        if lifetime is None:
            continue
        minutes = lifetime // timedelta(minutes=1)
        if minutes <= 120:  # ten years, if months were meant
            report.warn(
                ("tls", "lifetime", key),
                f"is {minutes} minutes, because m means minutes; for months, write `{minutes} months`",
            )
    country = dict(draft.tls.subject.parts).get("C", "US")
    if len(country) != 2 or not country.isascii():
        report.error(
            ("tls", "subject", "C"),
            f"{fields.shown(country)} is not a country; write a code of two letters",
        )
    if draft.tls.authority_name == draft.tls.subject.common_name:
        problem = "a certificate with the same name as its CA is rejected by OpenSSL, Python and curl; rename one"
        report.error(("tls", "subject", "CN"), problem)


def check_keys_shared(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    tls = draft.tls
    if not draft.encrypted or tls.issuer.provided_files or draft.kind is HostKind.KUBEADM:
        return
    shared = tls.profile is Profile.SHARED
    if shared and len(draft.members) > 1:
        problem = "all members share one key, so one stolen key is enough to act as any member; use per-member"
        report.warn(("tls", "profile"), problem)
    options = (file.etcd.options if file.etcd else None) or {}
    # With one common name on all peers, etcd has to accept that one only
    # (`peer-cert-allowed-cn`).
    accepted = tls.clients_may_be_peers
    guarded = (
        accepted
        or shared
        or tls.subject.common_name
        or any(key.startswith("peer-cert-allowed") for key in options)
    )
    if tls.single_authority and not guarded and len(draft.members) > 1:
        problem = "with a single CA, every client certificate is accepted on the peer ports"
        report.warn(
            ("tls", "authorities"),
            f"{problem}; use separate ones, or set the same tls.subject.CN for all members",
        )


def check_loopback(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    if not file.tls or file.tls.loopback != "http" or not draft.encrypted:
        return
    for place, member in enumerate(draft.members):
        if (
            any("//0.0.0.0:" in url for url in member.listen_client_urls)
            and not file.members[place].listen_client_urls
        ):
            taken = "has no http listener on loopback, because etcd listens on all addresses if host is a name"
            report.warn(("members", place, "host"), f"{taken}; add address: or interface:")


MAY_SHARE = ({"server_cert", "peer_cert"}, {"server_key", "peer_key"}, {"client_ca", "peer_ca"})


def check_tls_files(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    """Two roles can have the same file only if one certificate can serve both."""
    files = asdict(draft.tls.files)
    if not draft.encrypted:
        return
    for place, role in enumerate(CERTIFICATE_ROLES):
        for other in CERTIFICATE_ROLES[:place]:
            if files[role] != files[other]:
                continue
            path: Path = ("tls", "files", schema.hyphened(role))
            if {role, other} not in MAY_SHARE:
                report.error(
                    path,
                    f"{files[role]} is already used for {schema.hyphened(other)}; choose another file name",
                )
            elif not draft.tls.single_authority and draft.tls.issuer.issues_here:
                problem = f"shares {files[role]} with {schema.hyphened(other)}, but two CAs cannot sign one certificate"
                report.error(path, f"{problem}; set tls.authorities to single, or use two files")
    if (files["server_cert"] == files["peer_cert"]) != (files["server_key"] == files["peer_key"]):
        report.error(
            ("tls", "files"),
            "share the certificate and the key between servers and peers, or neither",
        )


def check_service(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    for path, service in services(file):
        settings = service.settings or {}
        for key, value in settings.items():
            if not fields.SETTING_NAME.fullmatch(key):
                report.error(
                    (*path, "settings", key),
                    "is not a systemd setting; write it as in a unit file, such as LimitNOFILE",
                )
            elif why := why_setting_is_owned(key, value):
                report.error((*path, "settings", key), why)
            elif (key, value) == ("Restart", "always"):
                loop = "a removed member exits with status 0 and would be restarted in a loop; write on-failure"
                report.warn((*path, "settings", key), loop)
        if service.user == "root" and file.adopted is None:  # its data belongs to root
            report.warn(
                (*path, "user"), "etcd does not need root; remove this, and it runs as its own user"
            )


def check_adopted(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    if file.adopted is None:
        if file.tls and file.tls.client_certificates is False:
            only = "can only be false for a cluster that was adopted; remove it"
            report.error(("tls", "client-certificates"), only)
        return
    if draft.kind not in (HostKind.SSH, HostKind.KUBEADM):
        report.error(("adopted",), "can only be used for members on hosts")


def services(file: schema.ClusterFile) -> Iterator[tuple[Path, schema.ServiceSection]]:
    if file.hosts and file.hosts.service:
        yield ("hosts", "service"), file.hosts.service
    for place, member in enumerate(file.members):
        if member.service:
            yield ("members", place, "service"), member.service


def check_count(draft: ClusterDraft, report: Report) -> None:
    if draft.kind is HostKind.KUBEADM:
        return  # its file need not list all members
    count = len(draft.members)
    tolerated = count - majority(count)
    if count == 2:
        report.warn(
            ("members",),
            "two members tolerate no failure, and are down more often than one; use one or three",
        )
    elif count % 2 == 0:
        as_one_less = f"{count} members tolerate {tolerated} failed, as {count - 1} do, but a write must reach one more"
        report.warn(("members",), f"{as_one_less}; use an odd number")
    elif count > 7:
        report.warn(
            ("members",),
            f"{count} members slow down every write; five tolerate two failures, seven tolerate three",
        )
