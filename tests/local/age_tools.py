"""The real age and zstd."""

import pytest

from lab.support.paths import cache_folder

AGE, ZSTD = (cache_folder() / "tools" / name / "usr" / "bin" / name for name in ("age", "zstd"))
needs_age = pytest.mark.skipif(
    not AGE.exists(), reason="needs age and zstd: run lab/bin/binaries --tools"
)
