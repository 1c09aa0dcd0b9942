"""`lab/bin/defects` runs rarely, so this keeps its table in step with the code."""

import pytest

from lab.generators.defects.command import read_defects
from lab.support.paths import ROOT


@pytest.mark.parametrize("defect", read_defects(ROOT / "lab/defects.toml"), ids=lambda x: x.name)
def test_the_text_and_the_test_of_a_defect_exist(defect):
    assert (ROOT / "src/etcdpilot" / defect.file).read_text().count(defect.original) == 1
    file, *_, name = defect.test.partition("[")[0].split("::")
    assert f"def {name}(" in (ROOT / file).read_text()
