"""The executable has an older Python than the project, and leaves out what that cannot compile."""

import ast
import re
from pathlib import Path

import pytest

import etcdpilot
from release.executable import PYTHON


@pytest.mark.lab  # it reads the whole source
def test_the_python_of_the_executable_can_parse_the_source():
    minor = int(re.match(r"python=3\.(\d+)", PYTHON)[1])
    for path in Path(etcdpilot.__file__).parent.rglob("*.py"):
        ast.parse(path.read_bytes(), path, feature_version=(3, minor))
