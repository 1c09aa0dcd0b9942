"""A step waits for a member only if its answer was lost, not if the answer was an error."""

import pytest

from etcdpilot.etcd.call_errors import Failure
from etcdpilot.etcd.transport.failures import error_of, is_answer_lost


@pytest.mark.parametrize(
    ("code", "text", "is_lost"),
    [
        ("DEADLINE_EXCEEDED", "Deadline Exceeded", True),
        ("UNAVAILABLE", "the server closed the connection", True),
        ("UNKNOWN", "Stream removed", True),
        ("UNKNOWN", "context deadline exceeded", True),
        ("UNKNOWN", "write db.tmp.1: no space left on device", False),
        ("UNAVAILABLE", "failed to connect to all addresses", False),
    ],
)
def test_an_error_of_the_member_is_no_lost_answer(code, text, is_lost):
    error = error_of("Maintenance/Defragment", (Failure("a", code, text),), changes_something=True)
    assert is_answer_lost(error) == is_lost
