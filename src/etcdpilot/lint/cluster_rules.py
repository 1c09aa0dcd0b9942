"""Rules about options that have to fit each other: addresses, members, TLS and timers."""

import re
from collections import Counter
from collections.abc import Iterator
from urllib.parse import urlsplit

from etcdpilot.catalog.lookup import stops_with
from etcdpilot.lint.checked_releases import Releases, failing, named
from etcdpilot.lint.start_settings import EtcdStart, Setting
from etcdpilot.lint.texts import Correction, Edit, LintFinding
from etcdpilot.model.addresses import bracketed, is_address
from etcdpilot.model.advice import Act, instruct
from etcdpilot.model.etcd.etcd_option_table import LONGEST_ELECTION
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS
from etcdpilot.model.findings import Severity

LOOPBACK = ("127.0.0.1", "::1", "localhost")
LISTENERS = {
    "advertise-client-urls": "listen-client-urls",
    "initial-advertise-peer-urls": "listen-peer-urls",
}
LISTENING = (("", "listen-client-urls"), ("peer-", "listen-peer-urls"))
WAYS = ("initial-cluster", "discovery", "discovery-srv", "discovery-endpoints")


def advertised_clients(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """An etcd that sets where to listen must also set what to advertise."""
    listen = start.find("listen-client-urls")
    if not listen or not start.is_complete or start.find("advertise-client-urls"):
        return
    urls = [reachable(url, start) for url in start.urls("listen-client-urls")]
    chosen = [url for url in urls if host(url) not in LOOPBACK] or urls[:1]
    is_usable = not any(host(url) in EVERY_ADDRESS for url in chosen)
    value = ",".join(dict.fromkeys(chosen)) if is_usable else ""
    severity = Severity.ERROR
    why = stops_with("no-advertised-url")
    if start.is_configuration_file:  # there, etcd takes its default
        if set(urls) <= {"http://localhost:2379", "http://127.0.0.1:2379"}:
            return
        severity, why = Severity.WARNING, "etcd then tells its clients to use localhost:2379."
    yield listen.finding(
        "LINT-004",
        "is set, but advertise-client-urls is not",
        why,
        f"Add advertise-client-urls with the URL that clients use{f': {value}' if value else ''}.",
        edits=start.adding("advertise-client-urls", value) if value else (),
        severity=severity,
    )


def unusable_addresses(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """0.0.0.0 is a place to listen at, not an address that others can connect to."""
    for name in ("advertise-client-urls", "initial-advertise-peer-urls"):
        setting = start.find(name)
        urls = start.urls(name)
        if setting and any(host(url) in EVERY_ADDRESS for url in urls):
            better = ",".join(reachable(url, start, for_others=True) for url in urls)
            works = not any(host(url) in EVERY_ADDRESS for url in better.split(","))
            service = f", or {start.service} for other containers" if start.service else ""
            yield setting.finding(
                "LINT-004",
                f"is {setting.value}, to which others cannot connect",
                remedy=f"Write {better}." if works else f"Write the address of this host{service}.",
                edits=(setting.with_value(better),) if works else (),
                at_value=True,
            )


def only_on_loopback(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Report an advertised address that cannot reach the listener. A name may mean loopback."""
    for advertise, listen in LISTENERS.items():
        setting, hosts = start.find(advertise), list(map(host, start.urls(listen)))
        if not start.find(listen) and start.is_complete and start.is_service:
            hosts = ["localhost"]  # etcd's default; an image may have another
        outside = [url for url in start.urls(advertise) if _is_outside(host(url))]
        if setting and outside and hosts and set(hosts) <= set(LOOPBACK):
            yield setting.finding(
                "LINT-004",
                f"has {outside[0]}, but nothing listens there: {listen} has only loopback",
                "Connections to the advertised address are refused, unless a proxy forwards them.",
                f"Add {outside[0]} to {listen}, or listen on 0.0.0.0.",
                severity=Severity.WARNING,
                at_value=True,
            )


def _is_outside(name: str) -> bool:
    is_local = name in (*LOOPBACK, *EVERY_ADDRESS) or name.startswith("127.")
    return is_address(name) and not is_local


def reachable(url: str, start: EtcdStart, *, for_others: bool = False) -> str:
    """The URL with this member's own address in place of 0.0.0.0, if another option has it."""
    if host(url) not in EVERY_ADDRESS:
        return url
    own = [each for name, each in start.peers if name == start.value("name")]
    known = [*start.urls("initial-advertise-peer-urls"), *start.urls("advertise-client-urls"), *own]
    if for_others:
        known = [x for x in known if host(x) not in LOOPBACK and not host(x).startswith("127.")]
    address = next((host(each) for each in known if host(each) not in EVERY_ADDRESS), "")
    written = "[::]" if host(url) == "::" else host(url)
    return url.replace(written, bracketed(address), 1) if address else url


def host(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def own_entry(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """The member has to be in `initial-cluster`, with the URLs that it advertises."""
    listed, name = start.find("initial-cluster"), start.value("name")
    if not listed or not listed.value or (start.find("name") and name is None):
        return
    if not start.is_complete and not start.find("name"):
        if start.peers and all(member != "default" for member, _ in start.peers):
            yield listed.finding(
                "LINT-004",
                "needs the option name, which is not set here",
                "Without it, the member is called default, and etcd exits at its first start.",
                "Check that the unit or another file sets it.",
                severity=Severity.INFO,
            )
        return
    name = name or "default"
    urls = [url for member, url in start.peers if member == name]
    advertised = start.find("initial-advertise-peer-urls")
    if not urls:
        yield from _not_listed(start, listed, name)
    elif _has_namesakes(start, urls):
        yield listed.finding(
            "LINT-004",
            f"gives the name {name} to several hosts",
            "etcd takes them for one member with several URLs, and a new member does not start.",
            "Give each member its own name, in its option name and in initial-cluster on all hosts.",
            at_value=True,
        )
    elif not advertised and start.is_complete and urls != ["http://localhost:2380"]:
        value = ",".join(urls)
        yield listed.finding(
            "LINT-004",
            "is set, but initial-advertise-peer-urls is not",
            "etcd then advertises http://localhost:2380, and a new member does not start.",
            f"Add initial-advertise-peer-urls: {value}",
            edits=start.adding("initial-advertise-peer-urls", value),
        )
    elif advertised and advertised.value is not None:
        wanted = start.urls("initial-advertise-peer-urls")
        if set(map(_plain, wanted)) != set(map(_plain, urls)):
            right = ",".join(urls)
            remedy = f"Write {right}, or correct initial-cluster on all members."
            edit = advertised.with_value(right)
            owner = next((member for member, url in start.peers if url in wanted), name)
            listens_there = set(urls) & set(start.urls("listen-peer-urls"))
            if owner != name and not listens_there and (own_name := start.find("name")):
                remedy = (
                    f"That is the URL of {owner}. If this is that member, set the name to {owner}."
                )
                edit = own_name.with_value(owner)
            yield advertised.finding(
                "LINT-004",
                f"is {advertised.value}, but initial-cluster has {name}={right}",
                "A new member does not start if the two differ.",
                remedy,
                edits=(edit,),
                at_value=True,
            )


def _has_namesakes(start: EtcdStart, urls: list[str]) -> bool:
    """One member may have several addresses, but then it advertises them or listens on them."""
    own = (*start.urls("initial-advertise-peer-urls"), *start.urls("listen-peer-urls"))
    hosts = set(map(host, urls))
    return len(hosts) > 1 and bool(own) and not hosts <= set(map(host, own))


def _not_listed(start: EtcdStart, listed: Setting, name: str) -> Iterator[LintFinding]:
    """Its URL often tells which name is meant."""
    advertised = set(start.urls("initial-advertise-peer-urls"))
    meant = next((member for member, url in start.peers if url in advertised), "")
    setting = start.find("name")
    if setting:
        place, option = setting.value_place, setting.written
        what = f"is {name}, which initial-cluster does not contain"
    else:
        place, option = listed.place, listed.written
        what = "does not contain this member, which is called default because --name is not set"
    edits: tuple[Edit, ...] = ()
    if meant and start.find("data-dir"):  # its default is made from the name
        edits = (setting.with_value(meant),) if setting else start.adding("name", meant)
    why = stops_with("name-not-listed", name)
    remedy = f"Set the name to {meant}." if meant else "Use the same name in both options."
    yield LintFinding("LINT-004", place, option, what, why, remedy, edits=edits)


def _plain(url: str) -> str:
    return url.rstrip("/").lower()


def missing_members(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Without `initial-cluster`, the member called default expects its peers on localhost only. For
    any other name, etcd makes a list with this member."""
    advertised, name = start.find("initial-advertise-peer-urls"), start.find("name")
    if name and name.value != "default":
        return
    ways = [each for each in WAYS if start.find(each)]
    if not advertised or advertised.value is None or ways or not start.is_complete:
        return
    value = ",".join(f"default={url}" for url in start.urls("initial-advertise-peer-urls"))
    yield advertised.finding(
        "LINT-004",
        "is set, but initial-cluster is not",
        "A new member does not start then.",
        f"Add initial-cluster with all members. If this is the only one: {value}",
    )  # no correction: with only itself in the list, a member that lost its data would start alone


def several_ways(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """A new member finds its peers in one way only."""
    given = [found for name in WAYS if (found := start.find(name)) and found.value != ""]
    if len(given) > 1:
        names = " and ".join(each.written for each in given)
        yield given[1].finding(
            "LINT-004",
            f"{names} are set together",
            stops_with("bootstrap-options"),
            f"Keep {given[0].written}.",
            edits=tuple(each.removal for each in given[1:]),
        )


def doubled_members(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Two members cannot have one URL."""
    listed, urls = start.find("initial-cluster"), [_plain(url) for _, url in start.peers]
    double = next((url for url, times in Counter(urls).items() if times > 1), "")
    if listed and double:
        yield listed.finding(
            "LINT-004",
            f"contains {double} twice",
            stops_with("duplicate-member"),
            "Give each member its own URL.",
            at_value=True,
        )


def timers(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """etcd wants at least five heartbeats in an election timeout."""
    election, heartbeat = start.value("election-timeout"), start.value("heartbeat-interval")
    setting = start.find("election-timeout") or start.find("heartbeat-interval")
    names = ("election-timeout", "heartbeat-interval")
    if any(start.find(name) and start.value(name) is None for name in names):
        return  # such as a variable that is set elsewhere
    values = (election or "1000", heartbeat or "100")
    if setting and all(re.fullmatch("[0-9]{1,18}", each) for each in values):
        least = 5 * int(values[1])
        if int(values[0]) < least:
            option, value = "election-timeout", str(2 * least)
            if 2 * least > LONGEST_ELECTION:
                option, value = "heartbeat-interval", str(max(1, int(values[0]) // 10))
            present = start.find(option)
            edit = (present.with_value(value),) if present else start.adding(option, value)
            yield setting.finding(
                "LINT-004",
                f"leaves {values[0]} ms for an election, with a heartbeat every {values[1]} ms",
                "etcd does not start if the election timeout is shorter than 5 heartbeats.",
                f"Set {option} to {value} on all members.",
                edits=edit,
            )


def surplus_members(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """One member too many at a discovery URL becomes a proxy for good in 3.4 and 3.5."""
    setting = start.find("discovery")
    bad = failing(releases, lambda release: release.line >= (3, 6))
    if start.is_managed and len(releases) > 1:
        return
    if setting and setting.value != "" and bad and not start.find("discovery-fallback"):
        yield setting.finding(
            "LINT-004",
            "is set without discovery-fallback",
            "If the cluster is complete already, etcd then starts as a proxy without data, and stays one.",
            "Add discovery-fallback=exit.",
            named(bad, releases),
            start.adding("discovery-fallback", "exit"),
            severity=Severity.WARNING,
        )


def plain_srv_records(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """etcd 3.4 finds SRV records for https only."""
    setting = start.find("discovery-srv")
    bad = failing(releases, lambda release: release.line > (3, 4))
    peers = start.urls("initial-advertise-peer-urls") or start.urls("listen-peer-urls")
    if (
        setting
        and setting.value
        and bad
        and peers
        and all(url.startswith("http:") for url in peers)
    ):
        yield setting.finding(
            "LINT-004",
            "does not work without TLS",
            "This release drops the records of _etcd-server._tcp, and stops with: error querying DNS SRV records.",
            "List the members with initial-cluster instead, use https, or use a newer release.",
            named(bad, releases),
        )


def data_directory(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Without a fixed path, etcd finds its data only if it is started in the same directory."""
    setting, value = start.find("data-dir"), start.value("data-dir")
    if setting and value and value.startswith(("/tmp/", "/var/tmp/", "/run/")) and start.is_service:
        yield setting.finding(
            "LINT-006",
            f"is {value}, which is emptied when the host starts",
            "The member would lose its data.",
            "Use a directory such as /var/lib/etcd.",
        )
    is_cluster = start.find("listen-peer-urls") or start.find("initial-cluster")
    if setting or not is_cluster or start.find("config-file"):
        return
    if start.is_complete or (not start.is_service and start.flags):
        name = start.value("name") or "default"
        yield LintFinding(
            "LINT-006",
            start.place,
            "--data-dir",
            f"is not set, so the data is in {name}.etcd below the directory in which etcd was started",
            "Started in another directory or with another name, etcd begins with an empty cluster.",
            instruct(
                "Add --data-dir with an absolute path, such as /var/lib/etcd. If the member has data already, stop it "
                f"and move {name}.etcd/member into that directory first.",
                Act.RESTART,
            ),
            severity=Severity.WARNING,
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
                at_value=True,
            ).writing(right)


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
    for name, listen_name in LISTENERS.items():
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
                at_value=True,
            ).writing(right)
