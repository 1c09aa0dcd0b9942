"""Shows the blocks of evidence on a terminal."""

from collections.abc import Iterator, Sequence
from copy import replace
from datetime import datetime

import click

from etcdpilot.console.text import wrapped
from etcdpilot.model.reports.member_blocks import (
    LogExcerpt,
    MemberBlock,
    alike_blocks,
    rows_of,
    title_of,
)


def block_texts(
    blocks: Sequence[MemberBlock],
    now: datetime,
    *,
    details: bool = False,
    above: str = "",
    is_explained: bool = False,
) -> Iterator[str]:
    """Yield a paragraph for each fault, or with `details` for each member.

    `above` has the findings on the same screen. A log that they quote whole is not repeated. If
    the fault `is_explained`, only the last warning is shown beside the errors, and the findings
    have said what matters of its files and options. So that the outage fits one screen, a block
    without a state or an error then also leaves its data and its changes to `details`.
    """
    for alike in [[each] for each in blocks] if details else alike_blocks(blocks):
        block = alike[0]
        if not details and all(len(x.text) > 20 and x.text in above for x in block.log.latest):
            block = replace(block, log=replace(block.log, latest=()))
        if is_explained and not details:
            block = replace(block, log=with_last_warning(block.log), files=(), options=())
            if block.process is None and all(line.is_warning for line in block.log.latest):
                block = replace(block, data=None, changes=())
        rows = rows_of(block, now, details=details)
        if rows:
            title = click.style(wrapped("", f"{title_of(alike)}:"), bold=True)
            yield "\n".join((title, *(wrapped(f"  {x.label:<8} ", x.text) for x in rows)))


def with_last_warning(log: LogExcerpt) -> LogExcerpt:
    """Drop all other warnings from the latest lines."""
    earlier = [line for line in log.latest if line.is_warning][:-1]
    return replace(log, latest=tuple(line for line in log.latest if line not in earlier))
