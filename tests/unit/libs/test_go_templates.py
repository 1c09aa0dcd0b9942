"""The template engine gives the recorded output of Go's text/template. tests/local compares it with
Go itself."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.libs.gotemplate import (
    NO_VALUE,
    ExecutionError,
    FunctionError,
    Limits,
    ParseError,
    Template,
    TemplateError,
    function,
    string_map,
    strings,
)
from lab.support.extent import examples
from lab.support.oracle.gotemplate import oracle, table


@pytest.mark.parametrize("case", table.read(), ids=lambda case: repr(case.template)[:40])
def test_a_template_gives_the_output_of_go(case: table.Case) -> None:
    assert oracle.ours(case.template, case.data) == case.answer


@settings(max_examples=examples(500), deadline=None)
@given(st.text(alphabet="{}.$()|\"'`\\-=:, \n\tabexrangdifw/*10é\udcff"))
def test_an_invalid_template_is_refused_and_never_crashes(text: str) -> None:
    for candidate in (text, "{{" + text + "}}"):
        try:
            Template.parse("t", candidate).render(None, limits=Limits(steps=1000))
        except TemplateError as error:
            assert str(error).startswith("template: t:")


def test_a_number_of_thousands_of_digits_is_refused() -> None:
    with pytest.raises(ParseError, match="illegal number syntax"):
        Template.parse("t", "{{" + "9" * 5000 + "}}")


def test_a_template_that_calls_itself_stops_at_the_limit_of_go() -> None:
    template = Template.parse("t", '{{define "a"}}{{template "a" .}}{{end}}{{template "a"}}')
    with pytest.raises(
        ExecutionError,
        match=r"t:1:25: executing \"a\" at <.*>: exceeded maximum template depth \(100000\)",
    ):
        template.render()


@pytest.mark.parametrize(
    "text",
    [
        "{{range 1000000000000}}{{end}}",
        "{{range 100000}}{{range 100000}}{{end}}{{end}}",
        '{{range 1000000}}{{printf "%1000000d" 1}}{{end}}',
    ],
)
def test_an_endless_template_stops_with_an_error(text: str) -> None:
    with pytest.raises(ExecutionError, match=r"more than|longer than"):
        Template.parse("t", text).render(limits=Limits(steps=100_000, characters=10_000_000))


@pytest.mark.parametrize(
    "text",
    ["{{" + "(" * 20_000 + "1" + ")" * 20_000 + "}}", "{{if 1}}" * 20_000 + "{{end}}" * 20_000],
)
def test_deep_nesting_is_refused(text: str) -> None:
    with pytest.raises(ParseError, match="max expression depth exceeded"):
        Template.parse("t", text)


def test_a_long_chain_of_else_if_is_accepted() -> None:
    chain = "".join(f"{{{{else if eq . {number}}}}}{number}" for number in range(2000))
    assert Template.parse("t", f"{{{{if false}}}}{chain}{{{{end}}}}").render(1999) == "1999"


def test_arguments_of_custom_functions_are_checked() -> None:
    twice = {"twice": function("string", lambda text: text * 2)}
    assert Template.parse("t", '{{twice "ab"}}', twice).render() == "abab"
    with pytest.raises(ExecutionError, match="expected string; found 1"):
        Template.parse("t", "{{twice 1}}", twice).render()


def test_an_error_in_a_function_names_the_function_and_the_line() -> None:
    def refuse() -> str:
        raise FunctionError("not today")

    template = Template.parse("f.tmpl", "\n  {{refuse}}", {"refuse": function("", refuse)})
    with pytest.raises(ExecutionError) as caught:
        template.render()
    assert (
        str(caught.value)
        == 'template: f.tmpl:2:4: executing "f.tmpl" at <refuse>: error calling refuse: not today'
    )


def test_a_missing_key_is_printed_as_in_go() -> None:
    assert (
        Template.parse("t", "{{.a}} {{.b}}").render(string_map({"a": None}))
        == "<no value> <no value>"
    )
    assert str(NO_VALUE.value) == "<no value>"


def test_bytes_that_are_not_utf8_are_kept() -> None:
    text = b"a\xff\xc3".decode("utf-8", "surrogateescape")
    out = Template.parse("t", text + "{{.}}").render(b"\xa9\xfe".decode("utf-8", "surrogateescape"))
    assert out.encode("utf-8", "surrogateescape") == b"a\xff\xc3\xa9\xfe"


def test_a_template_can_iterate_over_data() -> None:
    data = string_map({"hosts": strings(["a", "b"])})
    assert (
        Template.parse("t", "{{range $i, $h := .hosts}}{{$i}}{{$h}} {{end}}").render(data)
        == "0a 1b "
    )
