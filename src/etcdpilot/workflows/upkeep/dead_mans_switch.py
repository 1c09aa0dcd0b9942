"""Tells a dead man's switch that the timer works. Its URL is a secret: no error repeats it."""

import asyncio
import re
from pathlib import Path
from urllib.parse import urlsplit

from etcdpilot.etcd.transport.outbound import ErrorStatus, open_url
from etcdpilot.files.permissions import require_private
from etcdpilot.files.user_files import read_text
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import HEARTBEAT

SECONDS = 10
PAUSES = (0, 1, 4)  # before each try
BODY = 256  # bytes that are read
# With status 200, Healthchecks answers `OK (not found)` or `OK (rate limited)`, and others JSON.
IGNORED = re.compile(rb'\s*(?:OK \((not found)?|\{\s*"ok"\s*:\s*false)')


async def send_heartbeat(file: str) -> None:
    """Request the URL in this file. SpecError if all tries fail, or the service ignores it."""
    url = read_url(file)
    for pause in PAUSES:
        await asyncio.sleep(pause)
        try:
            return await asyncio.to_thread(request_url, url)
        except (OSError, ValueError) as error:
            why = reason_of(error)
    raise SpecError("The heartbeat URL could not be requested.", why=why)


def read_url(file: str) -> str:
    """Return the one line that is neither empty nor a comment. SpecError if that is no URL."""
    lines = [line.strip() for line in read_text(Path(file), HEARTBEAT).splitlines()]
    require_private(Path(file), HEARTBEAT.noun)
    url = "\n".join(line for line in lines if line and not line.startswith("#"))
    if not is_url(url):
        raise SpecError(
            f"{file} does not contain a heartbeat URL.",
            remedy="Write one line into it, which begins with https:// or http:// and has no spaces.",
        )
    return url


def is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return bool(re.fullmatch(r"https?://[!-~]+", text) and parts.hostname and parts.port != 0)
    except ValueError:
        return False


def request_url(url: str) -> None:
    """Send a GET. A user and a password in the URL become basic authentication."""
    with open_url(url, SECONDS) as answer:
        body = answer.successful().beginning(BODY)
    if ignored := IGNORED.match(body):
        reason = "does not know this check" if ignored[1] else "has not recorded it"
        raise SpecError("The heartbeat was ignored.", why=f"The service {reason}.")


def reason_of(error: Exception) -> str:
    """Describe it without what the server has sent, which may repeat the URL."""
    if isinstance(error, ErrorStatus):
        return f"The server answered with HTTP status {error.status}."
    if isinstance(error, TimeoutError):
        return f"The server did not answer within {SECONDS} s."
    if isinstance(error, OSError) and error.strerror:
        return f"{error.strerror}."
    return "The server or the proxy gave no valid answer."
