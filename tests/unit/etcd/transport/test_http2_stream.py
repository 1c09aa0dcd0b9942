"""The reader of HTTP/2 gives the same answers, however frames and reads divide them."""

import random
import struct

import pytest

from etcdpilot.etcd.transport.http2_stream import (
    ACKNOWLEDGED,
    DATA,
    END_STREAM,
    HEADERS,
    LARGEST_FRAME,
    PADDED,
    PING,
    RESET,
    STREAM,
    WINDOW_UPDATE,
    Http2Stream,
    StreamLost,
    _frame,
)

END = _frame(HEADERS, END_STREAM, STREAM, b"trailers")


class Wire:
    """Gives what a server has sent, in reads of random sizes."""

    def __init__(self, content, chance):
        self.left, self.chance, self.sent = memoryview(content), chance, b""

    def read_into(self, buffer):
        size = min(self.chance.choice((1, 8, 5000, 2**20)), len(buffer), len(self.left))
        buffer[:size], self.left = self.left[:size], self.left[size:]
        return size

    def send(self, content):
        self.sent += content


def answers_on(wire):
    stream = object.__new__(Http2Stream)
    stream._wire = wire
    return stream._messages()


def frames_of(answers, chance):
    left, frames = memoryview(b"".join(struct.pack(">BI", 0, len(x)) + x for x in answers)), []
    while left:
        size = chance.choice((0, 3, 9000, LARGEST_FRAME))
        part, left = bytes(left[:size]), left[size:]
        if size < LARGEST_FRAME and chance.random() < 0.3:
            frames.append(_frame(DATA, PADDED, STREAM, b"\2" + part + b"\0\0"))
        else:
            frames.append(_frame(DATA, 0, STREAM, part))
    return frames


@pytest.mark.parametrize("seed", range(5))
def test_answers_stay_whole_and_the_server_is_answered(seed):
    chance = random.Random(seed)
    answers = [chance.randbytes(chance.choice((0, 1, 32_768, 100_000))) for _ in range(200)]
    frames = frames_of(answers, chance)
    frames.insert(chance.randrange(len(frames)), _frame(PING, 0, 0, b"12345678"))
    wire = Wire(b"".join((*frames, END)), chance)
    assert list(answers_on(wire)) == answers  # later reads have not overwritten earlier answers
    assert _frame(PING, ACKNOWLEDGED, 0, b"12345678") in wire.sent
    assert _frame(WINDOW_UPDATE, 0, STREAM, bytes(4))[:9] in wire.sent


@pytest.mark.parametrize(
    ("ending", "reason"),
    [
        (b"", "closed the connection"),
        (_frame(DATA, 0, STREAM, bytes(100))[:50], "closed the connection"),
        (_frame(RESET, 0, STREAM, bytes(4)), "ended the stream"),
        (_frame(DATA, 0, STREAM, b"\0\0\0\0\7cut") + END, "within an answer"),
        (_frame(DATA, 0, STREAM, b"\1\0\0\0\0") + END, "not one of gRPC"),
        (b"HTTP/1.1 400 Bad Request", "does not speak HTTP/2"),
    ],
    ids=["closed", "half a frame", "reset", "half an answer", "compressed", "other protocol"],
)
def test_a_stream_that_breaks_off_raises(ending, reason):
    chance = random.Random(0)
    wire = Wire(b"".join((*frames_of([b"first"], chance), ending)), chance)
    with pytest.raises(StreamLost, match=reason):
        list(answers_on(wire))
