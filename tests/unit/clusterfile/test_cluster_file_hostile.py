"""Hostile cluster files: every value is refused with a reason or is harmless."""

from __future__ import annotations

import copy
import json
import random
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, get_args

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from pydantic import BaseModel

from etcdpilot.clusterfile import checked_file_cache
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.loaded import Loaded
from etcdpilot.clusterfile.schema import ClusterFile
from etcdpilot.model.errors import SpecError
from etcdpilot.model.json_values import to_json
from lab.support.extent import examples, some

Path = tuple[str | int, ...]

# A file that uses every key, except those in OTHER_WAYS. `test_the_sample_file_uses_every_key`
# checks that none is missing.
SAMPLE: dict[str, Any] = {
    "name": "prod",
    "token": "etcd-cluster-1",
    "etcd": {
        "version": "3.6.18",
        "source": {
            "archive": "https://mirror.example/etcd-{version}.tar.gz",
            "sha256": {"3.6.18/amd64": "a" * 64},
        },
        "options": {"quota-backend-bytes": "8GiB", "metrics": "basic"},
        "timers": "default",
        "watch-after-change": "30s",
    },
    "bootstrap": {"dns": {"domain": "example.com", "name": "prod"}},
    "hosts": {
        "kind": "ssh",
        "ssh": {
            "user": "admin",
            "port": "22",
            "identity": "~/.ssh/id_ed25519",
            "sudo-password-file": "~/.ssh/sudo-password",
            "host-keys": "strict",
            "jump": "me@bastion.example.com:22",
        },
        "paths": {
            "config": "/etc/etcd",
            "data": "/var/lib/etcd",
            "wal": "/fast/wal",
            "bin": "/usr/local/bin",
        },
        "service": {
            "unit": "etcd",
            "style": "env-file",
            "user": "etcd",
            "sandbox": "true",
            "working-directory": "/var/lib/etcd",
            "env-file": "/etc/etcd/etcd.env",
            "settings": {"LimitNOFILE": "40000", "MemoryMax": "80%"},
        },
    },
    "tls": {
        "mode": "mutual",
        "profile": "per-member",
        "authorities": "separate",
        "clients-may-be-peers": "false",
        "client-certificates": "true",
        "authority-name": "prod ca",
        "key": "ecdsa-p256",
        "authority-key": "rsa-2048",
        "lifetime": {"ca": "10y", "leaf": "1y"},
        "subject": {
            "CN": "etcd",
            "O": "k8s",
            "OU": "System",
            "C": "CN",
            "ST": "JiangSu",
            "L": "NanTong",
        },
        "extra-names": ["*.etcd.example.com", "192.0.2.99"],
        "loopback": "https",
        "directory": "/etc/etcd/tls",
        "files": {
            "server-cert": "server.pem",
            "server-key": "server-key.pem",
            "peer-cert": "peer.pem",
            "peer-key": "peer-key.pem",
            "client-ca": "client-ca.pem",
            "peer-ca": "peer-ca.pem",
        },
        "client-file": "client",
        "client-name": "reader",
    },
    "members": [
        {
            "name": "etcd-0",
            "host": "db-0.example.com",
            "address": "192.0.2.10",
            "client-port": "2379",
            "peer-port": "2380",
            "listen-client-urls": ["https://192.0.2.10:2379"],
            "advertise-client-urls": ["https://db-0.example.com:2379"],
            "listen-peer-urls": ["https://192.0.2.10:2380"],
            "advertise-peer-urls": ["https://db-0.example.com:2380"],
            "options": {"max-snapshots": "3"},
            "extra-names": ["etcd-0"],
            "retire": "8e9e05c52164694d",
            "zone": "rack-a",
            "ssh": {"user": "root"},
            "paths": {"data": "/srv/etcd"},
            "service": {"user": "etcd2"},
        },
        {"name": "etcd-1", "host": "db-1.example.com", "interface": "eth0"},
    ],
    "backup": {
        "store": "s3://bucket/etcd",
        "schedule": "6h",
        "endpoint": "https://objects.example.com:9000",
        "region": "eu-1",
        "credentials-file": "s3.ini",
        "ca-file": "s3-ca.pem",
        "account": "backups",
        "copy": {
            "store": "az://container/etcd",
            "endpoint": "https://blobs.example.com",
            "region": "eu-2",
            "account": "copies",
            "credentials-file": "azure.txt",
            "ca-file": "azure-ca.pem",
        },
        "encrypt-to": ["age1yhqwnp63tfc3nj6ruvnhe784jjm7yfp4k34dzcf6w5ncf9c7paqqaath5t"],
        "local-key": "false",
        "signed-by": [
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICQ6MJWOBNnI21BMMCj5+m/X4deGA1ku92e+IB2BPAr4"
        ],
        "recovery-key": "A" * 43 + "=",
        "keep": {"last": "3", "hourly": "24", "daily": "7", "weekly": "4", "monthly": "12"},
        "on-members": {"directory": "/srv/snapshots", "schedule": "12h", "keep": "5"},
    },
    "state": {
        "store": "az://team/etcd",
        "endpoint": "https://blobs.example.com",
        "region": "eu-west-1",
        "account": "team",
        "credentials-file": "team.txt",
        "ca-file": "team-ca.pem",
        "encrypt-to": ["age1yhqwnp63tfc3nj6ruvnhe784jjm7yfp4k34dzcf6w5ncf9c7paqqaath5t"],
        "signed-by": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICQ6MJWOBNnI21BMMCj5+m/X4deGA1ku92e+IB2BPAr4",
    },
    "upkeep": {
        "automatic": ["certificates", "nospace"],
        "windows": ["Mon-Fri 01:00-05:00"],
        "changes-per-day": "3",
        "spare": ["192.0.2.60"],
        "repair-after": "1h",
        "notify": {"command": "/usr/local/bin/page -v", "apprise": "apprise.txt"},
        "heartbeat-file": "heartbeat.txt",
    },
    "consumers": [
        {
            "program": "other",
            "name": "billing",
            "hosts": ["192.0.2.50"],
            "ssh": {
                "user": "admin",
                "port": "22",
                "identity": "~/.ssh/id_ed25519",
                "sudo-password-file": "~/.ssh/sudo-password",
                "host-keys": "strict",
                "jump": "me@bastion.example.com:22",
            },
            "unit": "billing",
            "file": "/etc/billing.env",
            "template": "billing.tmpl",
            "certificates": "/etc/billing/etcd",
            "user": "billing",
            "reload": "systemctl reload billing",
            "check": "/usr/local/bin/check-billing --once",
            "etcd-user": "billing",
        },
        {"program": "patroni", "pause": "false"},
        {
            "program": "patroni",
            "name": "db",
            "hosts": ["192.0.2.51"],
            "restart": "systemctl restart patroni",
        },
    ],
    "auth": {
        "enabled": "true",
        "roles": [
            {
                "name": "accounts",
                "permissions": [
                    {"access": "readwrite", "prefix": "/accounts/"},
                    {"access": "read", "key": "/rates/a", "range-end": "/rates/c"},
                ],
            }
        ],
        "users": [
            {
                "name": "billing",
                "roles": ["accounts"],
                "login": "password",
                "password-file": "billing.txt",
            }
        ],
    },
}
# Keys that cannot be combined with others of SAMPLE. Each one is tested in a file of its own.
OTHER_WAYS: list[tuple[Path, Any]] = [
    (("etcd", "source"), {"directory": "/opt/etcd"}),
    (("etcd", "source"), {"package": {"names": ["etcd-server"], "suite": "trixie"}}),
    (("etcd", "source"), {"wheel": "true"}),
    (("etcd", "source"), {"found": "true"}),
    (("bootstrap",), {"static": "true"}),
    (("bootstrap",), {"discovery": {"url": "https://discovery.example/v2/keys/abc"}}),
    (("bootstrap",), {"discovery": {"endpoints": ["https://192.0.2.98:2379"], "token": "abc"}}),
    (
        ("bootstrap",),
        {
            "discovery": {
                "endpoints": ["https://h:1"],
                "cacert": "ca.pem",
                "cert": "c.pem",
                "key": "k.pem",
            }
        },
    ),
    (("tls",), {"certificates": "requested"}),
    (("adopted",), {"cluster-id": "8e9e05c52164694d", "ca-key": "/etc/etcd/pki/ca-key.pem"}),
    (("adopted",), {"cluster-id": "8e9e05c52164694d", "ca-key-file": "pki/ca-key.pem"}),
    (
        ("adopted",),
        {
            "cluster-id": "8e9e05c52164694d",
            "ca-key-lost": "true",
            "user": "root",
            "member-ids": {"etcd-0": "8e9e05c52164694e"},
            "separate": ["8e9e05c52164694f"],
        },
    ),
    (
        ("members", 0, "tls-files"),
        {
            "server-cert": "db-0.pem",
            "server-key": "db-0-key.pem",
            "peer-cert": "db-0-peer.pem",
            "peer-key": "db-0-peer-key.pem",
            "client-ca": "/etc/ssl/etcd-ca.pem",
            "peer-ca": "/etc/ssl/etcd-peer-ca.pem",
        },
    ),
    (
        ("tls",),
        {"signer": {"cert": "ca/chain.pem", "key": "ca/key.pem"}, "authority-passphrase": "true"},
    ),
    (
        ("tls",),
        {
            "signer": {
                "cert": "ca/clients.pem",
                "command": ["vault", "write", "-field=certificate", "csr=-", "ttl={seconds}"],
                "timeout": "10s",
                "peers": {"cert": "ca/peers.pem", "command": ["./sign"], "timeout": "1m"},
            }
        },
    ),
    (("tls",), {"signer": {"cert": "a.pem", "key": "a.key", "peers": {"cert": "b", "key": "c"}}}),
    (
        ("tls",),
        {
            "given": {
                "server-cert": "pki/server.crt",
                "server-key": "pki/server.key",
                "peer-cert": "pki/peer.crt",
                "peer-key": "pki/peer.key",
                "client-ca": "pki/ca.crt",
                "peer-ca": "pki/peer-ca.crt",
                "operator-cert": "pki/root.crt",
                "operator-key": "pki/root.key",
            }
        },
    ),
]

