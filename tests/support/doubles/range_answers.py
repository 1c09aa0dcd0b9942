"""Answers a range read as etcd does, but without sorting, filters or older revisions."""

from bisect import bisect_left

from msgspec.structs import asdict

from etcdpilot.etcd import etcd_pb2 as pb


def range_answer(kvs, request, revision=1):
    """`kvs` has a KeyValue for each key."""
    keys = sorted(kvs)
    end = None if request.range_end == b"\0" else bisect_left(keys, request.range_end)
    keys = keys[bisect_left(keys, request.key) : end]
    page = [] if request.count_only else keys[: request.limit or None]
    return pb.RangeResponse(
        header=pb.Header(revision=revision),
        kvs=[asdict(kvs[key]) for key in page],
        count=len(keys),
        more=len(page) < len(keys) and not request.count_only,
    )
