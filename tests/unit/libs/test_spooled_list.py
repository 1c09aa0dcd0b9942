"""A list that goes on in a file, and a JSON document that is printed in pieces."""

import tracemalloc

import pytest

from etcdpilot.console import documents
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.spooled_list import SpooledList


def many_keys():
    return (KeyValue(b"/%d" % n, bytes(10_000), n, n, 1, -n) for n in range(2050))


def test_it_gives_back_far_more_than_it_holds_in_memory():
    tracemalloc.start()
    try:
        spooled = SpooledList(KeyValue)
        spooled.extend(many_keys())
        for _ in range(2):
            assert all(one == other for one, other in zip(spooled, many_keys(), strict=True))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert len(spooled) == 2050 and peak < 6 << 20


@pytest.mark.parametrize("count", [0, 1, 250])
def test_a_long_document_is_printed_like_any_other(count, capsys):
    items = [{"key": f'\n  "kvs": null {n}', "below": [n]} for n in range(count)]
    document = {"header": {"kvs": None}, "kvs": items, "count": count}
    documents.print_long(document | {"kvs": iter(items)}, "kvs")
    assert capsys.readouterr().out == documents.dump(document) + "\n"
