"""Keys of age, and SSH keys in their place, as text."""

import re
from collections.abc import Iterable

import pyrage

AgeIdentity = pyrage.x25519.Identity | pyrage.ssh.Identity
AgeRecipient = pyrage.x25519.Recipient | pyrage.ssh.Recipient
SECRET = "AGE-SECRET-KEY-1"
POST_QUANTUM = "AGE-SECRET-KEY-PQ-1"
LARGEST_RSA = 4096  # bits; the library reports a file for a larger key as damaged
UNSUPPORTED = "etcdpilot does not support {}. Decrypt the backup with `age -d` first."
SSH_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?-----END [A-Z ]+-----", re.DOTALL)
KEY_START = re.compile(r"(?<=[\s,;])(?=ssh-\S+\s+AAAA|age1\w{20})")
KEY_BODY = re.compile(r"AAAA[\w+/]{20,}|(?i:age1)\w{20,}")


def new_identity() -> str:
    """The text of a key file, as `age-keygen` writes it."""
    identity = pyrage.x25519.Identity.generate()
    return f"# public key: {identity.to_public()}\n{identity}\n"


def public_key_of(text: str) -> str:
    """Of the first key of age in such a file. ValueError if there is none."""
    for identity in identities_in(text):
        if isinstance(identity, pyrage.x25519.Identity):
            return str(identity.to_public())
    raise ValueError("It has no key of age.")


def split_public_keys(text: str) -> list[str]:
    """Split a text into its keys, each with its comment. A key behind # is never taken."""
    lines = [line for line in text.splitlines() if not line.lstrip().startswith("#")]
    if any(KEY_BODY.search(line.partition("#")[2]) for line in lines):
        return [text]  # it is unclear whether that key is meant, so the text is refused
    parts = (part.strip(" \t\n,;-") for part in KEY_START.split("\n".join(lines)))
    return [part for part in parts if part] or [text]


def require_one_key(text: str) -> None:
    """Raise ValueError if a second key would be taken for the comment of the first."""
    if len(KEY_BODY.findall(text)) > 1:
        raise ValueError("this has several keys; write one, or in a list one for each item")


def plain_recipient(text: str) -> str:
    """Without the comment of an SSH key. ValueError, which never repeats a private key."""
    if "AGE-SECRET-KEY-" in text.upper() or "PRIVATE KEY" in text:
        raise ValueError("this is a private key; write its public key, and keep this one secret")
    require_one_key(text)
    plain = " ".join(text.split()[:2]) if text.lstrip().startswith("ssh-") else text.strip()
    recipient_of(plain)
    return plain


def recipient_of(text: str) -> AgeRecipient:
    if text.startswith("age1pq1"):
        raise ValueError("etcdpilot does not support post-quantum keys of age; use another key")
    try:
        if text.startswith("ssh-"):
            return pyrage.ssh.Recipient.from_str(text)
        return pyrage.x25519.Recipient.from_str(text)
    except pyrage.RecipientError:
        raise ValueError(
            f"{text[:70]!a} is not a public key for age, or it has a typing error; write age1…, "
            f"ssh-ed25519 … or ssh-rsa … with at most {LARGEST_RSA} bits"
        ) from None


def recipients_of(texts: Iterable[str]) -> list[AgeRecipient]:
    return [recipient_of(text) for text in texts]


def identities_in(text: str) -> list[AgeIdentity]:
    """All private keys in a file. ValueError with a sentence that repeats nothing of it."""
    lines = [line.strip() for line in text.splitlines()]
    found: list[AgeIdentity] = [_ssh_identity(each) for each in SSH_KEY.findall("\n".join(lines))]
    for number, line in enumerate(lines, 1):
        if line.upper().startswith(SECRET):
            try:
                found.append(pyrage.x25519.Identity.from_str(line.upper()))
            except pyrage.IdentityError:
                raise ValueError(f"The key in line {number} is incomplete or changed.") from None
    if not found:
        raise ValueError(_why_no_identity(lines))
    return found


def _ssh_identity(block: str) -> AgeIdentity:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization as pem

    load = pem.load_ssh_private_key if "OPENSSH" in block else pem.load_pem_private_key
    try:
        key = load(block.encode(), None, unsafe_skip_rsa_key_validation=True)  # age checks it
        if getattr(key, "key_size", 0) <= LARGEST_RSA:
            usual = (pem.Encoding.PEM, pem.PrivateFormat.OpenSSH, pem.NoEncryption())
            return pyrage.ssh.Identity.from_buffer(key.private_bytes(*usual))
        why = UNSUPPORTED.format(f"RSA keys of more than {LARGEST_RSA} bits")
    except TypeError:
        why = "The SSH key has a passphrase. Remove that from a copy: `ssh-keygen -p -f COPY`."
    except ValueError, UnsupportedAlgorithm, pyrage.IdentityError:
        why = "age takes only complete SSH keys of the types ed25519 and rsa."
    raise ValueError(why)


def _why_no_identity(lines: list[str]) -> str:
    first = next((line for line in lines if line and not line.startswith("#")), "")
    if first.startswith(("age1", "ssh-")):
        return "It has a public key. Decrypting needs the private one."
    if first.startswith(POST_QUANTUM):
        return UNSUPPORTED.format("post-quantum keys of age")
    if first.startswith("AGE-PLUGIN-"):
        return "Its key needs a plugin of age. Decrypt the backup with `age -d` first."
    if first.startswith(("age-encryption.org/", "-----BEGIN AGE")):
        return "It is encrypted itself. Decrypt it with `age -d` first."
    return f"It has no line that begins with {SECRET}, and no private SSH key."
