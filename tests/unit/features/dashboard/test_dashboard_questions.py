"""The answers of a cluster that the dashboard keeps for later requests."""

from __future__ import annotations

import asyncio
from itertools import count

from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.page_queries import Questions


async def answer(questions, *question, **options):
    return (await questions.ask(*question, **options))[0]


async def test_a_person_gets_a_late_answer_once_and_then_a_new_one() -> None:
    questions, may_answer, numbers = Questions(News()), asyncio.Event(), count()

    async def next_number() -> int:
        await may_answer.wait()
        return next(numbers)

    assert await answer(questions, "key", next_number) is None
    may_answer.set()
    await asyncio.sleep(0.01)
    assert [await answer(questions, "key", next_number) for _ in range(3)] == [0, 1, 2]


async def test_an_answer_from_before_a_change_is_not_shown_afterwards() -> None:
    questions, may_answer = Questions(News()), asyncio.Event()

    async def slow() -> str:
        await may_answer.wait()
        return "before the change"

    async def quick() -> str:
        return "after the change"

    assert await answer(questions, "key", slow) is None
    questions.forget_all()
    may_answer.set()
    assert await answer(questions, "key", quick) == "after the change"


async def test_a_page_that_updates_itself_keeps_its_answer_until_the_next_one_is_there() -> None:
    questions, may_answer = Questions(News()), asyncio.Event()

    async def first() -> str:
        return "first"

    async def second() -> str:
        await may_answer.wait()
        return "second"

    assert await answer(questions, "key", first) == "first"
    for asked in questions._asked.values():
        asked.asked = asked.answered = asked.answered - 100
    assert await answer(questions, "key", second, is_update=True, kept=1000) == "first"
    assert await answer(questions, "key", second, is_update=True) == "first"
    assert await answer(questions, "key", second) is None
    may_answer.set()
    assert await answer(questions, "key", second) == "second"
