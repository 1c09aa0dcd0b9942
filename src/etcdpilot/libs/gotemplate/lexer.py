"""Splits a template into tokens, with the errors and positions of Go's lexer."""

import re
from collections.abc import Iterator
from enum import Enum, auto

from msgspec import Struct

from etcdpilot.libs.gotemplate.fmt import sprintf
from etcdpilot.libs.gotemplate.string_literals import REPLACEMENT, is_escaped_byte, quote


class TokenKind(Enum):
    ERROR = auto()
    BOOL = auto()
    CHAR = auto()  # a printable ASCII character that has no other meaning
    CHARACTER = auto()  # a character constant, quotes included
    COMPLEX = auto()
    ASSIGN = auto()
    DECLARE = auto()
    EOF = auto()
    FIELD = auto()
    IDENTIFIER = auto()
    LEFT_DELIMITER = auto()
    LEFT_PAREN = auto()
    NUMBER = auto()
    PIPE = auto()
    RIGHT_DELIMITER = auto()
    RIGHT_PAREN = auto()
    SPACE = auto()
    STRING = auto()
    TEXT = auto()
    VARIABLE = auto()
    KEYWORD = auto()


class Token(Struct, frozen=True):
    """A piece of a template: `position` counts characters from the start of the text, `line` from
    1."""

    kind: TokenKind
    position: int
    text: str
    line: int

    @property
    def keyword(self) -> str:
        return self.text if self.kind is TokenKind.KEYWORD else ""

    def __str__(self) -> str:
        """As Go's messages name it."""
        if self.kind in (TokenKind.EOF, TokenKind.ERROR):
            return self.text
        if self.kind is TokenKind.KEYWORD:
            return f"<{self.text}>"
        # Go measures in bytes whether a token is long, and cuts it by characters.
        long = len(self.text.encode("utf-8", "surrogateescape")) > 10
        return f"{quote(self.text[:10])}..." if long else quote(self.text)


_SPACES = " \t\r\n"
_LEFT = re.compile(r"\{\{(?P<trims>-[ \t\r\n])?")
_RIGHT = re.compile(r"\}\}|[ \t\r\n]-\}\}[ \t\r\n]*")  # with the space that it trims
_TERMINATOR = re.compile(r"[ \t\r\n.,|:)(]|\}\}|\Z")
_KEYWORD = re.compile(r"\.|block|break|continue|define|else|end|if|range|nil|template|with")
_NUMBER_START = re.compile(r"[-+0-9]|\.(?:[0-9]|\Z)")
# What looks like a number. The parser checks it.
_NUMBER = re.compile(
    r"""[+-]?
    (?: 0x [0-9a-f_]* \.? [0-9a-f_]* (?:p[+-]?[0-9_]*)?
      | 0o [0-7_]* \.? [0-7_]*
      | 0b [01_]* \.? [01_]*
      | [0-9_]* \.? [0-9_]* (?:e[+-]?[0-9_]*)?
    ) (?-i:i)?""",
    re.VERBOSE | re.IGNORECASE,
)
_SIMPLE_TOKENS = {
    TokenKind.SPACE: re.compile(r"(?:[ \t\r\n](?!-\}\}))++"),
    TokenKind.ASSIGN: re.compile("="),
    TokenKind.DECLARE: re.compile(":="),
    TokenKind.PIPE: re.compile(r"\|"),
    TokenKind.LEFT_PAREN: re.compile(r"\("),
    TokenKind.RIGHT_PAREN: re.compile(r"\)"),
    TokenKind.STRING: re.compile(r'"(?:[^"\\\n]|\\.)*+"|`[^`]*`'),
    TokenKind.CHARACTER: re.compile(r"'(?:[^'\\\n]|\\.)*+'"),
}
# The error if none of these matches, by the next character.
_UNFINISHED = {
    "": "unclosed action",
    ":": "expected :=",
    '"': "unterminated quoted string",
    "'": "unterminated character constant",
    "`": "unterminated raw quoted string",
}
_SIGILS = {".": TokenKind.FIELD, "$": TokenKind.VARIABLE}


