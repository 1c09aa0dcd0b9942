"""Aborts the multipart uploads that interrupted backups have left in a bucket of S3.

No listing of files shows their parts, but they are billed. obstore has no calls for them.
"""

import re
from collections.abc import Callable
from datetime import datetime
from urllib.parse import quote
from xml.etree import ElementTree

from etcdpilot.etcd.transport.outbound import open_url, outbound_context

SECONDS = 5
MOST_BYTES = 8 << 20  # of one page. What is on the next one waits for the next run.
BACKUP_FILE = r"\d{8}T\d{6}Z-[\w.-]+"

type Signer = Callable[[str, str], str]  # gives the URL for a method and a target in the bucket


def abort_uploads(folder: str, before: datetime, sign: Signer, authorities: bytes | None) -> None:
    """Abort those of backups in this folder that began `before`. OSError if the store refuses."""
    context = outbound_context()
    if authorities:
        context.load_verify_locations(cadata=authorities.decode())

    def ask(method: str, target: str) -> bytes:
        with open_url(sign(method, target), SECONDS, method=method, context=context) as answer:
            return answer.successful().beginning(MOST_BYTES)

    listing = ask("GET", f"?uploads=&prefix={quote(folder, safe='')}")
    for key, upload_id in stale_uploads(listing, folder, before):
        ask("DELETE", f"/{quote(key)}?uploadId={quote(upload_id, safe='')}")


def stale_uploads(listing: bytes, folder: str, before: datetime) -> list[tuple[str, str]]:
    """Return the key and ID of each. An answer that cannot be read has none."""
    stale = []
    try:
        for upload in ElementTree.fromstring(listing).iterfind("{*}Upload"):
            key, upload_id = upload.findtext("{*}Key", ""), upload.findtext("{*}UploadId")
            began = datetime.fromisoformat(upload.findtext("{*}Initiated", ""))
            is_backup = re.fullmatch(re.escape(folder) + BACKUP_FILE, key)
            if is_backup and upload_id and began.timestamp() < before.timestamp():
                stale.append((key, upload_id))
    except ElementTree.ParseError, ValueError:
        return []
    return stale
