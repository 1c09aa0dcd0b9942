"""Rules about http and https in the options of a member."""

from collections.abc import Iterator

from etcdpilot.lint.cluster_rules import LOOPBACK, host
from etcdpilot.lint.releases import Releases
from etcdpilot.lint.settings import EtcdStart
from etcdpilot.lint.texts import Correction, LintFinding
from etcdpilot.model.findings import Severity

LISTENING = (("", "listen-client-urls"), ("peer-", "listen-peer-urls"))
ADVERTISED = (
    ("advertise-client-urls", "listen-client-urls"),
    ("initial-advertise-peer-urls", "listen-peer-urls"),
)


def missing_certificates(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """https needs a certificate and its key."""
    for part, option in LISTENING:
        listen = start.find(option)
        names = (f"{part}cert-file", f"{part}key-file")
        missing = [name for name in names if not start.find(name) or start.value(name) == ""]
        automatic = (start.value(f"{part}auto-tls") or "false").lower() in ("true", "1", "t")
        secure = any(url.startswith("https:") for url in start.urls(option))
        if listen and secure and missing and not automatic and start.is_complete:
            yield listen.finding(
                "LINT-004",
                f"has https, but {' and '.join(missing)} {'are' if len(missing) > 1 else 'is'} not set",
                "etcd stops with: KeyFile and CertFile are not presented.",
                f"Set {' and '.join(missing)}.",
            )


def plain_addresses(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """etcd ignores certificates for a URL with http. On loopback that is often wanted."""
    for part, option in LISTENING:
        listen, certificate = start.find(option), start.find(f"{part}cert-file")
        urls = start.urls(option)
        plain = [url for url in urls if url.startswith("http:") and host(url) not in LOOPBACK]
        if listen and certificate and certificate.value != "" and plain:
            right = ",".join(f"https:{url[5:]}" if url in plain else url for url in urls)
            yield listen.finding(
                "LINT-004",
                f"has {plain[0]}, although {certificate.written} is set",
                "etcd does not use the certificate there: every client can read and write.",
                f"Write {right}.",
                edits=(listen.with_value(right),),
                at_value=True,
            )


def unused_automatic_tls(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Automatic certificates are for members without certificates."""
    for part in ("", "peer-"):
        automatic, certificate = start.find(f"{part}auto-tls"), start.find(f"{part}cert-file")
        if automatic and certificate and certificate.value != "" and automatic.value == "true":
            yield automatic.finding(
                "LINT-004",
                f"has no effect, because {certificate.option} is set",
                remedy="Remove it.",
                edits=(automatic.removal,),
                correction=Correction.UNUSED_AUTO_TLS if certificate.value else None,
                severity=Severity.INFO,
            )


def schemes(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """What is advertised has to use the scheme that etcd listens with."""
    for name, listen_name in ADVERTISED:
        setting, urls = start.find(name), start.urls(name)
        served = {url.partition(":")[0] for url in start.urls(listen_name)}
        certificate = "peer-cert-file" if "peer" in name else "cert-file"
        if setting is None or len(served) != 1:
            continue
        scheme = served.pop()
        if scheme == "http" and start.find(certificate):
            continue  # see plain_addresses
        if scheme in ("http", "https") and any(url.partition(":")[0] != scheme for url in urls):
            right = ",".join(f"{scheme}:{url.partition(':')[2]}" for url in urls)
            yield setting.finding(
                "LINT-004",
                f"is {setting.value}, but {listen_name} has {scheme} only",
                "Clients cannot connect to the advertised URL.",
                f"Write {right}.",
                edits=(setting.with_value(right),),
                at_value=True,
            )
