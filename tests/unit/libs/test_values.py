"""Immutable values behave as the standard library's frozen dataclasses do."""

from __future__ import annotations

import dataclasses
import inspect
import pickle
from dataclasses import field
from typing import ClassVar

import pytest

from etcdpilot.libs.values import SELDOM, dataclass


@dataclass(frozen=True, slots=True)
class Host:
    name: str
    password: str = field(default="", repr=False, compare=False)
    ports: tuple[int, ...] = field(default_factory=tuple)


@dataclass(frozen=True, slots=True)
class Member(Host):
    zone: str = ""


def test_values_with_equal_fields_are_equal_and_have_the_same_hash() -> None:
    assert Host("a", "x") == Host("a", password="y") != Host("b", "x")
    assert hash(Host("a", "x")) == hash(Host("a", "y"))
    assert Host("a") != Member("a")


def test_a_value_cannot_be_changed() -> None:
    with pytest.raises(dataclasses.FrozenInstanceError):
        Host("a").name = "b"  # type: ignore[misc]
    with pytest.raises(dataclasses.FrozenInstanceError):
        del Host("a").name


def test_hidden_fields_are_not_shown() -> None:
    assert repr(Member("a", "secret", zone="z")) == "Member(name='a', ports=(), zone='z')"


def test_functions_for_dataclasses_work() -> None:
    member = Member("a", ports=(1,))
    assert dataclasses.replace(member, zone="z") == Member("a", "", (1,), "z")
    assert dataclasses.asdict(member) == {"name": "a", "password": "", "ports": (1,), "zone": ""}
    assert pickle.loads(pickle.dumps(member)) == member
    assert [*inspect.signature(Member).parameters] == ["name", "password", "ports", "zone"]


@pytest.mark.parametrize("given", [{}, {"name": "a", "colour": "b"}])
def test_missing_and_unknown_arguments_are_refused(given: dict[str, str]) -> None:
    with pytest.raises(TypeError):
        Host(**given)  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        Host("a", "b", (), 4)  # type: ignore[call-arg]


def test_frequently_created_values_behave_the_same() -> None:
    @dataclass(frozen=True, slots=True)
    class Point:
        x: int
        y: int = 2

    points = [Point(number) for number in range(SELDOM * 2)]
    assert points[-1] == Point(SELDOM * 2 - 1, 2) == Point(y=2, x=SELDOM * 2 - 1)
    assert (points[-1].x, points[-1].y) == (SELDOM * 2 - 1, 2)
    with pytest.raises(dataclasses.FrozenInstanceError):
        points[-1].x = 1  # type: ignore[misc]
    with pytest.raises(TypeError):
        Point()  # type: ignore[call-arg]
    with pytest.raises(TypeError):
        Point(1, z=3)  # type: ignore[call-arg]


def test_a_standard_dataclass_can_add_keyword_fields() -> None:
    """Python before 3.11.4 asks for the signature of each dataclass."""

    @dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
    class Rack(Host):
        row: int

    assert Rack("a", row=1).row == 1
    assert str(inspect.signature(Rack)).endswith("*, row: 'int')")


@pytest.mark.parametrize("annotation", ["ClassVar[int]", ClassVar[int], ClassVar])
def test_a_class_variable_is_no_field(annotation):
    plain = type("Kind", (), {"__annotations__": {"size": annotation}, "size": 3})
    kind = dataclass(frozen=True, slots=True)(plain)
    assert (kind.size, dataclasses.fields(kind)) == (3, ())