IN_PODS: dict[str, Any] = {
    "name": "prod",
    "etcd": {"version": "3.6.18"},
    "members": "3",
    "backup": {
        "store": "s3://bucket/etcd",
        "secret": "s3-login",
        "stream": {"keep": "2d"},
        "copy": {"store": "s3://other/etcd", "secret": "other-login"},
    },
    "hosts": {
        "kind": "kubernetes",
        "kubernetes": {
            "namespace": "etcd",
            "context": "admin@prod",
            "kubeconfig": "kube/config",
            "image": "mirror.example:5000/etcd",
            "tools-image": "mirror.example/etcdpilot:1",
            "pull-policy": "Never",
            "pull-secrets": ["mirror"],
            "resources": {
                "requests": {"cpu": "500m", "memory": "1Gi", "ephemeral-storage": "1G"},
                "limits": {"cpu": "2", "memory": "2Gi", "ephemeral-storage": "2G"},
            },
            "storage": {"class": "fast", "size": "10Gi"},
            "node-selector": {"example.com/disk": "ssd"},
            "tolerations": [
                {
                    "key": "dedicated",
                    "operator": "Equal",
                    "value": "etcd",
                    "effect": "NoExecute",
                    "tolerationSeconds": "60",
                }
            ],
            "one-per-node": "false",
            "priority-class": "high",
            "labels": {"team": "storage"},
            "run-as": "1000",
            "cluster-domain": "cluster.example",
            "resource": "0c1f.3",
        },
    },
    "consumers": [
        {
            "program": "apisix",
            "secret": "etcd",
            "namespace": "gateway",
            "workloads": ["deployment/apisix"],
        }
    ],
}

