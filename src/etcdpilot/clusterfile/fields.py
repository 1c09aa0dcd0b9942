"""Checks single values of a cluster file. Each function returns the normal form, or raises
ValueError.

These values are written to unit files, environment files, URLs, certificates and shell commands. So
each field allows only the characters that it needs: no quotes, `$`, backslashes, `%` (which systemd
expands), newlines, `..` or look-alike letters. `up` and `init` check their arguments here, too, so
this module must import quickly.
"""

import ipaddress
import re
import unicodedata
from collections.abc import Callable
from datetime import timedelta

from etcdpilot.files.misplaced_secrets import NOT_A_PATH, is_secret
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import mention
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.backup_settings import LONGEST, duration_of

NAME = re.compile(r"[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?")
LABEL = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?")
WORD = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?")
SSH_USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.@-]{0,63}")
SYSTEM_USER = re.compile(r"[a-z_][a-z0-9_-]{0,30}")
UNIT = re.compile(r"[A-Za-z0-9]([A-Za-z0-9:_.-]{0,62}[A-Za-z0-9])?")
INTERFACE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,14}")
FILE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")
PATH_PART = re.compile(r"[A-Za-z0-9._+@-]{1,100}")
MEMBER_ID = re.compile(r"[0-9a-fA-F]{1,16}")
RECOVERY_KEY = re.compile(r"[A-Za-z0-9+/]{43}=|[A-Za-z0-9+/]{64}")
DIGEST = re.compile(r"[0-9a-f]{64}")
PACKAGE = re.compile(r"[a-z0-9][a-z0-9+.-]{1,99}")
ADDRESS_LIKE = re.compile(r"(?:.*\.)?(?:[0-9]+|0[xX][0-9a-fA-F]*)")
SETTING_NAME = re.compile(r"[A-Z][A-Za-z0-9]{1,63}")
SETTING_VALUE = re.compile(r"[A-Za-z0-9 ._:/@,+=~-]{1,400}|[0-9]{1,3}%")
OPTION_VALUE = re.compile(r"[A-Za-z0-9 ._:/@,+=~*\[\]-]{0,1000}")
WEB_ADDRESS = re.compile(
    r"(https?|file)://[A-Za-z0-9\[\]:._-]*(/[A-Za-z0-9._~+@=,{}-]*)*(\?[A-Za-z0-9._~+@=,&-]*)?"
)
STORE = re.compile(
    r"(file:///|s3://|gs://|az://)[A-Za-z0-9][A-Za-z0-9._@+-]*(/[A-Za-z0-9][A-Za-z0-9._@+-]*)*/?"
)
RELEASE = re.compile(r"v?[0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4}")
PUBLISHED = "published"  # the digest is in the SHA256SUMS file next to the archive
LOCAL_PATH_MARKS = frozenset(" ._-+@=,:/~()")
SYSTEM_DIRECTORIES = frozenset(
    """/bin /boot /dev /etc /home /lib /lib64 /media /mnt /opt /proc /root /run /sbin /srv /sys /tmp /usr /var
    /etc/ssl /etc/ssl/certs /etc/systemd /etc/systemd/system /usr/bin /usr/lib /usr/local /usr/local/bin /usr/sbin
    /usr/share /var/cache /var/lib /var/log /var/run /var/spool /var/tmp""".split()  # noqa: SIM905
)


COMMAND_LINE = re.compile(r"[A-Za-z0-9._/@:=+,-]+( [A-Za-z0-9._/@:=+,-]+)*")


def shown(text: str) -> str:
    """The text as it can be printed on any terminal: escaped and shortened."""
    if is_secret(text):
        return "this secret"
    return ascii(text if len(text) <= 60 else text[:57] + "...")


def no_secret(path: str) -> str:
    if is_secret(path):
        raise ValueError(NOT_A_PATH)
    return path


def printable(text: str) -> str:
    """Raise ValueError if the text has invisible characters or `..` in a path."""
    if ".." in visible(text).split("/"):
        raise ValueError(f"{shown(text)} must not contain ..")
    return text


def visible(text: str) -> str:
    """Raise ValueError if the text has invisible characters: control, zero-width, bidirectional,
    private or broken ones."""
    for character in text:
        if unicodedata.category(character).startswith(("C", "Zl", "Zp")):
            raise ValueError(
                f"{shown(text)} contains the invisible character U+{ord(character):04X}"
            )
    if len(text) > 1000:
        raise ValueError("it is longer than 1000 characters")
    return text


