"""Varints are compared with those of the protobuf library."""

import pytest
from google.protobuf.wrappers_pb2 import Int64Value

from etcdpilot.libs.varint import read_varint, signed, varint


@pytest.mark.parametrize("number", [1, 127, 128, 2**14, 2**63 - 1, -1, -(2**63)])
def test_numbers_are_read_and_written_as_protobuf_does(number):
    message = Int64Value(value=number).SerializeToString()
    value, end = read_varint(message, 1, ValueError)
    assert (signed(value), end) == (number, len(message))
    assert varint(value) == message[1:]


@pytest.mark.parametrize(
    ("damaged", "so_far"), [(b"", (0, 0)), (b"\x81", (1, 1)), (b"\xff" * 11, (2**64 - 1, 10))]
)
def test_the_caller_decides_whether_a_damaged_number_is_an_error(damaged, so_far):
    assert read_varint(damaged, 0, None) == so_far
    with pytest.raises(EOFError):
        read_varint(damaged, 0, EOFError)