SECRETS = {
    "clients": ["orders-tls"],
    "server": "prod-server",
    "peer": "prod-peer",
    "operator": "prod-root",
}

# No field needs any of these values. They could break out of quotes, of a line or of a directory,
# or hide something from the reader.
HOSTILE = [
    "x$(touch /tmp/canary)",
    "`id`",
    "${HOME}",
    "$HOME",
    "a;reboot",
    "a|b",
    "a&b",
    "a>b",
    "a<b",
    "it's",
    'say "x"',
    "back\\slash",
    "two\nlines",
    "carriage\rreturn",
    "nul\x00byte",
    "\x1b[31mred",
    "../../etc/shadow",
    "/etc/../root",
    "%n",
    "100%h",
    "\u202etxt.exe",
    "zero\u200bwidth",
    "line\u2028separator",
    "\ufeffbom",
    "x" * 5000,
    "a\tb",
    "#{x}",
    "{{x}}",
    "\U0001f600",
]
# Characters that no text of a loaded file may contain.
FORBIDDEN = set("\"'`$\\;|&<>\n\r\0\t\x1b\u202e\u200b\u2028")


def leaves(value: Any, path: Path = ()) -> Iterator[Path]:
    """The paths of all texts, numbers and other simple values."""
    match value:
        case dict():
            for key, inner in value.items():
                yield from leaves(inner, (*path, key))
        case list():
            for place, inner in enumerate(value):
                yield from leaves(inner, (*path, place))
        case _:
            yield path


