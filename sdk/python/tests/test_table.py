import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import aiohttp
import pytest
from aiohttp import web

import varve
import varve.aio
from varve.v1.table_pb2 import BatchKeysRequest


class Proxy:
    """Notes the size of each batch, and can lose the answers to batches of several operations."""

    def __init__(self, server: str, session: aiohttp.ClientSession) -> None:
        self.server, self.session = server.removeprefix("http://"), session
        self.batches: list[int] = []
        self.loses_answers = False

    async def handle(self, request: web.Request) -> web.Response:
        body = await request.read()
        size = len(BatchKeysRequest.FromString(body).operations) if request.path.endswith("/BatchKeys") else 0
        if size:
            self.batches.append(size)
        async with self.session.post(f"http://{self.server}{request.path}", data=body, headers=request.headers) as answer:
            if self.loses_answers and size > 1:
                return web.Response(status=502)
            return web.Response(status=answer.status, body=await answer.read(), content_type=answer.content_type)


@asynccontextmanager
async def proxied_table(server: str, name: str, shards: int) -> AsyncIterator[tuple[varve.aio.Table, Proxy]]:
    async with aiohttp.ClientSession() as session:
        proxy, application = Proxy(server, session), web.Application()
        application.router.add_post("/{path:.*}", proxy.handle)
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        try:
            async with varve.aio.connect(f"127.0.0.1:{runner.addresses[0][1]}") as client:
                table = client.table(name)
                await table.create(shards=shards)
                await table.get("first")
                proxy.batches.clear()
                yield table, proxy
        finally:
            await runner.cleanup()


def with_table(server: str, name: str, test: Callable[[varve.aio.Table, Proxy], Awaitable[None]], shards: int = 1) -> None:
    async def main() -> None:
        async with proxied_table(server, name, shards) as (table, proxy):
            await test(table, proxy)

    asyncio.run(main())


def test_concurrent_calls_share_a_request_for_each_shard(address: str, name: str) -> None:
    async def test(table: varve.aio.Table, proxy: Proxy) -> None:
        keys = ["é" * (i % 7) + str(i) for i in range(300)]
        await asyncio.gather(*(table.put(key, key) for key in keys))
        entries = await asyncio.gather(*(table.get(key) for key in keys))
        assert [entry.text for entry in entries if entry] == keys
        assert len(proxy.batches) == 2 * 7

    with_table(address, name, test, shards=7)


def test_a_call_fails_without_the_others_in_its_batch(address: str, name: str) -> None:
    async def test(table: varve.aio.Table, proxy: Proxy) -> None:
        await table.put("taken", 1)
        calls = table.put("", 2), table.put("taken", 2, if_absent=True), table.put("free", 2)
        empty, taken, free = await asyncio.gather(*calls, return_exceptions=True)
        assert isinstance(empty, varve.InvalidArgument)
        assert isinstance(taken, varve.ConditionFailed) and not taken.may_have_applied
        assert isinstance(free, str)
        assert proxy.batches == [1, 3]

    with_table(address, name, test)


def test_a_batch_whose_answer_is_lost_takes_effect_once(address: str, name: str) -> None:
    async def test(table: varve.aio.Table, proxy: Proxy) -> None:
        proxy.loses_answers = True
        assert sorted(await asyncio.gather(*(table.add("n") for _ in range(20)))) == list(range(1, 21))
        assert proxy.batches == [20] + [1] * 20

    with_table(address, name, test)


def test_a_call_that_is_cancelled_before_its_batch_leaves_is_not_sent(address: str, name: str) -> None:
    async def test(table: varve.aio.Table, proxy: Proxy) -> None:
        cancelled, kept = asyncio.create_task(table.put("cancelled", 1)), asyncio.create_task(table.put("kept", 1))
        await asyncio.sleep(0)
        cancelled.cancel()
        await kept
        with pytest.raises(asyncio.CancelledError):
            await cancelled
        assert [entry.key async for entry in table.entries()] == [b"kept"]

    with_table(address, name, test)


def test_large_values_are_divided_among_requests(address: str, name: str) -> None:
    async def test(table: varve.aio.Table, proxy: Proxy) -> None:
        value = b"x" * 600_000
        await asyncio.gather(*(table.put(str(i), value) for i in range(20)))
        assert proxy.batches == [1] * 20
        entries = await asyncio.gather(*(table.get(str(i)) for i in range(20)))  # They exceed the size of one response.
        assert [entry.value for entry in entries if entry] == [value] * 20

    with_table(address, name, test)
