import pytest

from lab.generators.simulate.site import open_site, open_workplace
from lab.generators.simulate.user import User
from lab.generators.simulate.variants import Variant


@pytest.fixture(scope="session")
def shared_workplace(tmp_path_factory):
    tmp_path_factory.getbasetemp()  # chosen later, it would lie in a site, and be deleted with it
    with open_workplace() as opened:
        yield opened


@pytest.fixture
def workplace(request, shared_workplace):
    """Tests begin with copies of the same clusters. One that patches the code builds its own."""
    return None if "monkeypatch" in request.fixturenames else shared_workplace


@pytest.fixture
def site(workplace):
    """For one test only, because it replaces the time and the sockets of the whole process."""
    with open_site(workplace) as opened:
        yield opened


@pytest.fixture
def begin(site):
    """`begin(auth=True)` returns the user of a healthy cluster of this variant."""

    def begin(**variant):
        site.begin(Variant(**variant), 1)
        return User(site)

    return begin
