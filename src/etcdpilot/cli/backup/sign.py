"""`backup sign`: signs backups again after a change of the signing key."""

import asyncio

import click

from etcdpilot.console.changing.dialog import confirm
from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, YES, Invocation, shared
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.dry_run import end_if_dry


@click.command()
@shared(FILE, OUTPUT, YES, DRY_RUN)
@click.argument("words", metavar="OLD-KEY", nargs=-1, required=True)
def sign(call: Invocation, words: tuple[str, ...]) -> None:
    """Re-sign what OLD-KEY has signed, so you can remove it from `backup.signed-by`."""
    from etcdpilot.libs.envelope.signatures import plain_signer
    from etcdpilot.workflows.backup.new_signer import sign_again

    try:
        former = plain_signer(" ".join(words))
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="OLD-KEY") from None
    cluster = select_cluster(call.file, call.state, needs_hosts=False)
    end_if_dry(f"Would sign again every backup that {former} has signed.")
    if not call.yes:
        confirm("Backups that somebody has forged with the old key stay trusted too. Sign all?")
    count, signer = asyncio.run(sign_again(cluster, former))
    text = f"Signed {plural(count, 'file')}. In `backup.signed-by`, replace the old key with:"
    call.print_result({"files": count, "signer": signer}, f"{text}\n    {signer}")
