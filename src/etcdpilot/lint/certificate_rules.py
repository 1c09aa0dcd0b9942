"""Rules about cfssl's JSON files: will the certificates suit the members that use them?"""

import json
import re
from collections.abc import Iterator
from posixpath import basename

from msgspec import Struct
from yaml import Node

from etcdpilot.files.user_files import json_mistake
from etcdpilot.lint.cluster_rules import host
from etcdpilot.lint.etcd_starts import Texts
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.start_settings import EtcdStart, known
from etcdpilot.lint.texts import Edit, LintFinding, Place
from etcdpilot.lint.yaml_files import child, elements, items, place_of, scalar
from etcdpilot.model.advice import mention
from etcdpilot.model.findings import Severity

CA_HOURS = 43800.0  # what cfssl gives an authority if the request does not say
UNITS = {"h": 1.0, "m": 1 / 60, "s": 1 / 3600}


class Request(Struct, frozen=True):
    """A request for a certificate, or for an authority."""

    fragment: Fragment
    node: Node
    is_authority: bool

    @property
    def hosts(self) -> list[str]:
        return [scalar(each) for each in elements(child(self.node, "hosts"))]

    @property
    def subject(self) -> tuple[str, str]:
        names = [
            sorted((key, scalar(value)) for key, _, value in items(each))
            for each in elements(child(self.node, "names"))
        ]
        return scalar(child(self.node, "CN")), json.dumps(names)


def certificate_findings(texts: Texts) -> Iterator[LintFinding]:
    """Requests and configurations are checked with each other, and with the members."""
    requests: list[Request] = []
    policies: list[tuple[Fragment, Node]] = []
    calls = ([basename(word.text) for word in each.words] for each in texts.commands)
    initial = {word for words in calls if "-initca" in words for word in words if word}
    for fragment in texts.fragments:
        if fragment.kind is not FragmentKind.CFSSL:
            continue
        nodes = texts.trees(fragment)
        if nodes is None:
            continue
        yield from json_syntax(fragment)
        for node in nodes:
            yield from subjects(fragment, node)
            if child(node, "signing"):
                policies.append((fragment, node))
            else:
                requests.append(Request(fragment, node, is_authority(fragment, node, initial)))
    for fragment, node in policies:
        yield from usages(fragment, node)
    authorities = [each for each in requests if each.is_authority]
    leaves = [each for each in requests if not each.is_authority]
    for authority in authorities:
        yield from authority_lifetime(authority, policies)
        yield from same_subject(authority, leaves)
    yield from missing_hosts([each for each in leaves if each.hosts], texts.starts)


def json_syntax(fragment: Fragment) -> Iterator[LintFinding]:
    """YAML, as which the file was read, allows more."""
    if fragment.is_whole_file and not fragment.document.is_template:
        try:
            json.loads(fragment.text)
        except json.JSONDecodeError as error:
            what = f"is wrong: {json_mistake(fragment.text, error.pos) or error.msg}"
            place = fragment.place(error.pos, error.pos)
            yield LintFinding("LINT-002", place, "syntax", what)
        except ValueError:
            return  # a number with thousands of digits


def subjects(fragment: Fragment, node: Node) -> Iterator[LintFinding]:
    from etcdpilot.pki.certificate_parser import (
        subject_problem,  # imports cryptography, which is slow
    )

    for part, _, value in (
        x for each in (node, *elements(child(node, "names"))) for x in items(each)
    ):
        if known(scalar(value)) and (what := subject_problem(part, scalar(value))):
            why = f"{mention('pki gencert')} and OpenSSL refuse it, although cfssl does not."
            yield LintFinding(
                "LINT-002", place_of(fragment, value), part, what, why, severity=Severity.WARNING
            )


def is_authority(fragment: Fragment, node: Node, initial: set[str]) -> bool:
    """It says so, is called so, or is used so: `cfssl gencert -initca FILE`."""
    name = basename(fragment.path)
    return child(node, "ca") is not None or name.startswith(("ca-csr", "ca.")) or name in initial


