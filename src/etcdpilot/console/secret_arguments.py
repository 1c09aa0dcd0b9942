"""Refuses secrets on the command line before it is parsed, because usage errors repeat words."""

import os
import re
from itertools import pairwise

from etcdpilot.files.misplaced_secrets import require_path, require_paths_in

# Variables of other programs, such as $KUBECONFIG, are checked only where they are used.
PATH_VARIABLES = (
    *("ETCDPILOT_FILE", "ETCDPILOT_STATE", "ETCDPILOT_BACKUPS", "ETCDPILOT_DECRYPT_WITH"),
    *("ETCDPILOT_ETCD", "ETCDPILOT_ARCHIVE", "ETCDPILOT_CA_PASSPHRASE_FILE"),
    *("ETCDPILOT_SAFE_DIRECTORIES", "XDG_CACHE_HOME", "XDG_STATE_HOME"),
)
LOGIN_OPTIONS = ("--user", "--password", "-password", "-auth-token")
# Keys and values in etcd may be secrets. In commands that take them, only these options are paths.
DATA_COMMANDS = {("kv", verb) for verb in ("put", "get", "del", "ls", "watch", "history")}
PATH_OPTIONS = "-f|--(?:file|state|cacert|cert|key|kubeconfig|identity|decrypt-with|lineage|cluster|store|from|to|dest-.*)"


def require_no_secrets(words: list[str]) -> None:
    require_paths_in(os.environ, PATH_VARIABLES)
    takes_data = DATA_COMMANDS & set(pairwise(words)) or (
        "ctl" in words and "snapshot" not in words
    )
    for before, word in pairwise(("", *words)):
        option = before if re.fullmatch("--?[a-z][a-z0-9-]*", before) else ""
        if joined := re.match("--?[a-z][a-z0-9-]*(?==)|-f", word):
            option = joined[0]
        is_data = takes_data and not re.fullmatch(PATH_OPTIONS, option)
        if not is_data and option not in LOGIN_OPTIONS:
            require_path(word, f"The argument after {option}" if option else "An argument")