def matched(pattern: re.Pattern[str], text: str, what: str, rule: str) -> str:
    if not pattern.fullmatch(printable(text)):
        raise ValueError(f"{shown(text)} is not {what}; {rule}")
    return text


def matching(pattern: re.Pattern[str], what: str, rule: str) -> Callable[[str], str]:
    return lambda text: matched(pattern, text, what, rule)


def without_double_dot(pattern: re.Pattern[str], text: str, what: str, rule: str) -> str:
    if ".." in matched(pattern, text, what, rule):
        raise ValueError(f"{shown(text)} is not {what}; remove the double dot")
    return text


ssh_user = matching(SSH_USER, "a user name", "use letters, digits, dots, hyphens and underscores")
system_user = matching(
    SYSTEM_USER, "a system user", "use up to 31 lowercase letters, digits, hyphens and underscores"
)
interface = matching(
    INTERFACE, "a network interface", "write it as `ip link` shows it, such as eth0"
)
package = matching(
    PACKAGE, "a package name", "write it as the distribution does, such as etcd-server"
)
setting_value = matching(
    SETTING_VALUE, "a plain value", "do not use quotes, $, \\ and % (systemd expands them)"
)
option_value = matching(
    OPTION_VALUE, "a plain value", "do not use quotes, $, \\ and % (systemd and shells expand them)"
)
any_address = matching(
    WEB_ADDRESS, "an address", "write https://host/path, without quotes, spaces, $ or %"
)


def name(text: str) -> str:
    """A member's or the cluster's name. etcd itself accepts `$(id)` and newlines, and fails later
    if a name contains `=` or `,`."""
    rule = "use 1 to 63 lowercase letters, digits, dots, hyphens or underscores, a letter or digit at both ends"
    return without_double_dot(NAME, text, "a name", rule)


def host(text: str) -> str:
    """A host name or an address without brackets; addresses come back canonical."""
    bare = text[1:-1] if text.startswith("[") and text.endswith("]") else text
    try:
        address = ipaddress.ip_address(printable(bare))
    except ValueError:
        return _host_name(text)
    if address.is_unspecified or address.is_multicast:
        raise ValueError(
            f"{shown(text)} is not the address of one host; write the address at which the other members reach it"
        )
    if "%" in bare:
        raise ValueError(f"{shown(text)} contains an interface; write only the address")
    return str(address)


def _host_name(text: str) -> str:
    printable(text)
    good = len(text) <= 253 and all(LABEL.fullmatch(label) for label in text.split("."))
    if not good:
        example = "write 10.0.1.10, fd00::10 or db-1.example.com"
        raise ValueError(f"{shown(text)} is neither a host name nor an address; {example}")
    if ADDRESS_LIKE.fullmatch(text):
        raise ValueError(
            f"{shown(text)} is not a valid address; write four numbers from 0 to 255, no leading zeros"
        )
    return text


def certificate_name(text: str) -> str:
    """A name or address for a certificate; `*.example.com` stands for one label."""
    return "*." + _host_name(text[2:]) if text.startswith("*.") else host(text)


def url(text: str) -> str:
    """A URL of a member: scheme, host and port, nothing more; canonical as etcd prints it."""
    if "," in printable(text):
        raise ValueError(f"{shown(text)} contains a comma; write one URL for each item of the list")
    if text.count(":") > 2 and "[" not in text:
        raise ValueError(
            f"{shown(text)} contains an IPv6 address without brackets; write https://[fd00::10]:2380"
        )
    parsed = MemberUrl.parse(text)
    if parsed.host in ("0.0.0.0", "::"):
        return str(parsed)
    return str(MemberUrl(parsed.scheme, host(parsed.host), parsed.port))


def remote_path(text: str) -> str:
    """An absolute path on a host, without a closing slash."""
    printable(no_secret(text))
    parts = text.removesuffix("/").split("/")
    rule = "write an absolute path of letters, digits and . _ + @ - only"
    if parts[0] or len(parts) < 2 or not all(PATH_PART.fullmatch(part) for part in parts[1:]):
        raise ValueError(f"{shown(text)} is not a path that is allowed in a unit file; {rule}")
    if "." in parts:
        raise ValueError(f"{shown(text)} must not contain . as a directory")
    return "/".join(parts)


