"""Errors of templates. The texts and the positions are those that Go reports."""


class TemplateError(Exception):
    """A template that cannot be parsed or executed. As in Go, the text begins with `template:
    NAME:LINE:COLUMN:`."""


class ParseError(TemplateError):
    """The text is not a template."""


class ExecutionError(TemplateError):
    """The template was parsed, but it cannot be executed with these data and functions."""


class FunctionError(Exception):
    """Raised by a template's function or method: its text follows `error calling NAME:`."""
