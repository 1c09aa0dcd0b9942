"""Options that several commands have."""

from functools import partial, wraps
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import Callback, Decorator, together

TOOLS_HELP = "With --pods: an image with sh and GNU coreutils."
TOOLS_IMAGE = click.option("--tools-image", default="", help=TOOLS_HELP)
# For commands that need it only to fetch a kept copy. `selected_copy` finds it in the context.
TOOLS_FOR_COPIES = click.option(
    "--tools-image",
    default="",
    help=TOOLS_HELP,
    expose_value=False,
    callback=lambda context, _, image: context.meta.update(tools_image=image),
)
ALLOW_REDUCED_REDUNDANCY = flag(
    "--allow-reduced-redundancy",
    "reduced_redundancy",
    help="Remove a healthy member before its replacement has joined. Lowers the fault tolerance meanwhile.",
)


EMPTY = flag(
    "--empty",
    help="Create the cluster empty, although its store or its hosts may have backups of a cluster that was not destroyed.",
)
ALLOW_REVERT = flag(
    "--allow-revert",
    "revert",
    help="Accept a cluster file that reverts changes applied from another clone.",
)


SSH_LOGIN = together(
    click.option("--identity", default="", help="File of the SSH key."),
    flag(
        "--accept-new-host-keys",
        "accept_new",
        help="Accept and record the keys of hosts that are not in known_hosts yet.",
    ),
)

# Each command says in its help what it uses these for.
etcd_dir_option = partial(click.option, "--etcd-dir", "etcd")
etcd_image_option = partial(click.option, "--etcd-image", "image", default="")
ca_key_option = partial(click.option, "--ca-key", default="", metavar="FILE")


def data_directory(text: str, *, must_exist: bool) -> Decorator:
    """Add --data-dir with this help, and --wal-dir, which is refused without it."""

    def checked(command: Callback) -> Callback:
        @wraps(command)
        def wrapped(**given: Any) -> Any:
            if given["wal_dir"] and not given["data_dir"]:
                raise click.UsageError("--wal-dir needs --data-dir.")
            return command(**given)

        return wrapped

    folder = click.Path(exists=must_exist, file_okay=False, resolve_path=True)
    return together(
        click.option("--data-dir", type=folder, help=text),
        click.option("--wal-dir", type=folder, help="With --data-dir: the member's separate WAL."),
        checked,
    )


def yes_i_mean(text: str) -> Decorator:
    return click.option("--yes-i-mean", "meant", metavar="NAME", help=text)


MEANT = yes_i_mean(
    "Confirm with the name of the cluster. Without this option, you are asked for it, unless the cluster is local."
)
CLIENT_FOLDER = click.option(
    "--out",
    type=click.Path(path_type=Path, readable=False),
    metavar="DIR",
    help="Where `pki client` wrote the files. Needed if NAME has several directories.",
)
KEY_PREFIX = click.option("--key-prefix", "prefix", default="", help="Only keys with this prefix.")

# By their keys below `backup.keep`, in the order of `RetentionPolicy`.
KEEP_RULES = {
    "last": "of the newest backups",
    "hourly": "hourly backups: the newest one of each hour",
    "daily": "daily backups: the newest one of each day",
    "weekly": "weekly backups: the newest one of each week",
    "monthly": "monthly backups: the newest one of each month",
}
KEEP = together(
    *(
        click.option(
            f"--keep-{rule}",
            rule,
            default=0,
            type=click.IntRange(0),
            help=f"Keep this many {what}.",
        )
        for rule, what in KEEP_RULES.items()
    )
)
