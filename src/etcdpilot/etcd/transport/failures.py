"""Classifies a failed attempt: the call may be repeated elsewhere, its outcome is unknown, or etcd
refused it.

The messages are those of etcd's `api/v3rpc/rpctypes`, the same from 3.4 to 3.7. The codes alone are
ambiguous.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum

from etcdpilot.etcd import call_errors
from etcdpilot.etcd.call_errors import Failure
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.unreachable import NoAnswer


class FailureMeaning(Enum):
    """What a failed attempt proves."""

    NOT_DONE = "it was not carried out, so it may go to the next endpoint"
    LOG_IN = "the token is no longer valid; nothing was done"
    UNKNOWN = "it may have been done"
    REJECTED = "etcd refused it"


# gRPC's messages if a connection was lost just before the request was sent. The code is the same as
# for a request that was sent. If gRPC changes these messages, such a write is reported as
# UnknownOutcome instead of being tried at the next member.
LOST_BEFORE = ("failed to connect to", "connections to all backends failing")
# etcd sends these messages before it proposes anything. `proposal dropped`: the member had no
# leader to send the proposal to, or leadership was just moving. (If a proposal was lost on its way,
# etcd answers `request timed out`: unknown.)
NOT_PROPOSED = (
    "etcdserver: no leader",
    "raft proposal dropped",
    "etcdserver: too many requests",
    "etcdserver: not capable",
    "etcdserver: rpc not supported for learner",
)
# Without the prefix: it is `auth:` in streams and `etcdserver:` in single calls.
STALE_TOKEN = (
    "invalid auth token",
    "revision of auth store is old",
    "revision in header is old",
    "user name is empty",
)
TEMPORARY = (
    "etcdserver: unhealthy cluster",
    "in sync with leader",
    "not enough started members",
    "cluster version not found during downgrade",
)
MAY_USE_TLS = "It may use TLS. Then write https:// in the endpoints, and pass the certificates."
DENIED = ("permission denied", "authentication failed", *STALE_TOKEN)
ABOUT_USERS = tuple(
    f"Auth/User{each}" for each in ("Get", "Delete", "ChangePassword", "GrantRole", "RevokeRole")
)
# Codes that etcd sends only when it refuses a request. (UNKNOWN, INTERNAL, CANCELLED, UNAVAILABLE
# and DEADLINE_EXCEEDED also come from the connection, or after the request was proposed.)
ANSWERED = frozenset(
    (
        "INVALID_ARGUMENT",
        "NOT_FOUND",
        "ALREADY_EXISTS",
        "PERMISSION_DENIED",
        "RESOURCE_EXHAUSTED",
        "FAILED_PRECONDITION",
        "OUT_OF_RANGE",
        "UNIMPLEMENTED",
        "DATA_LOSS",
        "UNAUTHENTICATED",
    )
)
# etcd sends errors without a code of their own, such as those of its disk, as UNKNOWN. With these
# messages, that code comes from gRPC, a proxy or a deadline instead.
CUT_OFF = ("stream removed", "http2 header", "no status", "context deadline", "context canceled")


def is_answer_lost(error: call_errors.EtcdError) -> bool:
    """Tell whether a member may still work on the call: it was sent, and no result came back."""
    return any(
        each.code != "UNKNOWN" or any(text in each.text.lower() for text in CUT_OFF)
        for each in error.failures
        if classify_failure(each) is FailureMeaning.UNKNOWN
    )


def classify_failure(failure: call_errors.Failure) -> FailureMeaning:
    """What this attempt proves about the call."""
    if not failure.sent or _says(failure, LOST_BEFORE) or _says(failure, NOT_PROPOSED):
        return FailureMeaning.NOT_DONE
    if _says(failure, STALE_TOKEN):
        return FailureMeaning.LOG_IN
    if failure.code in ANSWERED or _says(failure, TEMPORARY + DENIED):
        return FailureMeaning.REJECTED
    return FailureMeaning.UNKNOWN


def error_of(
    call: str,
    failures: tuple[call_errors.Failure, ...],
    *,
    changes_something: bool,
    request: object = None,
) -> call_errors.EtcdError:
    """The error for a call whose last attempt failed. `changes_something` is False for reads:
    without an answer, they are Unavailable instead of UnknownOutcome."""
    if classify_failure(failures[-1]) in (FailureMeaning.REJECTED, FailureMeaning.LOG_IN):
        return _rejected(call, failures[-1], request)
    # Any of the attempts may have been carried out, not only the last one.
    unknown = [each for each in failures if classify_failure(each) is FailureMeaning.UNKNOWN]
    if changes_something and unknown:
        return call_errors.UnknownOutcome(
            call,
            f"It is unknown whether {call} was carried out.",
            *_latest_of_each_endpoint(unknown),
            remedy="Before you repeat it, check whether the change took effect.",
        )
    return _unavailable(call, failures)


def require_not_done(
    call: str, failures: Iterable[call_errors.Failure], last: call_errors.EtcdError
) -> None:
    """Raise UnknownOutcome if an attempt at this write may have been carried out. A refusal or a
    failed login that ends the retries says nothing about the attempts before it."""
    if isinstance(last, call_errors.UnknownOutcome):
        return
    unknown = tuple(each for each in failures if classify_failure(each) is FailureMeaning.UNKNOWN)
    if unknown:
        raise error_of(call, unknown, changes_something=True) from last


def _rejected(call: str, last: call_errors.Failure, request: object) -> call_errors.Rejected:
    from etcdpilot.etcd.transport.denials import explain_refusal

    what = f"etcd refused {call}: {last.text or last.code}"
    if "has been compacted" in last.text:
        return call_errors.Compacted(call, what, last, remedy=_advice(last))
    if "database space exceeded" in last.text:
        return call_errors.OutOfSpace(call, what, last, remedy=_advice(last))
    if _says(last, TEMPORARY):
        return call_errors.NotYet(call, what, last, remedy=_advice(last))
    # In a call that names no user, the missing one is the CN of the client's certificate.
    is_stranger = "user name not found" in last.text and call not in ABOUT_USERS
    if _says(last, DENIED) or last.code == "PERMISSION_DENIED" or is_stranger:
        what, remedy = explain_refusal(call, last.text, request)
        return (call_errors.NoSuchLogin if is_stranger else call_errors.Denied)(
            call, what, last, remedy=remedy
        )
    if last.code == "NOT_FOUND" or last.text.endswith("name not found"):
        return call_errors.NotFound(call, what, last)
    if last.code == "UNIMPLEMENTED":
        return call_errors.Unsupported(
            call, what, last, remedy="The member's version of etcd is too old for this."
        )
    return call_errors.Rejected(call, what, last, remedy=_advice(last))


def _advice(failure: call_errors.Failure) -> Advice:
    from etcdpilot.catalog.lookup import recognise

    match = recognise(failure.text)
    return match.entry.todo if match and match.entry.grpc_code else ""


def _unavailable(call: str, failures: tuple[call_errors.Failure, ...]) -> call_errors.Unavailable:
    latest = _latest_of_each_endpoint(failures)
    problem = latest[-1].tls
    if problem is not None and all(failure.tls is not None for failure in latest):
        return call_errors.TlsFailed(
            call, "The TLS connection failed.", *latest, remedy=problem.value
        )
    return call_errors.Unavailable(
        call,
        "No member accepted the request."
        if len(latest) > 1
        else f"{latest[-1].endpoint} did not accept the request.",
        *latest,
        remedy=Remedy(
            MAY_USE_TLS if all(map(_may_use_tls, latest)) else "",
            "To find the cause:",
            Command("doctor"),
        ),
    )


def _may_use_tls(failure: call_errors.Failure) -> bool:
    return failure.endpoint.startswith("http:") and failure.kind is NoAnswer.CLOSED


def _latest_of_each_endpoint(
    failures: Iterable[call_errors.Failure],
) -> tuple[call_errors.Failure, ...]:
    """Return the last failure of each endpoint that tells a reason.

    The last attempts of a call have only milliseconds left. That they time out must not hide
    why the earlier ones failed, such as a refused certificate or a missing leader.
    """
    latest: dict[str, call_errors.Failure] = {}
    for failure in failures:
        earlier = latest.get(failure.endpoint)
        if earlier is None or not _adds_nothing(failure, earlier):
            latest[failure.endpoint] = failure
    return tuple(latest.values())


def _adds_nothing(failure: call_errors.Failure, earlier: call_errors.Failure) -> bool:
    """Tell whether an attempt ran out of time before it got further than an earlier one."""
    if failure.kind is NoAnswer.HANGING:
        return True
    return failure.code == "DEADLINE_EXCEEDED" and _says(earlier, NOT_PROPOSED)


def _says(failure: call_errors.Failure, phrases: tuple[str, ...]) -> bool:
    return any(phrase in failure.text for phrase in phrases)


class TryFailed(Exception):
    """An attempt at one endpoint failed. Used within this package only."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(str(failure))
        self.failure, self.traced_as = failure, failure.code
