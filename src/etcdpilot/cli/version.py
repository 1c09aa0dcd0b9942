"""`version`: prints the version of etcdpilot."""

import click

from etcdpilot import __version__
from etcdpilot.console.selecting.invocation import OUTPUT, Invocation, shared


@click.command()
@shared(OUTPUT)
def version(call: Invocation) -> None:
    """Print the version, and the commit if the build has recorded it."""
    commit = built_from()
    text = f"etcdpilot {__version__}" + (f" (commit {commit})" if commit else "")
    call.print_result({"version": __version__, "commit": commit}, text)


def built_from() -> str | None:
    """`release/build_hook.py` writes this module. A working copy has none."""
    try:
        from etcdpilot.built_from import COMMIT  # type: ignore[import-not-found]
    except ImportError:
        return None
    return str(COMMIT)
