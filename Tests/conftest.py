import pytest
from kit import protos


@pytest.fixture(scope="session")
def api():
    return protos.load()
