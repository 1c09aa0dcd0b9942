"""Asks S3 whether Object Lock protects a file. obstore does not pass on these headers.

S3 accepts the deletion of a locked file: it hides the file behind a delete marker. The backup would
then be missing from `backup list` during the very time for which it was locked.
"""

from datetime import UTC, datetime

from etcdpilot.etcd.transport.outbound import open_url, outbound_context
from etcdpilot.model.units import time_text

SECONDS = 30


def lock_of(signed_url: str, authorities: bytes | None, now: datetime) -> str:
    """Such as `locked until 2027-01-31 12:00 UTC`. Empty if it is not locked, or if the credentials
    may not read that. OSError if the store does not answer."""
    context = outbound_context()
    if authorities:
        context.load_verify_locations(cadata=authorities.decode())
    with open_url(signed_url, SECONDS, method="HEAD", context=context) as answer:
        headers = answer.successful().headers
    if headers.get("x-amz-object-lock-legal-hold", "").upper() == "ON":
        return "locked by a legal hold"
    named = headers.get("x-amz-object-lock-retain-until-date")
    if named is None:
        return ""
    try:
        until = datetime.fromisoformat(named).astimezone(UTC)
    except ValueError:
        return "locked until a date that cannot be read"
    return f"locked until {time_text(until)}" if until > now else ""
