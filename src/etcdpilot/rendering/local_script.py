"""The script that starts a local member, with one option in each line."""

import posixpath
import shlex

from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.rendering.guard import guard_words
from etcdpilot.rendering.options import Options, flag

HEADER = "#!/bin/sh\n# Written by etcdpilot from the cluster file. Starts one member in the foreground.\n"


def script_path(member: MemberSpec) -> str:
    return f"{member.paths.config}/run"


def local_script(member: MemberSpec, options: Options) -> str:
    """The script ends with `exec`, so that its process is etcd."""
    words = [shlex.quote(flag(option, value)) for option, value in options.items()]
    start = " \\\n  ".join((f"exec {shlex.quote(f'{member.paths.bin}/etcd')}", *words))
    return f"{HEADER}/bin/sh {shlex.join(guard_words(member))} || exit 1\n{start}\n"


def programs_in(script: str) -> str:
    """The directory of the etcd that such a script starts; empty for any other text."""
    line = next((line for line in script.splitlines() if line.startswith("exec ")), "")
    words = shlex.split(line.removesuffix("\\"))
    return posixpath.dirname(words[1]) if len(words) > 1 else ""
