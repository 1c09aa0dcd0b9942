"""What every command gets without asking for it: --verbose, --timeout, and help that breaks no
word."""

import os
import re
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from itertools import pairwise

import click

from etcdpilot.console.groups import Verbs
from etcdpilot.files.misplaced_secrets import require_path, require_paths_in
from etcdpilot.model.sentences import clean

TIMED_OUT = "timed out"  # in `Context.obj`: the error
WHOLE_HELP = "etcdpilot.whole_help"  # in `Context.meta`
UNBROKEN_HYPHEN = "\u2011"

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


class WholeWords(click.HelpFormatter):
    """click would continue `--yes-i-mean` in the next line after any of its hyphens."""

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        super().write_usage(prog, unbroken(args), prefix)

    def write_text(self, text: str) -> None:
        super().write_text(unbroken(text))

    def write_dl(
        self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2
    ) -> None:
        super().write_dl([(name, unbroken(text)) for name, text in rows], col_max, col_spacing)

    def getvalue(self) -> str:
        return super().getvalue().replace(UNBROKEN_HYPHEN, "-")


def unbroken(text: str) -> str:
    return text.replace("-", UNBROKEN_HYPHEN)


class CommandContext(click.Context):
    formatter_class = WholeWords

    def get_help(self) -> str:
        from etcdpilot.console.help_pages import examples_text, short_help

        if isinstance(self.command, click.Group):
            return super().get_help()
        is_whole = self.meta.get(WHOLE_HELP)
        return f"{super().get_help()}\n{examples_text(self)}" if is_whole else short_help(self)


def show_requests(ctx: click.Context, option: click.Parameter, is_wanted: bool) -> None:
    if not is_wanted or ctx.resilient_parsing:
        return
    import logging

    from etcdpilot.libs.request_log import REQUESTS, is_tracing

    class ToStderr(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            with suppress(OSError):  # a closed pipe must not end a change
                click.echo(clean(record.getMessage()), err=True)

    if not is_tracing():
        REQUESTS.addHandler(handler := ToStderr())
        REQUESTS.setLevel(logging.DEBUG)
        ctx.find_root().call_on_close(partial(REQUESTS.removeHandler, handler))
        ctx.find_root().call_on_close(partial(REQUESTS.setLevel, logging.NOTSET))


def limit_time(ctx: click.Context, option: click.Parameter, text: str | None) -> None:
    if text is None or ctx.resilient_parsing:
        return
    from etcdpilot.console.error_output import show
    from etcdpilot.model.spec.backup_settings import duration_of
    from etcdpilot.workflows.context.time_limit import TIME_LIMIT

    limit, call = duration_of(f"{text}s" if text.isdecimal() else text), ctx.ensure_object(dict)
    if not limit:
        raise click.BadParameter("write at least one second, such as 30s, 10m or 1h.")
    if TIMED_OUT in call:
        raise click.BadParameter("it was given twice.")

    def give_up() -> None:
        show(call[TIMED_OUT], call)
        sys.stdout.flush()
        os._exit(call[TIMED_OUT].exit_code)

    call[TIMED_OUT] = None
    expired = partial(call.__setitem__, TIMED_OUT)
    ctx.find_root().with_resource(TIME_LIMIT.running(limit.total_seconds(), expired, give_up))


COMMON_OPTIONS: list[click.Parameter] = [
    click.Option(
        ["--verbose"],
        is_flag=True,
        callback=show_requests,
        help="Show each request to a host, to etcd or to Kubernetes with its duration, on stderr.",
        expose_value=False,
    ),
    click.Option(
        ["--timeout"],
        metavar="DURATION",
        callback=limit_time,
        help="Give up after this time, such as 30s or 10m. A change first reaches a safe step.",
        expose_value=False,
    ),
]


def with_conventions(command: click.Command) -> click.Command:
    """Also for the commands below it. One that passes its options on to another program gets ours
    only before its name."""
    is_new, command.context_class = command.context_class is not CommandContext, CommandContext
    if isinstance(command, Verbs):
        command.prepare = with_conventions
    if isinstance(command, click.Group):
        for each in command.commands.values():
            with_conventions(each)
    elif is_new and not command.context_settings.get("ignore_unknown_options"):
        command.params += COMMON_OPTIONS
    return command


# Refuses secrets on the command line before it is parsed, because usage errors repeat words.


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
