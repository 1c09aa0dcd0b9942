"""In a plan as Markdown, what users, hosts and etcd have written stays text."""

from __future__ import annotations

import pytest
from markdown_it import MarkdownIt

from etcdpilot.cli.plan import plan_markdown
from etcdpilot.model.plans.plans import FileChange, Plan, Refusal
from etcdpilot.model.state.membership import Membership


def plan_with(text: str, files: int = 1) -> Plan:
    change = FileChange("etcd-0", f"/etc/{text}", "changed", f"---\n+++\n+{text}\n{text}")
    refusal = Refusal(text, text, text, "REF-016")
    return Plan("prod", Membership(), (), (refusal,), (text,), (change,) * files)


@pytest.mark.parametrize(
    "text",
    [
        "<img src=x> MARK",
        "\n```\n# MARK",
        "\n``````\n[MARK](https://example.com)",
        "\r```\r@MARK",
        "\n~~~\n</details> MARK",
    ],
)
def test_text_of_others_is_only_in_code_blocks(text: str) -> None:
    tokens = MarkdownIt().parse(plan_markdown(plan_with(text)))
    assert [each.type for each in tokens if "MARK" in each.content] == ["fence"] * 3


def test_a_large_plan_fits_into_a_comment_and_says_what_is_left_out() -> None:
    text = plan_markdown(plan_with("line\n" * 5000, files=9))
    assert len(text) < 65_536 and "more lines" in text and text.endswith("```\n\n</details>")