def usages(fragment: Fragment, node: Node) -> Iterator[LintFinding]:
    """Members open connections with the certificates that they accept connections with."""
    for name, _, profile in items(child(node, "signing", "profiles")):
        listed = child(profile, "usages")
        words = [scalar(each) for each in elements(listed)]
        if listed is None or not re.search("server|peer|member|etcd", name):
            continue
        is_peer = "peer" in name
        for usage in ("server auth", "client auth"):
            if usage not in words and elements(listed):
                last = place_of(fragment, elements(listed)[-1])
                why = "Members use their peer certificate in both directions."
                if not is_peer:
                    why = "The HTTP API below /v3/ fails without it, because a member calls itself with this certificate."
                yield LintFinding(
                    "TLS-005" if is_peer else "TLS-004",
                    place_of(fragment, listed),
                    f"profile {name}",
                    f"lacks the usage {usage!r}",
                    why,
                    f'Add "{usage}".',
                    edits=(Edit(last.behind, f', "{usage}"'),),
                )


def hours(text: str) -> float | None:
    """How long a duration of cfssl is; None if it has another form."""
    parts = re.findall(r"(\d+(?:\.\d+)?)([hms])", text)
    if not parts or "".join(number + unit for number, unit in parts) != text:
        return None
    return sum(float(number) * UNITS[unit] for number, unit in parts)


def authority_lifetime(
    authority: Request, policies: list[tuple[Fragment, Node]]
) -> Iterator[LintFinding]:
    """cfssl signs certificates that live longer than their authority."""
    given = child(authority.node, "ca", "expiry")
    own = hours(scalar(given)) if given else CA_HOURS
    longest, text = 0.0, ""
    for _, policy in policies:
        signing = child(policy, "signing")
        profiles = [value for _, _, value in items(child(signing, "profiles"))]
        for profile in (child(signing, "default"), *profiles):
            expiry = scalar(child(profile, "expiry"))
            if (hours(expiry) or 0) > longest:
                longest, text = hours(expiry) or 0, expiry
    if own is None or longest <= own:
        return
    place = place_of(authority.fragment, given or authority.node)
    edit = Edit(place, f'"{text}"')
    if given is None:
        at = place.start + 1
        edit = Edit(Place(place.document, at, at), f'\n    "ca": {{"expiry": "{text}"}},')
    years = own / 8760
    yield LintFinding(
        "TLS-015",
        place if given else Place(place.document, place.start, place.start + 1),
        "ca.expiry",
        f"gives the CA {years:g} years, but it signs certificates for {longest / 8760:g} years"
        if given
        else f"is not set: cfssl then makes a CA for 5 years, which signs certificates for {longest / 8760:g} years",
        "When the CA expires, all its certificates become invalid.",
        f'Write "ca": {{"expiry": "{text}"}}, or sign certificates for a shorter time.',
        edits=(edit,),
        severity=Severity.WARNING,
    )


def same_subject(authority: Request, leaves: list[Request]) -> Iterator[LintFinding]:
    for leaf in leaves:
        if leaf.subject == authority.subject and leaf.subject[0]:
            node = child(leaf.node, "CN")
            assert node is not None
            place = place_of(leaf.fragment, node)
            name = f"{leaf.subject[0]}-member"
            yield LintFinding(
                "TLS-014",
                place,
                "CN",
                f"is {leaf.subject[0]}, and the CA has the same subject as this certificate",
                "etcd accepts such a certificate. OpenSSL, curl and Python treat it as self-signed.",
                f"Write another name, such as {name}.",
                edits=(Edit(place, f'"{name}"'),),
            )


def missing_hosts(requests: list[Request], starts: list[EtcdStart]) -> Iterator[LintFinding]:
    """A request that names several members is meant for all of them."""
    clusters = [
        {host(url) for _, url in start.peers if url.startswith("https:")} for start in starts
    ]
    own = [
        {host(url) for url in start.urls("listen-client-urls") if url.startswith("https:")}
        for start in starts
    ]
    for request in requests:
        hosts = set(request.hosts)
        node = child(request.node, "hosts")
        for cluster, listened in zip(clusters, own, strict=True):
            if len(cluster & hosts) < 2 or node is None:
                continue
            local = listened & {"127.0.0.1", "::1", "localhost"}
            missing = sorted((cluster | local) - hosts)
            if missing:
                last = place_of(request.fragment, elements(node)[-1])
                yield LintFinding(
                    "TLS-003",
                    place_of(request.fragment, node),
                    "hosts",
                    f"lacks {', '.join(missing)}",
                    "Members and clients refuse a certificate without the address that they connect to.",
                    "Add it.",
                    edits=(Edit(last.behind, "".join(f', "{each}"' for each in missing)),),
                )
                break
