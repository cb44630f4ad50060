import asyncio
import threading
from collections.abc import AsyncIterator, Iterator

import pytest

import varve
from varve import aio


def generator(job: varve.Job) -> Iterator[None]:
    yield


async def async_generator(job: varve.Job) -> AsyncIterator[None]:
    yield


async def coroutine(job: varve.Job) -> None:
    pass


def test_a_worker_refuses_a_handler_that_would_not_run(
    client: varve.Client, address: str, name: str, stream: varve.Stream
) -> None:
    stopped = threading.Event()
    stopped.set()
    for handler in (generator, async_generator, coroutine):
        with pytest.raises(TypeError, match="the handler is"):
            client.queue(name, "workers").work(handler, stop=stopped)

    async def work() -> None:
        stop = asyncio.Event()
        stop.set()
        async with aio.connect(address) as connection:
            for handler in (generator, async_generator):
                with pytest.raises(TypeError, match="generator function"):
                    await connection.queue(name, "workers").work(handler, stop=stop)  # type: ignore[arg-type]

    asyncio.run(work())


def test_a_job_fails_if_its_handler_returns_a_generator(client: varve.Client, name: str, stream: varve.Stream) -> None:
    queue = client.queue(name, "workers")
    stream.append("job")
    stop = threading.Event()

    def handle(job: varve.Job) -> object:
        stop.set()
        return generator(job)

    queue.work(handle, stop=stop)
    assert queue.info().backlog == 1


@pytest.mark.parametrize("work_of", [generator, async_generator, coroutine])
def test_a_job_fails_if_its_async_handler_returns_its_work(
    client: varve.Client, address: str, name: str, stream: varve.Stream, work_of: aio.job.Handler
) -> None:
    stream.append("job")

    async def work() -> None:
        stop = asyncio.Event()

        async def handle(job: varve.Job) -> object:
            stop.set()
            return work_of(job)

        async with aio.connect(address) as connection:
            await connection.queue(name, "workers").work(handle, stop=stop)

    asyncio.run(work())
    assert client.queue(name, "workers").info().backlog == 1
