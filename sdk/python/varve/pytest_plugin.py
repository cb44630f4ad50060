"""The fixtures that pytest finds when this package is installed."""

from collections.abc import Iterator

import pytest

from varve import Client, connect
from varve.testing import Server


@pytest.fixture
def varve_server() -> Iterator[Server]:
    """An empty server for one test."""
    with Server() as server:
        yield server


@pytest.fixture
def varve_client(varve_server: Server) -> Iterator[Client]:
    """A blocking client of `varve_server`."""
    with connect(varve_server.address) as client:
        yield client