def with_value(path: Path, value: Any, sample: Any = SAMPLE) -> dict[str, Any]:
    changed: Any = copy.deepcopy(sample)
    holder = changed
    for part in path[:-1]:
        holder = holder[part]
    holder[path[-1]] = value
    return dict(changed)


def samples() -> Iterator[dict[str, Any]]:
    yield SAMPLE
    for path, value in OTHER_WAYS:
        yield with_value(path, value)
    yield IN_PODS
    yield {**IN_PODS, "tls": {"secrets": SECRETS}, "consumers": []}


def every_leaf() -> Iterator[tuple[dict[str, Any], Path]]:
    seen: set[Path] = set()
    for sample in samples():
        for path in leaves(sample):
            if path not in seen:
                seen.add(path)
                yield sample, path


def text_of(document: Any) -> str:
    """The document as JSON, which is also YAML. JSON can escape every character, so a person who
    reads the file may not notice a hostile one."""
    return json.dumps(document)


# Allowed in O, OU, ST and L, which are written only into certificates.
OF_COMPANIES = str.maketrans("", "", "&'()")


def without_derived_end(access: str, start: str, end: str) -> list[str]:
    """The end of a prefix has the next character, which may be any."""
    of_prefix = start[:-1] + chr(ord(start[-1]) + 1) if start else ""
    return [part for part in (access, start, "" if end == of_prefix else end) if part != "\0"]


def texts(value: Any) -> Iterator[str]:
    match value:
        case dict():
            for key, inner in value.items():
                yield key
                if key == "grants":  # etcd writes "\0" for a range without an end
                    inner = [without_derived_end(*grant.values()) for grant in inner]
                if key == "parts":
                    inner = [[part, text.translate(OF_COMPANIES)] for part, text in inner]
                yield from texts(inner)
        case list():
            for inner in value:
                yield from texts(inner)
        case str():
            yield value


def assert_harmless(loaded: Loaded) -> None:
    for text in texts(to_json(loaded.spec)):
        assert not set(text) & FORBIDDEN, text
        assert ".." not in text.split("/"), text
        assert "%" not in text or text.rstrip("%").isdigit(), text


