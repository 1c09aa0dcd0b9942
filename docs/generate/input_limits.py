"""The text of the page on input limits, and the limits that single parsers have."""

from __future__ import annotations

from etcdpilot.clusterfile.yamltree import MAX_NODES
from etcdpilot.libs.gotemplate import Limits
from etcdpilot.libs.gotemplate.template_executor import MAX_DEPTH
from etcdpilot.libs.yaml_text import MOST_VALUES

INNER_LIMITS = (
    ("values in a cluster file; an alias counts as much as its content", MAX_NODES),
    ("values in YAML that `lint` reads, counted in the same way", MOST_VALUES),
    ("steps of one run of a confd template", Limits().steps),
    ("characters that one confd template writes", Limits().characters),
    ("confd templates that call each other", MAX_DEPTH),
)

INPUT_LIMITS = """\
# Input files and their limits

## Text

Text may be UTF-8 or UTF-16, with or without a byte-order mark, and with any line ends. A file that etcdpilot edits keeps
all of these. Other encodings, and compressed files, are refused with the cause. The value for `kv put` is stored
byte for byte.

## Certificates and keys

They may be PEM or DER, indented, with comments, and combined in one file. The leaf may be anywhere in its chain. What etcdpilot
writes to a host is always clean PEM. PKCS#7, PKCS#12 and `TRUSTED CERTIFICATE` are refused with the `openssl` command
that converts them.

`--cacert`, `--cert` and `--key` are checked before the first connection. The key must belong to the certificate, and
have no passphrase. If `etcdpilot-client` is installed alone, it needs the package cryptography for DER.

A key or credentials in place of a path are refused, and not shown. Nor is the path of a missing password file,
unless it has an ending such as `.txt` or `.pw`.

## Typed values

| value | also accepted |
| --- | --- |
| `true`, `false` in a cluster file | `yes`, `no`, `on`, `off`, also with capitals |
| lifetimes and schedules, such as `90d` | `90 days`, `1h30m`, `1.5h`, `6 months`. `m` means minutes, and `M` is refused |
| a release, such as `3.6.18` | `v3.6.18`. For `init`, `upgrade` and `lint`, `3.6` means the newest 3.6 that etcdpilot knows |

## Limits

Larger input is refused before it is parsed. Snapshots and key exports may have any size.

{files}

The limits below are found while the input is read or run. A confd template that loops without end can take some seconds to
reach its limit. `lint` gives up after {patience:.0f} seconds of the processor, and as many more for every
200,000 characters.

{within}
"""
