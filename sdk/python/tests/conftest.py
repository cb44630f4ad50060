from collections.abc import Iterator
from uuid import uuid4

import pytest

import varve
from varve.testing import Server


@pytest.fixture(scope="session")
def address() -> Iterator[str]:
    """The address of a server that the tests share."""
    with Server() as server:
        yield server.address


@pytest.fixture
def client(address: str) -> Iterator[varve.Client]:
    with varve.connect(address) as client:
        yield client


@pytest.fixture
def name() -> str:
    return f"default/{uuid4().hex}"


@pytest.fixture
def stream(client: varve.Client, name: str) -> varve.Stream:
    client.stream(name).create()
    return client.stream(name)