def keys_of(model: type[BaseModel], path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    for name, field in model.model_fields.items():
        inner = section(field.annotation)
        here = (*path, field.alias or name)
        yield here
        if inner:
            yield from keys_of(inner, here)


def section(annotation: Any) -> type[BaseModel] | None:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    return next((found for inner in get_args(annotation) if (found := section(inner))), None)


def test_the_sample_file_uses_every_key() -> None:
    used = {
        tuple(part for part in path[:end] if isinstance(part, str))
        for _, path in every_leaf()
        for end in range(len(path) + 1)
    }
    per_member = {("members", part) for part in ("ssh", "paths", "service")}
    elsewhere = {("access",)}  # only for external clusters, whose files have no members
    used.add(("hosts", "kubernetes", "annotations"))  # any text, which only reaches JSON
    missing = [
        key
        for key in keys_of(ClusterFile)
        if key not in used and key[:2] not in per_member and key[:1] not in elsewhere
    ]
    assert missing == []


def test_the_sample_file_is_valid() -> None:
    for sample in samples():
        if "found" not in sample["etcd"].get("source", {}):
            assert_harmless(load(text_of(sample)))


def test_every_key_comes_back_from_the_cache(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    for sample in samples():
        text = text_of(sample)
        loaded = load(text)
        checked_file_cache.keep(text, tmp_path, loaded)
        assert checked_file_cache.recall(text, tmp_path) == loaded


def names_local_file(path: Path) -> bool:
    """Whether the value is the path of a file on this machine. Such a path may contain `..`."""
    match path:
        case (
            ("tls", "given", _)
            | ("tls", "signer", *_, "cert" | "key")
            | (*_, "ssh", "identity" | "sudo-password-file")
            | ("backup" | "state", *_, "credentials-file" | "ca-file")
            | ("adopted", "ca-key-file")
            | ("hosts", "kubernetes", "kubeconfig")
            | ("consumers", _, "template")
            | ("upkeep", "notify", "apprise")
            | ("upkeep", "heartbeat-file")
            | ("auth", "users", _, "password-file")
        ):
            return True
        case ("bootstrap", "discovery", "cacert" | "cert" | "key"):
            return True
        case _:
            return False


@pytest.mark.parametrize(
    ("place", "sample", "path"),
    [(place, *leaf) for place, leaf in enumerate(every_leaf())],
    ids=[".".join(map(str, path)) for _, path in every_leaf()],
)
def test_a_hostile_value_is_refused_in_every_field_by_name(
    place: int, sample: Any, path: Path
) -> None:
    for hostile in some(HOSTILE, place):
        is_of_company = path[-2:-1] == ("subject",) and path[-1] in ("O", "OU", "ST", "L")
        if is_of_company and hostile.translate(OF_COMPANIES) != hostile:
            with suppress(SpecError):
                assert_harmless(load(text_of(with_value(path, hostile, sample))))
            continue
        if ".." in hostile and names_local_file(path):
            assert_harmless(load(text_of(with_value(path, hostile, sample))))
            continue
        with pytest.raises(SpecError) as caught:
            load(text_of(with_value(path, hostile, sample)))
        told = [problem.path for problem in caught.value.problems]
        field = "".join(
            f"[{part}]" if isinstance(part, int) else f".{part}" for part in path
        ).lstrip(".")
        assert any(one.startswith(field) or field.startswith(one) for one in told), (hostile, told)
        assert all(
            character.isprintable() or character == "\n" for character in str(caught.value)
        ), hostile


@pytest.mark.parametrize("hostile", HOSTILE)
def test_a_hostile_key_is_refused_in_every_section(hostile: str) -> None:
    sections = {
        path[:end]
        for _, path in every_leaf()
        for end in range(len(path))
        if isinstance(path[end], str)
    }
    for path in some(sorted(sections, key=str), HOSTILE.index(hostile)):
        for sample in samples():
            holder: Any = sample
            try:
                for part in path:
                    holder = holder[part]
            except KeyError, TypeError, IndexError:
                continue
            with pytest.raises(SpecError) as caught:
                load(text_of(with_value((*path, hostile), "1", sample)))
            assert all(
                character.isprintable() or character == "\n" for character in str(caught.value)
            )
            break


SCRAPS = ["", "\n", "{", "]", '"', ":", "\t", "- ", "\\", "&a", "*a", "\x00"]
WRONG_KINDS: list[object] = [
    None,
    [],
    {},
    [None],
    {"a": None},
    [[]],
    "",
    0,
    True,
    1e300,
    [1, {}],
    {"": ""},
]
NASTY = st.text(
    st.sampled_from(
        [*"\"'`$\\;|&<>(){}[]%~*?#!=@:/.,-_ \n\r\t\0aZ09", "\u202e", "\u200b", "é", "а"]
    ),
    max_size=12,
)


@settings(max_examples=examples(250), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(place=st.integers(min_value=0), value=NASTY, keep=st.booleans())
def test_any_value_in_any_field_is_refused_or_harmless(place: int, value: str, keep: bool) -> None:
    every = list(every_leaf())
    sample, path = every[place % len(every)]
    holder: Any = sample
    for part in path:
        holder = holder[part]
    text = text_of(with_value(path, holder + value if keep else value, sample))
    try:
        loaded = load(text, "cluster.yaml", "/srv")
    except SpecError:
        return
    assert_harmless(loaded)


@settings(max_examples=examples(200), deadline=None)
@given(
    place=st.integers(min_value=0),
    value=st.sampled_from(WRONG_KINDS),
)
def test_a_value_of_the_wrong_type_is_reported_and_never_crashes(place: int, value: Any) -> None:
    every = [
        (sample, path[:end]) for sample, path in every_leaf() for end in range(1, len(path) + 1)
    ]
    sample, path = every[place % len(every)]
    try:
        assert_harmless(load(text_of(with_value(path, value, sample))))
    except SpecError as error:
        assert error.problems or error.remedy


@settings(max_examples=examples(200), deadline=None)
@given(st.text(st.characters(exclude_categories=()), max_size=200))
@example("\ud800")
@example("\x85")
@example("a: b\n\ufeff")
@example("%YAML 1.3\n---\n")
@example("&a &b c")
@example("{? : }")
@example("!")
def test_random_text_is_refused_as_a_cluster_file(text: str) -> None:
    with pytest.raises(SpecError):
        load(text)


def test_a_damaged_file_is_refused_or_harmless() -> None:
    chance = random.Random(0)
    good = text_of(SAMPLE)
    for _ in range(800):
        cut, put = (
            chance.randrange(len(good)),
            chance.choice(["", "\n", "{", "]", '"', ":", "\t", "- ", "\\", "&a", "*a", "\x00"]),
        )
        text = good[:cut] + put + good[cut + chance.randrange(8) :]
        try:
            assert_harmless(load(text))
        except SpecError:
            continue
