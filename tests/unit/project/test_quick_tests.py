"""`make test` chooses by recorded time, and each test belongs to one run."""

import pytest

from lab.support.paths import TESTS
from tests.support.durations import RECORD, parse_processor_times
from tests.support.quick_tests import MOST_SECONDS, is_quick_file


def test_a_unit_test_is_quick_unless_its_record_is_slow():
    recorded = parse_processor_times(RECORD.read_text())
    unit_files = sorted((file for file in recorded if "/unit/" in file), key=recorded.get)
    assert is_quick_file(unit_files[0])
    assert recorded[unit_files[-1]] > MOST_SECONDS and not is_quick_file(unit_files[-1])
    assert is_quick_file("tests/unit/test_written_today.py")


def test_a_new_file_that_may_need_the_lab_is_left_to_the_other_run():
    assert not is_quick_file("tests/local/test_written_today.py")


def test_a_record_without_processor_times_still_tells_slow_from_quick():
    assert parse_processor_times("9.0\tnan\tnan\ta.py\n9.0\t2.0\t7.0\tb.py\n") == {
        "a.py": 9,
        "b.py": 2,
    }


@pytest.mark.parametrize("kind", ["simulation", "local"])
def test_each_other_kind_has_a_sample(kind):
    assert any(b"mark.quick" in path.read_bytes() for path in (TESTS / kind).rglob("test_*.py"))
