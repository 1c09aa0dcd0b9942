"""Files of age that a passphrase opens.

age times a short run of scrypt to choose the work factor, and to decide which ones it accepts. On a
busy machine that measurement can be far too low, so it is repeated.
"""

import re

import pyrage

from etcdpilot.libs.envelope.streams import NotOpened

WORK = re.compile(rb"age-encryption\.org/v1\n-> scrypt \S+ (\d+)\n")
ENOUGH_WORK = 17  # 2^17 rounds, and 128 MiB
ENCRYPTIONS, DECRYPTIONS = 4, 50  # a refusal to decrypt takes milliseconds


def with_passphrase(content: bytes, passphrase: str) -> bytes:
    by_work: dict[int, bytes] = {}
    for _ in range(ENCRYPTIONS):
        encrypted = pyrage.passphrase.encrypt(content, passphrase)
        work = WORK.match(encrypted)
        by_work[int(work[1]) if work else ENOUGH_WORK] = encrypted
        if max(by_work) >= ENOUGH_WORK:
            break
    return by_work[max(by_work)]


def without_passphrase(encrypted: bytes, passphrase: str) -> bytes:
    """Raises NotOpened."""
    for _ in range(DECRYPTIONS):
        try:
            return pyrage.passphrase.decrypt(encrypted, passphrase)
        except (pyrage.DecryptError, OSError) as error:
            if "excessive work" not in str(error).lower():
                raise NotOpened("the passphrase is wrong, or the file was changed") from None
    raise NotOpened("it needs more work than age allows on this machine; use a faster one")
