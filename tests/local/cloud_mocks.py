"""A mock on loopback of what obstore uses of S3, Google's XML API, Azure's blob API and the
services that give roles. Written from their API references; it checks no signatures."""

from __future__ import annotations

import hashlib
import json
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

BUCKET = "backups"
ACCOUNT, ACCOUNT_KEY = "tester", "YS1rZXktb2YtdGhlLXRlc3Rz"
ROLE_KEY, ROLE_TOKEN = "KEYOFTHEROLE", "token-of-the-role"
MODIFIED = "Thu, 01 Jan 2026 00:00:00 GMT"
Answer = tuple[int, bytes, dict[str, str]]


@dataclass
class CloudMock:
    """`scheme`: s3, gs or az. `locked`: the files under retention, and until when."""

    scheme: str
    endpoint: str = ""
    files: dict[str, bytes] = field(default_factory=dict)
    parts: dict[tuple[str, str], bytes] = field(default_factory=dict)
    locked: dict[str, str] = field(default_factory=dict)
    tiers: dict[str, str] = field(default_factory=dict)
    has_object_lock: bool = False
    conditions: str = "obeyed"  # or: refused, ignored
    has_role: bool = True
    failure: Answer | None = None  # the answer to every request for the bucket
    logins: list[str] = field(default_factory=list)
    role_requests: int = 0
    throttled: int = 0  # so many of the next writes are refused
    busy: Callable[[str], Answer | None] = lambda request: None  # gets `METHOD PATH`
    one_at_a_time: threading.Lock = field(default_factory=threading.Lock)

    @property
    def url(self) -> str:
        return f"{self.scheme}://{BUCKET}/etcd"

    @property
    def credentials(self) -> str:
        """The text of a credentials file."""
        google = {"client_email": "", "private_key": "", "private_key_id": ""}
        return {
            "s3": "[default]\naws_access_key_id = KEYOFTHEFILE\naws_secret_access_key = secret\n",
            "gs": json.dumps(google | {"disable_oauth": True}, indent=2),
            "az": f"DefaultEndpointsProtocol=https;AccountName={ACCOUNT};AccountKey={ACCOUNT_KEY}\n",
        }[self.scheme]

    def set_tier(self, path: str, tier: str) -> None:
        """Move a blob of Azure. `path` begins with the container."""
        self.tiers[path.removeprefix(f"{BUCKET}/")] = tier

    @property
    def role_variables(self) -> dict[str, str]:
        """They lead every question for the role of this machine to this mock."""
        address = self.endpoint.removeprefix("http://")
        return {
            "AWS_EC2_METADATA_DISABLED": "false",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.endpoint,
            "GCE_METADATA_HOST": address,
            "GCE_METADATA_IP": address,
            "AZURE_MSI_ENDPOINT": f"{self.endpoint}/metadata/token",
            "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
        }


def error(status: int, code: str, message: str = "") -> Answer:
    body = f"<Error><Code>{code}</Code><Message>{message or code}</Message></Error>"
    return status, body.encode(), {}


def tag_of(content: bytes) -> str:
    return f'"{hashlib.sha256(content).hexdigest()[:32]}"'


def tags_of(content: bytes) -> dict[str, str]:
    return {"ETag": tag_of(content), "x-goog-generation": str(int(tag_of(content)[1:13], 16))}


class CloudHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    mock: CloudMock

    def log_message(self, *_: object) -> None:
        pass

    def handle_any(self) -> None:
        address = urlsplit(self.path)
        self.query = dict(parse_qsl(address.query, keep_blank_values=True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        first, _, name = unquote(address.path).lstrip("/").partition("/")
        if first in ("latest", "computeMetadata", "metadata", "pod"):
            status, body, headers = self.role(name)
        elif first != BUCKET:
            code = "ContainerNotFound" if self.mock.scheme == "az" else "NoSuchBucket"
            status, body, headers = error(404, code)
        else:
            self.mock.logins.append(
                f"{self.headers['Authorization']} {self.headers['x-amz-security-token']}"
            )
            with self.mock.one_at_a_time:
                failure = self.mock.failure or self.mock.busy(f"{self.command} {self.path}")
                status, body, headers = failure or self.in_bucket(name)
        self.send_response(status)
        for header, value in ({"Content-Length": str(len(body))} | headers).items():
            self.send_header(header, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = handle_any

    def role(self, name: str) -> Answer:
        self.mock.role_requests += 1
        if not self.mock.has_role:
            return 404, b"", {}
        if name in ("api/token", "meta-data/iam/security-credentials/"):
            return 200, b"backup", {}
        keys = {"AccessKeyId": ROLE_KEY, "SecretAccessKey": "secret", "Token": ROLE_TOKEN}
        ends = {
            "Expiration": "2099-01-01T00:00:00Z",
            "expires_in": 3600,
            "expires_on": "4070908800",
        }
        return 200, json.dumps(keys | ends | {"access_token": ROLE_TOKEN}).encode(), {}

    def in_bucket(self, name: str) -> Answer:
        match self.command:
            case "GET" | "HEAD":
                return self.read(name) if name else self.listing()
            case "PUT":
                return self.write(name)
            case "DELETE":
                return (204, b"", {}) if "uploadId" in self.query else self.delete(name)
            case _ if "uploads" in self.query:
                return 200, b"<Result><UploadId>1</UploadId></Result>", {}
            case _ if "uploadId" in self.query:
                self.join(name, "PartNumber")
                return 200, b"<Result><ETag>1</ETag></Result>", {}
            case _:
                return self.delete_in_batch()

    def listing(self) -> Answer:
        prefix, is_azure = self.query.get("prefix", ""), self.mock.scheme == "az"
        entry = (
            f"<Blob><Name>{{}}</Name><Properties><Last-Modified>{MODIFIED}</Last-Modified><Content-Length>{{}}"
            "</Content-Length><Content-Type>x/y</Content-Type></Properties></Blob>"
            if is_azure
            else "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
        files = sorted(self.mock.files.items())
        entries = "".join(entry.format(x, len(y)) for x, y in files if x.startswith(prefix))
        entries = f"<Blobs>{entries}</Blobs>" if is_azure else entries
        return 200, f"<Result>{entries}</Result>".encode(), {}

    def read(self, name: str) -> Answer:
        content = self.mock.files.get(name)
        if content is None:
            return error(404, "NoSuchKey")
        if self.command == "GET" and self.mock.tiers.get(name) == "Archive":
            return error(409, "BlobArchived")
        headers = tags_of(content) | {"Last-Modified": MODIFIED}
        if self.mock.has_object_lock:
            headers["x-amz-version-id"] = "v1"
            if name in self.mock.locked:
                headers["x-amz-object-lock-retain-until-date"] = self.mock.locked[name]
        return 200, content, headers

    def write(self, name: str) -> Answer:
        mock, headers = self.mock, self.headers
        if mock.throttled:
            mock.throttled -= 1
            return error(429, "SlowDown", "The object exceeded the rate limit for mutations")
        if mock.has_object_lock and not any(
            x.lower().startswith("x-amz-checksum-") for x in headers
        ):
            needed = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Part requests"
            return error(400, "InvalidRequest", f"{needed} with Object Lock parameters")
        done = (200, b"", tags_of(self.body))
        if part := self.query.get("partNumber") or self.query.get("blockid"):
            mock.parts[name, part] = self.body
            return done
        if headers["If-None-Match"] == "*" or headers["x-goog-if-generation-match"] == "0":
            if mock.conditions == "refused":
                return error(501, "NotImplemented", "A header implies what is not implemented")
            if mock.conditions == "obeyed" and name in mock.files:
                return error(409 if mock.scheme == "az" else 412, "PreconditionFailed")
        elif condition := headers["If-Match"] or headers["x-goog-if-generation-match"]:
            present = tags_of(mock.files[name]).values() if name in mock.files else ()
            if mock.conditions == "obeyed" and condition not in present:
                return error(412, "PreconditionFailed")
        if refusal := self.retention(name):
            return refusal
        if self.query.get("comp") == "blocklist":
            self.join(name, "Uncommitted")
        else:
            mock.files[name] = self.body
        return done

    def join(self, name: str, element: str) -> None:
        parts = re.findall(f"<{element}>([^<]+)<", self.body.decode())
        self.mock.files[name] = b"".join(self.mock.parts[name, part] for part in parts)

    def retention(self, name: str) -> Answer | None:
        """S3 has no such refusal: it keeps the locked version, and hides it."""
        if name not in self.mock.locked or self.mock.scheme == "s3":
            return None
        if self.mock.scheme == "gs":
            return error(403, "RetentionPolicyNotMet", "Object is subject to a retention policy")
        return error(409, "BlobImmutableDueToPolicy", IMMUTABLE)

    def delete(self, name: str) -> Answer:
        if refusal := self.retention(name):
            return refusal
        self.mock.files.pop(name, None)
        return 204, b"", {}

    def delete_in_batch(self) -> Answer:
        text = self.body.decode()
        if self.mock.scheme == "s3":
            return error(501, "NotImplemented")  # as some stores do
        (name,) = re.findall(rf"DELETE \S*?/{BUCKET}/(\S+)", text)
        status = "202 Accepted" if self.delete(unquote(name))[0] < 300 else f"409 {IMMUTABLE}"
        part = f"Content-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\nx-ms-version: 1\r\n\r\n"
        kind = {"Content-Type": "multipart/mixed; boundary=part"}
        return 202, f"--part\r\n{part}\r\n--part--\r\n".encode(), kind


IMMUTABLE = "This operation is not permitted as the blob is immutable due to a policy."


@contextmanager
def cloud_mock(scheme: str) -> Iterator[CloudMock]:
    mock = CloudMock(scheme)
    handler = type("Handler", (CloudHandler,), {"mock": mock})
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        mock.endpoint = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield mock
        finally:
            server.shutdown()
