"""Each command imports this first, to run with the Python of .venv and to find the lab."""

import os
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PYTHON = ROOT / ".venv" / "bin" / "python"

# Each environment in the project will do, such as that of `make test-latest`.
if Path(sys.prefix).parent.resolve() != ROOT and PYTHON.exists():
    os.execv(PYTHON, [str(PYTHON), *sys.argv])
if sys.prefix == sys.base_prefix:
    sys.exit("Run `make lab` first: it installs what the lab needs.")
sys.path.insert(0, str(ROOT))
