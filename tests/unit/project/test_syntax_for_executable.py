"""The executable has Python 3.14, and silently leaves out a module that this cannot compile."""

import re
from pathlib import Path

import etcdpilot

LAZY_IMPORT = re.compile(r"^ *lazy (from|import) ", re.MULTILINE)


def test_lazy_imports_are_listed_in_lazy_modules_and_use_no_keyword():
    sources = Path(etcdpilot.__file__).parent.rglob("*.py")
    assert [path.name for path in sources if LAZY_IMPORT.search(path.read_text())] == []