class Lexer:
    """Tokens of one text. An error is a token too, and the last one; after the end there are only
    more ends."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.position, self.line = 0, 1

    def tokens(self) -> Iterator[Token]:
        try:
            yield from self._tokens()
        except LexerError as error:
            yield Token(TokenKind.ERROR, self.position, str(error), self.line)
        while True:
            yield Token(TokenKind.EOF, len(self.text), "EOF", self.line)

    def _tokens(self) -> Iterator[Token]:
        while left := _LEFT.search(self.text, self.position):
            before = self.text[self.position : left.start()]
            kept = before.rstrip(_SPACES) if left["trims"] else before
            if kept:
                yield self._take(TokenKind.TEXT, self.position + len(kept))
            if self.text.startswith("/*", left.end()):
                self._skip_comment(left.end())
            else:
                yield self._delimiter(TokenKind.LEFT_DELIMITER, "{{", left)
                yield from self._action()
        if self.position < len(self.text):
            yield self._take(TokenKind.TEXT, len(self.text))

    def _skip_comment(self, start: int) -> None:
        self._skip_to(start)
        closing = self.text.find("*/", start + 2)
        if closing < 0:
            raise LexerError("unclosed comment")
        right = _RIGHT.match(self.text, closing + 2)
        if right is None:
            raise LexerError("comment ends before closing delimiter")
        self._skip_to(right.end())

    def _delimiter(self, kind: TokenKind, braces: str, whole: re.Match[str]) -> Token:
        """Take the braces, and skip the trim marker and the space around them."""
        self._skip_to(self.text.index(braces, whole.start()))
        token = self._take(kind, self.position + len(braces))
        self._skip_to(whole.end())
        return token

    def _action(self) -> Iterator[Token]:
        depth = 0
        while not (right := _RIGHT.match(self.text, self.position)):
            token = self._inside_action()
            depth += {"(": 1, ")": -1}.get(token.text, 0)
            if depth < 0:
                raise LexerError("unexpected right paren")
            yield token
        if depth:
            raise LexerError("unclosed left paren")
        yield self._delimiter(TokenKind.RIGHT_DELIMITER, "}}", right)

    def _inside_action(self) -> Token:
        for kind, pattern in _SIMPLE_TOKENS.items():
            if token := pattern.match(self.text, self.position):
                return self._take(kind, token.end())
        character = self.text[self.position : self.position + 1]
        if character in _UNFINISHED:
            raise LexerError(_UNFINISHED[character])
        if _NUMBER_START.match(self.text, self.position):
            return self._number()
        if character in _SIGILS or self._is_alphanumeric(self.position):
            return self._name()
        if character.isascii() and character.isprintable():
            return self._take(TokenKind.CHAR, self.position + 1)
        raise LexerError(f"unrecognized character in action: {_as_unicode(character)}")

    def _name(self) -> Token:
        end = self.position + 1
        while self._is_alphanumeric(end):
            end += 1
        if not _TERMINATOR.match(self.text, end):
            raise LexerError(f"bad character {_as_unicode(self.text[end])}")
        word = self.text[self.position : end]
        if _KEYWORD.fullmatch(word):
            return self._take(TokenKind.KEYWORD, end)
        if word in ("true", "false"):
            return self._take(TokenKind.BOOL, end)
        return self._take(_SIGILS.get(word[0], TokenKind.IDENTIFIER), end)

    def _number(self) -> Token:
        end = self._end_of_number(self.position)
        if not self.text.startswith(("+", "-"), end):
            return self._take(TokenKind.NUMBER, end)
        # Complex: 1+2i, without spaces, ending in i.
        end = self._end_of_number(end)
        if self.text[end - 1] != "i":
            raise self._bad_number(end)
        return self._take(TokenKind.COMPLEX, end)

    def _end_of_number(self, start: int) -> int:
        number = _NUMBER.match(self.text, start)
        assert number is not None  # every part of it is optional
        if self._is_alphanumeric(number.end()):
            raise self._bad_number(number.end() + 1)
        return number.end()

    def _bad_number(self, end: int) -> LexerError:
        return LexerError(f"bad number syntax: {quote(self.text[self.position : end])}")

    def _is_alphanumeric(self, position: int) -> bool:
        character = self.text[position : position + 1]
        return character.isalpha() or character.isdecimal() or character == "_"

    def _take(self, kind: TokenKind, end: int) -> Token:
        token = Token(kind, self.position, self.text[self.position : end], self.line)
        self._skip_to(end)
        return token

    def _skip_to(self, position: int) -> None:
        self.line += self.text.count("\n", self.position, position)
        self.position = position


class LexerError(Exception):
    """What is wrong, in Go's words."""


def _as_unicode(character: str) -> str:
    return sprintf("%#U", [ord(REPLACEMENT if is_escaped_byte(character) else character)])
