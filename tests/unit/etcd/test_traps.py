"""What a program would write first either works, or warns."""

import pytest

from etcdpilot import DeleteResult, KeyValue, RangeResult
from etcdpilot.etcd.client_factory import settings_of
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.answers import Header

HEADER = Header(1, 2, 3, 4)
KEY = KeyValue(b"a", '{"colour": "grün"}'.encode(), 1, 1, 1, 0)


@pytest.mark.parametrize("result", [DeleteResult(HEADER, 0, ()), RangeResult(HEADER, (), 0, False)])
def test_a_result_without_keys_stays_true_and_warns(result):
    with pytest.warns(RuntimeWarning, match="always true") as warned:
        assert result
    assert warned[0].filename == __file__


@pytest.mark.filterwarnings("error")
def test_results_with_keys_and_loops_do_not_warn():
    assert DeleteResult(HEADER, 1, ())
    assert RangeResult(HEADER, (), 5, False)  # only counted
    assert list(RangeResult(HEADER, (KEY,), 1, False)) == [KEY]
    assert list(RangeResult(HEADER, (), 0, False)) == []


def test_a_value_is_offered_as_text_and_as_json():
    assert KEY.text == '{"colour": "grün"}'
    assert KEY.json() == {"colour": "grün"}


@pytest.mark.parametrize(
    "url",
    ["http://root:marked@a:1", "root:marked@a", "https://root:marked/x@y@a", "http://r:[marked]@a"],
)
def test_the_password_in_an_endpoint_is_not_repeated(url):
    with pytest.raises(SpecError) as raised:
        Endpoint.parse(url)
    assert "marked" not in str(raised.value) and "@a" in str(raised.value)


@pytest.mark.parametrize(
    ("user", "password", "used"), [("web", None, "word"), ("web", "own", "own"), (None, None, "")]
)
def test_the_password_of_the_environment_completes_a_user(user, password, used):
    assert settings_of({"ETCDCTL_PASSWORD": "word"}, None, None, user, password)["password"] == used
