"""Where other clients fare differently from etcdpilot, which uses gRPC at the URL that it was
given: the HTTP gateway, the v2 API, and the client URLs in the member list."""

from collections import defaultdict
from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import CLUSTER, members_of, metrics_of, statuses_of
from etcdpilot.diagnosing.members.option_risks import options_of
from etcdpilot.diagnosing.wording.option_edits import restart_with
from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct, placed_in, with_placed
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.gateway import ENABLE_GATEWAY, HTTP_URLS, PREFIX, is_off_by_default
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.etcd.v2_api import ENABLE_V2, V2Store, serves_v2
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import DRIFT, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.client_path_results import (
    ClientApi,
    GatewayAnswer,
    GatewayState,
    Obstacle,
)
from etcdpilot.model.reports.evidence import ClusterEvidence, Consumer, MemberEvidence
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.state.client_addresses import place

WHO = "etcdpilot and etcdctl use gRPC, which works. Patroni and APISIX use the gateway."
STREAMS = "max-concurrent-streams"
OLD_STREAMS = 250  # with TLS, in releases without that option
OF_MEMBERS = (Obstacle.NOT_IN_SANS, Obstacle.NOT_WHITELISTED)  # every client meets these
CURES = {
    Obstacle.NOT_IN_SANS: "Issue its server certificate again, with {} among the SANs.",
    Obstacle.NOT_WHITELISTED: instruct(
        "Add {} to `host-whitelist`, and restart the members one at a time.", Act.RESTART
    ),
    Obstacle.PROXIED: "Add {} to `NO_PROXY` and `no_proxy`. etcdpilot itself uses no proxy.",
}


def gateways_in(evidence: ClusterEvidence, state: GatewayState) -> dict[str, GatewayAnswer]:
    return {
        member.name: member.gateway.value
        for member in members_of(evidence)
        if member.answers
        and isinstance(member.gateway, Known)
        and member.gateway.value.state is state
    }


def consumers_of(evidence: ClusterEvidence, api: ClientApi) -> list[Consumer]:
    """Those that use this API of this cluster."""
    members = members_of(evidence)
    urls = (url for each in members if each.entry for url in (each.url, *each.entry.client_urls))
    places, hosts = set(map(place, urls)), {each.name for each in members}
    return [
        consumer
        for consumer in evidence.consumers
        if consumer.api is api
        and any(
            each in places or (consumer.where in hosts and is_own_machine(each[0]))
            for each in map(place, consumer.endpoints)
        )
    ]


def gateway_users(evidence: ClusterEvidence) -> tuple[str, ...]:
    found = (each.program for each in consumers_of(evidence, ClientApi.GATEWAY))
    declared = evidence.desired.gateway_users if evidence.desired else ()
    return tuple(dict.fromkeys(found)) or declared or evidence.gateway_users


def who_fails(evidence: ClusterEvidence) -> str:
    users = gateway_users(evidence)
    return f"gRPC works, but the gateway is needed by {listed(users)}." if users else WHO


def has_finding(evidence: ClusterEvidence, rule: str, member: str) -> bool:
    """About its certificate, which names the cause."""
    return any(each.rule == rule and each.where == member for each in evidence.findings)


def setting(
    evidence: ClusterEvidence, members: tuple[str, ...], option: str, value: str
) -> Advice | Fix:
    if evidence.managed:
        return DRIFT.fix_in_steps(
            f"Set `{option}: {value}` under etcd.options in the cluster file, then run"
        )
    if edits := restart_with({option: value}, evidence, *members):
        return edits
    file = options_of(evidence).get(members[0], {}).get("config-file")
    where = quoted(file) if file else "the options of etcd"
    return instruct(
        f"Set `{option}: {value}` in {where}, and restart the members one at a time.", Act.RESTART
    )


