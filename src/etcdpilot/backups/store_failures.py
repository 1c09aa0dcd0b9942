"""Why a request to an object store failed. obstore's classes do not tell enough (a denied listing
is a GenericError), so the code in the store's answer decides."""

import re
from enum import Enum


class StoreTrouble(Enum):
    REFUSED = "refused"
    NO_TOKEN = "no token"  # the service that gives temporary credentials failed
    NO_BUCKET = "no bucket"
    OTHER_REGION = "other region"
    NOT_THERE = "not there"
    TAKEN = "taken"
    CHANGED = "changed"
    LOCKED = "locked"
    ARCHIVED = "archived"
    NEEDS_CHECKSUM = "needs checksum"  # as buckets with Object Lock do
    NOT_IMPLEMENTED = "not implemented"
    TOO_SLOW = "too slow"
    THROTTLED = "throttled"  # Google allows one write of an object each second
    UNAVAILABLE = "unavailable"  # the store or its gateway answers with an error of its own
    DROPPED = "dropped"  # it accepts the connection, and ends it without an answer
    NOT_LISTENING = "not listening"
    WRONG_CLOCK = "wrong clock"
    EXPIRED = "expired"  # temporary credentials
    FULL = "full"
    BAD_REQUEST = "bad request"
    OTHER = "other"  # such as an unknown host name or certificate


BUSY = (StoreTrouble.THROTTLED, StoreTrouble.UNAVAILABLE, StoreTrouble.DROPPED)
PASSING = (*BUSY, StoreTrouble.NOT_LISTENING, StoreTrouble.TOO_SLOW, StoreTrouble.OTHER)
# The answer to HEAD has no body, and some servers deny access to a bucket that does not exist.
VAGUE = (StoreTrouble.REFUSED, StoreTrouble.BAD_REQUEST)
# Why a store may refuse to read one file: its owner, or the key with which the store encrypts it.
# Azure says the latter with the status 409, which obstore takes for a name that is taken.
OF_ONE_FILE = (*VAGUE, StoreTrouble.TAKEN)
OF_ALL_REQUESTS = (
    StoreTrouble.NO_BUCKET,
    StoreTrouble.OTHER_REGION,
    StoreTrouble.WRONG_CLOCK,
    StoreTrouble.EXPIRED,
)

BY_CODE = {
    **dict.fromkeys(("NoSuchBucket", "ContainerNotFound"), StoreTrouble.NO_BUCKET),
    **dict.fromkeys(
        (
            *("PermanentRedirect", "AuthorizationHeaderMalformed", "IncorrectEndpoint"),
            *("IllegalLocationConstraintException", "InvalidRegion", "InvalidRegionName"),
        ),
        StoreTrouble.OTHER_REGION,
    ),
    **dict.fromkeys(("RequestTimeTooSkewed", "RequestExpired"), StoreTrouble.WRONG_CLOCK),
    **dict.fromkeys(("ExpiredToken", "TokenRefreshRequired"), StoreTrouble.EXPIRED),
    **dict.fromkeys(
        ("QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded"), StoreTrouble.FULL
    ),
    **dict.fromkeys(
        (
            *("RetentionPolicyNotMet", "ObjectUnderActiveHold"),
            *("BlobImmutableDueToPolicy", "BlobImmutableDueToLegalHold"),
        ),
        StoreTrouble.LOCKED,
    ),
    **dict.fromkeys(
        (
            *("AccessDenied", "SignatureDoesNotMatch", "InvalidAccessKeyId"),
            *("InvalidToken", "AuthenticationRequired", "AuthenticationFailed"),
            *("AuthorizationFailure", "AuthorizationPermissionMismatch"),
        ),
        StoreTrouble.REFUSED,
    ),
    **dict.fromkeys(
        ("InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"), StoreTrouble.ARCHIVED
    ),
    "MissingContentMD5": StoreTrouble.NEEDS_CHECKSUM,
    "NotImplemented": StoreTrouble.NOT_IMPLEMENTED,
}
BY_CLASS = {
    "PermissionDeniedError": StoreTrouble.REFUSED,
    "UnauthenticatedError": StoreTrouble.REFUSED,
    "PreconditionError": StoreTrouble.CHANGED,
    "AlreadyExistsError": StoreTrouble.TAKEN,
    "NotFoundError": StoreTrouble.NOT_THERE,
    "FileNotFoundError": StoreTrouble.NOT_THERE,
}
# Where neither has a name for it.
BY_TEXT = (
    (re.compile(r"\bTokenRequest\b|token request"), StoreTrouble.NO_TOKEN),
    (re.compile(r"<Message>[^<]*Content-MD5[^<]* required"), StoreTrouble.NEEDS_CHECKSUM),
    (re.compile(r"(code:|HTTP Error) 429\b|<Code>(SlowDown|ServerBusy)<"), StoreTrouble.THROTTLED),
    (re.compile(r"status code: 501\b"), StoreTrouble.NOT_IMPLEMENTED),
    (re.compile(r"\bblob is immutable\b"), StoreTrouble.LOCKED),
    (re.compile(r"code: 40[13]\b"), StoreTrouble.REFUSED),
    (re.compile(r"\bBareRedirect\b|redirect without LOCATION"), StoreTrouble.OTHER_REGION),
    (
        re.compile(r"\bTimedOut\b|\bkind: Timeout\b|<Code>RequestTimeout</Code>"),
        StoreTrouble.TOO_SLOW,
    ),
    (re.compile(r"code: 507\b"), StoreTrouble.FULL),
    (re.compile(r"(code:|HTTP Error) (5\d\d|408)\b|>InternalError<"), StoreTrouble.UNAVAILABLE),
    (re.compile(r"code: 400\b"), StoreTrouble.BAD_REQUEST),
    (re.compile(r"Connection ?[Rr]eset|BrokenPipe|IncompleteMessage"), StoreTrouble.DROPPED),
    (re.compile(r"Connection ?[Rr]efused"), StoreTrouble.NOT_LISTENING),
)
AZURE_CLOCK = "Request date header too old"  # its code is that of a wrong key

CODE = re.compile(r"(?:<Code>|\(code: )(\w+)")
MESSAGE = re.compile(r"<Message>([^<\n]+)")
SYSTEM = re.compile(r'message: "([^"]+)"')  # from the operating system
STATUS = re.compile(r"non-2xx status code: (\d{3}[^:]*)")


def judge(error: Exception) -> tuple[StoreTrouble, str]:
    """The kind of failure, and a sentence with the reason."""
    text = str(error)
    if AZURE_CLOCK in text:
        return StoreTrouble.WRONG_CLOCK, f"{AZURE_CLOCK}."
    by_text = (trouble for pattern, trouble in BY_TEXT if pattern.search(text))
    kind = BY_CODE.get(_first(CODE, text)) or BY_CLASS.get(type(error).__name__)
    kind = kind or next(by_text, StoreTrouble.OTHER)
    return kind, "a request timed out." if kind is StoreTrouble.TOO_SLOW else _reason(text)


def _reason(text: str) -> str:
    reason = _first(MESSAGE, text) or _first(SYSTEM, text) or _first(STATUS, text)
    if not reason:
        reason = text.partition("\n")[0].rpartition(" - ")[2].strip()
    return f"{reason.rstrip('.')}."


def _first(pattern: re.Pattern[str], text: str) -> str:
    found = pattern.search(text)
    return " ".join(found.group(1).split()) if found else ""
