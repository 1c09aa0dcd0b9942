"""Objects that the Kubernetes API server has stored, shown as JSON. The results are compared with
Kubernetes' own code and with protobuf."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes import decode as words
from etcdpilot.libs.kubernetes import read_stored, without_secrets
from etcdpilot.libs.kubernetes.cbor import SELF_DESCRIBED
from etcdpilot.libs.kubernetes.damage import MOST, DamageSearch
from etcdpilot.libs.kubernetes.decode import decode
from etcdpilot.libs.kubernetes.field_schema import type_of
from etcdpilot.libs.kubernetes.wire import Malformed, by_number, fields
from lab.support.extent import examples
from lab.support.paths import TESTS
from tests.unit.libs.stored_objects import MAGIC, envelope, length_delimited, pod

OBJECTS = TESTS / "data" / "kubernetes" / "objects.jsonl"


def stored_objects() -> list[dict[str, Any]]:
    return [json.loads(line) for line in OBJECTS.read_text().splitlines()]


def stored(example: dict[str, Any]) -> bytes:
    return base64.b64decode(example["stored"])


def test_every_object_is_decoded_as_by_kubernetes() -> None:
    found = stored_objects()
    assert len(found) >= 200 and len({each["kind"] for each in found}) >= 55
    for each in found:
        read = read_stored(stored(each))
        assert read is not None and read.whole and read.kind == each["kind"]
        assert (
            read.body == {"apiVersion": each["apiVersion"], "kind": each["kind"]} | each["object"]
        )


def test_cbor_is_decoded_as_by_kubernetes() -> None:
    found = [each for each in stored_objects() if "cbor" in each]
    assert len(found) >= 55
    for each in found:
        read = read_stored(base64.b64decode(each["cbor"]))
        assert read is not None and read.stored_as == "cbor"
        assert (
            read.body == {"apiVersion": each["apiVersion"], "kind": each["kind"]} | each["object"]
        )


def test_the_name_and_namespace_of_an_object_are_read() -> None:
    pod = next(
        each
        for each in stored_objects()
        if each["kind"] == "Pod" and each["object"]["metadata"].get("namespace")
    )
    read = read_stored(stored(pod))
    assert read is not None
    assert (read.name, read.namespace) == (
        pod["object"]["metadata"].get("name", ""),
        pod["object"]["metadata"]["namespace"],
    )


def test_the_tables_refer_only_to_known_types() -> None:
    from etcdpilot.libs.kubernetes import field_schema
    from etcdpilot.libs.kubernetes.decode import WORDS

    for name in field_schema._types():
        for rule in field_schema.rules_of(name).values():
            assert (
                field_schema.is_type(rule.kind)
                or rule.kind in WORDS
                or rule.kind in ("int", "bool")
            ), (name, rule)


def test_an_object_of_an_unknown_kind_shows_its_metadata_and_numbered_fields() -> None:
    metadata = length_delimited(1, b"thing") + length_delimited(3, b"space")
    raw = (
        length_delimited(1, metadata)
        + length_delimited(2, length_delimited(4, b"inner"))
        + b"\x18\x07"
    )
    read = read_stored(envelope("example.org/v1", "Thing", raw))
    assert read is not None and not read.whole
    assert (read.kind, read.name, read.namespace) == ("Thing", "thing", "space")
    assert read.body is not None and read.body["#2"] == {"#4": "inner"} and read.body["#3"] == 7


def test_a_field_from_a_newer_kubernetes_is_shown_by_its_number() -> None:
    raw = length_delimited(1, length_delimited(1, b"a")) + length_delimited(15, b"new")
    read = read_stored(envelope("v1", "ConfigMap", raw))
    assert read is not None and read.body is not None
    assert read.body["#15"] == "new" and read.name == "a"


def test_a_custom_resource_is_shown_as_json() -> None:
    body = {
        "apiVersion": "example.org/v1",
        "kind": "Thing",
        "metadata": {"name": "a"},
        "spec": {"n": 1},
    }
    read = read_stored(json.dumps(body).encode())
    assert read is not None and read.body == body and read.stored_as == "json" and read.name == "a"


def test_plain_json_and_text_are_not_taken_for_kubernetes_objects() -> None:
    for value in (
        b"",
        b"text",
        b"{}",
        b'{"kind": 1, "apiVersion": "v1"}',
        b"[1]",
        b"k8s",
        b"{" * 100_000,
    ):
        assert read_stored(value) is None


def test_an_encrypted_value_names_its_provider() -> None:
    read = read_stored(b"k8s:enc:aescbc:v1:key1:\x00\x01")
    assert read is not None and read.body is None and "aescbc:v1:key1" in read.note


SECRETS = [each for each in stored_objects() if each["kind"] == "Secret"]


def test_secrets_are_shown_only_with_keys_and_lengths() -> None:
    applied = {"kubectl.kubernetes.io/last-applied-configuration": "s3cret"}
    body = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "a", "annotations": {"mine": "x"} | applied},
        "data": {"password": base64.b64encode(b"s3cret").decode()},
        "stringData": {"other": "s3cret"},
        "somethingNew": "s3cret",
    }
    read = read_stored(json.dumps(body).encode())
    assert read is not None
    shown = without_secrets(read).body
    assert shown is not None
    assert shown["data"] == {"password": "hidden, 6 bytes"}
    assert "s3cret" not in str(shown) and "x" in str(shown["metadata"])


@pytest.mark.parametrize("number", range(len(SECRETS)))
def test_no_value_of_a_stored_secret_is_shown(number: int) -> None:
    read = read_stored(stored(SECRETS[number]))
    assert read is not None
    shown = without_secrets(read).body
    assert shown is not None
    for key, value in (SECRETS[number]["object"].get("data") or {}).items():
        data = shown["data"]
        assert isinstance(data, dict)
        assert data[key] == f"hidden, {len(base64.b64decode(value))} bytes"


@given(st.binary(max_size=300))
@settings(max_examples=examples(500), deadline=None)
def test_arbitrary_bytes_never_crash_the_reader(raw: bytes) -> None:
    in_cbor = SELF_DESCRIBED + b"\xa3\x44kind\x41A\x4aapiVersion\x42v1\x41x" + raw
    for value in (
        raw,
        in_cbor,
        MAGIC + raw,
        envelope("v1", "Pod", raw),
        envelope("x/v1", "Y", raw),
    ):
        read = read_stored(value)
        if read is not None:
            json.dumps(read.body)
            json.dumps(without_secrets(read).body)


@given(st.data())
@settings(max_examples=examples(500), deadline=None)
def test_damaged_objects_never_crash_the_reader(data: st.DataObject) -> None:
    value = bytearray(stored(data.draw(st.sampled_from(stored_objects()))))
    for _ in range(data.draw(st.integers(1, 4))):
        value[data.draw(st.integers(4, len(value) - 1))] = data.draw(st.integers(0, 255))
    read = read_stored(bytes(value[: data.draw(st.integers(4, len(value)))]))
    assert read is not None
    json.dumps(read.body)


def test_deeply_nested_messages_are_decoded() -> None:
    raw = b"x"
    for _ in range(1000):
        raw = length_delimited(1, raw)
    json.dumps(by_number(raw))
    json.dumps(read_stored(envelope("x/v1", "Y", raw)).body)  # type: ignore[union-attr]


def lease_of_protobuf() -> Any:
    """The message class of a Lease, built with Google's protobuf from three fields of its public
    definition."""
    kinds = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name="lease.proto", package="t", syntax="proto2")
    spec = file.message_type.add(name="Spec")
    for number, name, kind in ((1, "holder", kinds.TYPE_STRING), (2, "seconds", kinds.TYPE_INT32)):
        spec.field.add(name=name, number=number, type=kind, label=kinds.LABEL_OPTIONAL)
    lease = file.message_type.add(name="Lease")
    lease.field.add(
        name="spec",
        number=2,
        type=kinds.TYPE_MESSAGE,
        type_name=".t.Spec",
        label=kinds.LABEL_OPTIONAL,
    )
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("t.Lease"))


@given(st.text(max_size=20), st.integers(-(2**31), 2**31 - 1))
@settings(max_examples=examples(100), deadline=None)
def test_a_message_written_by_protobuf_is_decoded(holder: str, seconds: int) -> None:
    message = lease_of_protobuf()()
    message.spec.holder, message.spec.seconds = holder, seconds
    body = decode(str(type_of("coordination.k8s.io/v1", "Lease")), message.SerializeToString())
    assert body["spec"] == {"holderIdentity": holder, "leaseDurationSeconds": seconds}


@pytest.mark.parametrize(
    "raw", [b"\x0a\xff\x01", b"\x0a", b"\x0b", b"\x00\x00", b"\x08" + b"\xff" * 10, b"\x09\x00"]
)
def test_bytes_that_are_not_a_message_are_refused(raw: bytes) -> None:
    with pytest.raises(Malformed):
        list(fields(raw))


def search(values: dict[str, bytes]) -> DamageSearch:
    found = DamageSearch()
    for key, value in sorted(values.items()):
        found.add(KeyValue(key.encode(), value, 1, 1, 1, 0))
    return found


def damaged_keys(values: dict[str, bytes]) -> list[str]:
    return [each.kv.key.decode() for each in search(values).found().first]


WIDGET = b'{"apiVersion": "example.org/v1", "kind": "Widget"}'
WIDGET_IN_CBOR = SELF_DESCRIBED + b"\xa2\x44kind\x46Widget\x4aapiVersion\x42v1"
OVERHEAD = b"\x82\x02\x0b\x0a\x03cpu\x12\x04\x0a\x021m"
GOOD = {"/registry/secrets/default/a": envelope("v1", "Secret", b""), "compact_rev_key": b"7"}
DAMAGED = {
    "a tag": ("pods", pod(b"\x0e\x03app")),
    "a number in place of a text": ("pods", pod(b"\x18\x01")),
    "a quantity": ("pods", pod(OVERHEAD.replace(b"1m", b"1?"))),
    "the magic bytes": ("pods", pod().replace(b"k8s\0", b"k8s\1")),
    "the kind": ("pods", pod(kind="Qod")),
    "the apiVersion": ("pods", pod(api_version="w1")),
    "cut short": ("pods", pod(b"\x1a\x06Always")[:-2]),
    "only the magic bytes": ("pods", MAGIC),
    "empty": ("minions", b""),
    "the mark of encryption": ("secrets", b"k8s:enb:aescbc:v1:key1:\x01"),
    "JSON cut short": ("example.org/widgets", WIDGET[:-1]),
    "JSON without a kind": ("example.org/widgets", WIDGET.replace(b"kind", b"kine")),
    "CBOR cut short": ("example.org/widgets", WIDGET_IN_CBOR[:-1]),
    "bytes after CBOR": ("example.org/widgets", WIDGET_IN_CBOR + b"\x00"),
}


@pytest.mark.parametrize("fault", DAMAGED)
def test_a_damaged_object_is_found_among_good_ones(fault: str) -> None:
    folder, value = DAMAGED[fault]
    key = f"/registry/{folder}/default/b"
    assert damaged_keys(GOOD | {key: value}) == [key]


def test_what_cannot_be_judged_is_not_damage() -> None:
    values = {
        "/registry/pods/default/with-overhead": pod(OVERHEAD),
        "/registry/pods/default/newer-field": pod(b"\xf8\x07\x01"),
        "/registry/pods/default/newer-version": pod(api_version="v2"),
        "/registry/things/newer-kind": envelope("things.k8s.io/v1beta1", "Thing", b""),
        "/registry/secrets/default/encrypted": b"k8s:enc:kms:v2:vault:\x0e\xff",
        "/registry/example.org/widgets/json": WIDGET,
        "/registry/example.org/widgets/cbor": WIDGET_IN_CBOR,
        "/registry/never/read": b"by the API server",
        "/other/services/web": b"10.0.0.1:80",
    }
    assert damaged_keys(GOOD | values) == []


def test_the_keys_of_another_program_below_registry_are_not_damage() -> None:
    values = {"/registry/services/web": b"10.0.0.1:80", "/registry/example.org/a": WIDGET}
    assert damaged_keys(values) == []


def test_many_damaged_objects_are_counted_and_only_some_are_kept() -> None:
    found = search({f"/registry/pods/default/{n}": MAGIC + b"\x0e" for n in range(1000)}).found()
    assert (found.count, len(found.first)) == (1000, MOST)


def test_the_first_second_of_1970_is_a_time_and_only_an_empty_message_is_null():
    assert words.time(bytes.fromhex("08001000")) == "1970-01-01T00:00:00Z"
    assert words.time(b"") is None
