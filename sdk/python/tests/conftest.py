import asyncio
from collections.abc import Iterator
from uuid import uuid4

import pytest
from support import Faults

import varve
from varve._progress import Limit
from varve._transport import Connection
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


@pytest.fixture
def faults(monkeypatch: pytest.MonkeyPatch) -> Faults:
    """Functions that replace the requests of a method. After None, the request hangs."""
    post, faults = Connection.post, Faults()

    async def faulty(self: Connection, method: str, body: bytes, limit: Limit) -> bytes:
        changed = faults.get(method.split("/")[1], bytes)(body)
        return await (limit.wait(asyncio.Future()) if changed is None else post(self, method, changed, limit))

    monkeypatch.setattr(Connection, "post", faulty)
    return faults