def gateway_off(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Only a note if it seems to be off on purpose, and nobody is known to need it."""
    names = tuple(gateways := gateways_in(evidence, GatewayState.OFF))
    if not names:
        return
    options = options_of(evidence).get(names[0], {})
    by_default = is_off_by_default(options, Version.parse(statuses_of(evidence)[names[0]].version))
    severity = Severity.INFO
    if by_default or gateways_in(evidence, GatewayState.WORKS):
        severity = Severity.WARNING
    cause = "With a configuration file, etcd 3.4 leaves it off by default. " if by_default else ""
    yield Finding(
        "CONS-003",
        Severity.ERROR if gateway_users(evidence) else severity,
        listed(names),
        f"The HTTP gateway is off: {gateways[names[0]].prefix}/… answers 404.",
        cause + who_fails(evidence),
    ).with_fix(setting(evidence, names, ENABLE_GATEWAY, "true"))


def only_grpc(evidence: ClusterEvidence) -> Iterator[Finding]:
    """A note, because clients of the gateway may have been given the other port."""
    names = tuple(gateways_in(evidence, GatewayState.ONLY_GRPC))
    if names:
        yield Finding(
            "CONS-003",
            Severity.INFO,
            listed(names),
            f"The client URL serves only gRPC, as with `{HTTP_URLS}`.",
            f"{WHO} Patroni also takes this URL from the member list, unless it has `use_proxies: true`.",
            f"If such clients use this cluster, give them the URLs in `{HTTP_URLS}`, or remove this option.",
        )


def gateway_broken(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, gateway in gateways_in(evidence, GatewayState.BROKEN).items():
        if has_finding(evidence, "TLS-004", name):
            continue
        yield Finding(
            "CONS-004",
            Severity.ERROR if gateway_users(evidence) else Severity.WARNING,
            name,
            f"The HTTP gateway cannot connect to its own member: {quoted(gateway.said)}.",
            who_fails(evidence)
            + (
                " It connects with the server certificate as its client certificate."
                if gateway.at_tls
                else ""
            ),
            instruct(
                "Give the member a server certificate with the usage “client auth”, signed by a CA in its "
                "`trusted-ca-file`, and restart it.",
                Act.RESTART,
            )
            if gateway.at_tls
            else instruct(
                "If the environment of etcd has `HTTPS_PROXY`, add the hosts of its `listen-client-urls` to "
                "`NO_PROXY`, and restart the member. Otherwise check that its host can connect to these URLs.",
                Act.RESTART,
            ),
        )


def gateway_full(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a silent gateway only if watches explain it: otherwise the member may be just slow."""
    metrics, statuses = metrics_of(evidence), statuses_of(evidence)
    silent = (x for x in evidence.members if not isinstance(x.gateway, Known))
    names = {each.name for each in silent if isinstance(each.v2, Known)}  # so HTTP works
    for name in sorted(names & metrics.keys() & statuses.keys()):
        is_old = not available(STREAMS, Version.parse(statuses[name].version))
        limit = str(OLD_STREAMS) if is_old else options_of(evidence).get(name, {}).get(STREAMS, "")
        if limit.isdecimal() and 0 < int(limit) <= (metrics[name].watch_streams or 0):
            what = f"The HTTP gateway hangs: watches use all {limit} streams of its connection."
            todo = instruct("Upgrade etcd", Act.UPGRADE) if is_old else f"Remove `{STREAMS}`"
            todo += ", or let fewer clients watch through the gateway of this member."
            yield Finding.error("CONS-004", name, what, who_fails(evidence), todo)


def common_name_refused(evidence: ClusterEvidence) -> Iterator[Finding]:
    """With a cluster file, the certificate is etcdpilot's own, and consumers get suitable ones."""
    names = tuple(gateways_in(evidence, GatewayState.REFUSES_COMMON_NAME))
    if names and not evidence.managed:
        yield Finding(
            "CONS-005",
            Severity.WARNING if gateway_users(evidence) else Severity.INFO,
            CLUSTER,
            "The HTTP gateway refuses this client certificate, because it has a common name and authentication is on.",
            f"{WHO} With such a certificate they get “400 CommonName of client sending a request against gateway will "
            "be ignored”.",
            Remedy(
                "Give such clients a user with a password, and a certificate without a common name. With the files of "
                "the CA:",
                Command.shell(
                    "openssl req -new -newkey rsa:2048 -nodes -subj /O=etcd-gateway -keyout gateway.key -out gateway.csr"
                ),
                Command.shell(
                    "openssl x509 -req -in gateway.csr -CA CA-CERT {} CA-KEY {} -days 365 -out gateway.crt",
                    "-CAkey",
                    "-CAcreateserial",
                ),
            ),
        )


def v2_stores(evidence: ClusterEvidence) -> dict[str, V2Store]:
    """A member that does not answer over HTTP is judged by its options, if they show enough."""
    stores = {}
    options, statuses = options_of(evidence), statuses_of(evidence)
    for member in members_of(evidence):
        own, status = options.get(member.name, {}), statuses.get(member.name)
        show_enough = own and (ENABLE_V2 in own or "config-file" not in own)
        if isinstance(member.v2, Known):
            stores[member.name] = member.v2.value
        elif status and show_enough and serves_v2(own, Version.parse(status.version)):
            stores[member.name] = V2Store.NOT_LISTED
    return stores


def v2_api(evidence: ClusterEvidence) -> Iterator[Finding]:
    serving = {name: each for name, each in v2_stores(evidence).items() if each is not V2Store.OFF}
    if not serving:
        return
    is_empty = set(serving.values()) == {V2Store.EMPTY}
    keys = ", and has keys" if V2Store.HAS_KEYS in serving.values() else ""
    yield Finding.warning(
        "VER-004",
        listed(serving),
        f"The v2 API is on{', but lists no keys' if is_empty else keys}.",
        "Its keys are not in etcd's snapshots. etcd 3.6 does not have this API, and does not start with its data.",
        Remedy(
            "Before the upgrade to 3.6, copy the keys to v3, and change their clients to the v3 API:",
            Command("kv export --api v2 > v2-keys.jsonl"),
            Command("kv import v2-keys.jsonl --only-missing --leases"),
        ),
    )


def api_not_served(evidence: ClusterEvidence) -> Iterator[Finding]:
    if set(v2_stores(evidence).values()) == {V2Store.OFF}:
        for consumer in consumers_of(evidence, ClientApi.V2):
            yield Finding.error(
                "CONS-006",
                consumer.where,
                f"{consumer.program} uses the v2 API, but no member serves it.",
                "It is off by default since etcd 3.4, and gone since 3.6. Keys that were written through it are not "
                "visible through the v3 API.",
                f"In {consumer.file}, rename the section `etcd` to `etcd3`. Do that on all its hosts, then restart it "
                "on the primary first.",
            )
    prefixes = {each.prefix for each in gateways_in(evidence, GatewayState.WORKS).values()}
    for consumer in consumers_of(evidence, ClientApi.GATEWAY):
        if consumer.program == "APISIX" and prefixes - {PREFIX}:
            yield Finding.error(
                "CONS-006",
                consumer.where,
                f"APISIX uses {PREFIX}/…, but this release of etcd has its gateway at {min(prefixes - {PREFIX})}/….",
                "APISIX needs etcd 3.4 or newer.",
                instruct("Upgrade etcd, one minor release at a time.", Act.UPGRADE),
            )


def advertised_urls(evidence: ClusterEvidence) -> Iterator[Finding]:
    """A URL that cannot work anywhere is a warning. Others may only be out of reach from here."""
    from_here: dict[str, list[str]] = defaultdict(list)
    for member in members_of(evidence):
        listening = urls_in(options_of(evidence).get(member.name, {}).get("listen-client-urls", ""))
        for url, obstacle in member.addresses.blocked:
            if obstacle is Obstacle.NOT_IN_SANS and has_finding(evidence, "TLS-003", member.name):
                continue
            if not is_wrong(url, obstacle, member.url, listening):
                from_here[member.name].append(f"{quoted(url)} ({obstacle.value})")
                continue
            yield Finding.warning(
                "CLU-029",
                member.name,
                f"The member advertises {quoted(url)} to clients, but {obstacle.value}. It answers at {member.url}.",
                "Clients that take their endpoints from the member list cannot use it, such as Patroni and "
                "`etcdctl --cluster`.",
                DRIFT.fix_in_steps("Give it the URLs of the cluster file")
                if evidence.managed and obstacle is not Obstacle.NOT_WHITELISTED
                else correction(MemberUrl.parse(url), obstacle, member, listening, evidence),
            )
    if from_here:
        urls = "; ".join(url for each in from_here.values() for url in each)
        yield Finding(
            "CLU-029",
            Severity.INFO,
            listed(from_here),
            f"From this machine, advertised client URLs do not work: {urls}.",
            "etcdpilot used other URLs. Clients that take their endpoints from the member list would fail here, but "
            "may work elsewhere.",
            "Clients on this machine must keep to their own endpoints: for Patroni, set `use_proxies: true`.",
        )


def failing_names(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Only note what may work from the client's own machine, or may be meant so."""
    for obstacle in Obstacle:
        urls = [url for url, met in evidence.client_names if met is obstacle]
        users = [x for x in evidence.consumers if set(urls).intersection(urls_in(*x.endpoints))]
        if not urls or not (users or obstacle in CURES):
            continue
        cure = CURES.get(obstacle, "If this cluster is meant, correct the endpoint or DNS for {}.")
        yield Finding(
            "CONS-014",
            Severity.WARNING if obstacle in OF_MEMBERS else Severity.INFO,
            CLUSTER,
            f"Clients may fail at {', '.join(quoted(str(x)) for x in urls)}: {obstacle.value}.",
            " ".join(f"{x.program} on {x.where} has it in {x.file}." for x in users),
            for_hosts(cure, ",".join(dict.fromkeys(quoted(url.host) for url in urls))),
        )


def is_wrong(url: str, obstacle: Obstacle, used: str, listening: tuple[MemberUrl, ...]) -> bool:
    """A port is wrong only if its host is the member's own, and nothing forwards to the member."""
    if obstacle in (Obstacle.OTHER_SCHEME, *OF_MEMBERS):
        return True
    advertised, is_direct = MemberUrl.parse(url), bool(set(urls_in(used)) & set(listening))
    at_its_host = [each for each in listening if each.host == advertised.host]
    has_other_port = bool(at_its_host) and advertised not in at_its_host
    return obstacle is Obstacle.REFUSED and is_direct and has_other_port


def correction(
    url: MemberUrl,
    obstacle: Obstacle,
    member: MemberEvidence,
    listening: tuple[MemberUrl, ...],
    evidence: ClusterEvidence,
) -> Advice | Fix:
    """The host stays: the one that etcdpilot has used may work only from here. So do the member's
    other URLs."""
    if obstacle in OF_MEMBERS:
        return for_hosts(CURES[obstacle], quoted(url.host))
    at_its_host = (str(each) for each in listening if each.host == url.host)
    right = member.url if obstacle is Obstacle.OTHER_SCHEME else next(at_its_host)
    advertised = member.entry.client_urls if member.entry else (str(url),)
    urls = ",".join(dict.fromkeys(right if url in urls_in(x) else x for x in advertised))
    edits = restart_with({"advertise-client-urls": urls}, evidence, member.name)
    return edits or instruct(
        f"Set `advertise-client-urls: {urls}` in the options of the member, and restart it.",
        Act.RESTART,
    )


def for_hosts(cure: str, hosts: str) -> str:
    return with_placed(cure.format(hosts), placed_in(cure))


RULES = (
    api_not_served,
    gateway_off,
    gateway_broken,
    gateway_full,
    advertised_urls,
    failing_names,
    common_name_refused,
    only_grpc,
    v2_api,
)
