import pytest
from kit import protos

pytest_plugins = ["kit.skips"]


@pytest.fixture(scope="session")
def api():
    return protos.load()