def own_directory(text: str) -> str:
    """A directory that etcdpilot may create, restrict and rename. Refuses directories of the
    system."""
    path = remote_path(text)
    if path in SYSTEM_DIRECTORIES or path.startswith(("/proc/", "/sys/", "/dev/")):
        raise ValueError(f"{path} belongs to the system; choose a directory below it")
    return path


def local_path(text: str) -> str:
    """As `local_file`, without `..`."""
    return printable(local_file(text))


def local_file(text: str) -> str:
    """A path on this machine. Spaces and letters of any language are allowed, characters with a
    meaning in shells are not."""
    visible(no_secret(text))
    good = all(mark in LOCAL_PATH_MARKS or unicodedata.category(mark)[0] in "LNM" for mark in text)
    if not text.strip() or not good or text.startswith("-"):
        raise ValueError(
            f"{shown(text)} is not a path; use letters, digits, spaces and . _ - + @ = , : ( ) only"
        )
    if text.startswith("~") and not text.startswith("~/"):
        raise ValueError(f"{shown(text)} starts with the home of another user; write the full path")
    return text


def given_path(text: str) -> str:
    """A path on this machine in which {name} stands for a member's name."""
    local_file(text.replace("{name}", "name"))
    return text


def archive(text: str) -> str:
    """An archive's address or path, which may hold {version} and {arch}."""
    placeholders = re.sub(r"\{(version|arch)\}", "", text)
    if "://" not in text:
        local_path(placeholders)
        return text
    any_address(text)
    if "{" in placeholders or "}" in placeholders:
        raise ValueError(
            f"{shown(text)} contains braces; only {{version}} and {{arch}} are replaced"
        )
    return text


def web_address(text: str) -> str:
    if "{" in text or not text.startswith(("http://", "https://")):
        raise ValueError(f"{shown(text)} is not an address; write https://host/path")
    return any_address(text)


def jump(text: str) -> str:
    """`user@host:port`, several joined by commas, as OpenSSH's ProxyJump takes them."""
    hops = printable(text).split(",")
    for hop in hops:
        login, at, target = hop.rpartition("@")
        if at:
            ssh_user(login)
        where, port_text = split_port(target)
        host(where)
        if port_text:
            port(port_text)
    return ",".join(hops)


def split_port(text: str) -> tuple[str, str]:
    """`host:22`, `[fd00::1]:22`, `fd00::1` or `host` into the host and the port's text, empty for
    none."""
    bracketed = re.fullmatch(r"\[([^\]]*)\](?::(.*))?", text)
    if bracketed:
        return bracketed[1], bracketed[2] or ""
    if text.count(":") == 1:
        before, _, after = text.partition(":")
        return before, after
    return text, ""


def port(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,5}", text) or not 1 <= int(text) <= 65535:
        raise ValueError(f"{shown(text)} is not a port; write a number from 1 to 65535")
    return int(text)


def count(text: str) -> int:
    """A number of backups to keep, at least 1."""
    if not re.fullmatch(r"[0-9]{1,9}", text) or int(text) < 1:
        raise ValueError(
            f"{shown(text)} is not a number of backups; write 1 or more, or remove the line"
        )
    return int(text)


def unit(text: str) -> str:
    """Or the manifest of a static pod, for a member that will leave."""
    if text.startswith("/etc/kubernetes/manifests/"):
        return remote_path(text)
    return matched(
        UNIT, text.removesuffix(".service"), "a unit name", "use letters, digits and : _ . - only"
    )


def file_name(text: str) -> str:
    rule = "use letters, digits and . _ - only, and no directory"
    return without_double_dot(FILE_NAME, no_secret(text), "a file name", rule)


def file_name_or_path(text: str) -> str:
    return remote_path(text) if text.startswith("/") else file_name(text)


def word(text: str) -> str:
    return without_double_dot(WORD, text, "a plain word", "use letters, digits and . _ - only")


def member_id(text: str) -> str:
    """A member's ID as etcdctl prints it: hex without leading zeros."""
    rule = f"write it as {mention('status')} shows it, such as 8e9e05c52164694d"
    matched(MEMBER_ID, text, "a member ID", rule)
    if not int(text, 16):
        raise ValueError("no member has the ID 0")
    return f"{int(text, 16):x}"


def version(text: str) -> str:
    """A release, canonical: `3.5.30`. 3.10 is neither 3.1 nor 3.10.0."""
    example = "3.5.30"
    if not RELEASE.fullmatch(text):
        from etcdpilot.model.etcd.releases import completed

        example = completed(text) if RELEASE.fullmatch(completed(text)) else example
    matched(RELEASE, text, "a release of etcd", f"write all three numbers, such as {example}")
    return str(Version.parse(text))


def digest_or_published(text: str) -> str:
    """A SHA-256, or `published`, which means the list next to etcd's archives."""
    rule = "write the 64 hex digits that `sha256sum` prints"
    if text == PUBLISHED:
        return text
    return matched(DIGEST, printable(text).lower(), "a SHA-256", rule)


def store(text: str) -> str:
    """Where snapshots go: `/srv/backup`, `file:///srv/backup`, `s3://bucket/prefix`."""
    text = f"file://{text}" if text.startswith("/") else text
    if "://" in text and any(each.isspace() for each in no_secret(text)):
        raise ValueError(f"{shown(text)} has a space; choose a name without one")
    rule = "write /path, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix; credentials are not allowed here"
    if text.startswith("file:///"):
        rule = "each name in the path begins with a letter or digit of ASCII, and may also have . _ @ + -"
    return matched(STORE, no_secret(text), "a store", rule)


def recipient(text: str) -> str:
    from etcdpilot.libs.envelope.age_keys import plain_recipient

    if is_secret(text):
        raise ValueError("this is a private key; write its public key, and keep this one secret")
    return plain_recipient(text)


def signer(text: str) -> str:
    from etcdpilot.libs.envelope.age_keys import require_one_key
    from etcdpilot.libs.envelope.signatures import plain_signer

    require_one_key(text)
    return plain_signer(text)


def recovery_key(text: str) -> str:
    """A recipient of age. Or a public key of 32 bytes, with a salt of 16 behind it if it comes from
    a passphrase."""
    if not RECOVERY_KEY.fullmatch(text) and text.lower().startswith(("age", "ssh-")):
        return recipient(text)
    rule = f"write the line that {mention('state new-key')} prints"
    return matched(RECOVERY_KEY, text, "a recovery key", rule)


def organisation(text: str) -> str:
    """Such as AT&T. Unlike a common name, it is never the name of a user or the value of a flag."""
    return subject_part(text, " .,_-+/@:&'()")


def subject_part(text: str, marks: str = " .,_-+/@:") -> str:
    """A part of a certificate's subject: letters of any language, digits, spaces and plain
    marks."""
    printable(text)
    good = text.strip() == text != "" and len(text) <= 64
    if not good or not all(character.isalnum() or character in marks for character in text):
        rule = f"use up to 64 letters, digits, spaces and {' '.join(marks[1:])}"
        raise ValueError(f"{shown(text)} is not allowed in a subject; {rule}")
    return text


def key_text(text: str) -> str:
    """A key of etcd, or the beginning of one. It may be empty."""
    printable(text)
    if not all(character.isalnum() or character in " .,_-+/@:=#" for character in text):
        rule = "use letters, digits, spaces and . , _ - + / @ : = #"
        raise ValueError(f"{shown(text)} is not allowed as a key here; {rule}")
    return text


def duration(text: str) -> timedelta:
    """`10y`, `90 days`, `1h30m`; at most a hundred years."""
    length = duration_of(text)
    if not length:
        raise ValueError(f"{shown(text)} is not a duration; write 10y, 90d, 12h or 30m")
    if length > LONGEST:
        raise ValueError(f"{shown(text)} is longer than a hundred years")
    return length


def command_line(text: str) -> str:
    """A program on a host with its arguments. What needs more belongs in a script there."""
    rule = "write a program and plain arguments; put anything else into a script on the host"
    # It may contain a token, so no error repeats it.
    if ".." in text.split("/"):
        raise ValueError("must not contain ..")
    if not COMMAND_LINE.fullmatch(text):
        raise ValueError(f"is not a command; {rule}")
    return printable(text)  # only its length can still be wrong
