"""Lets concurrent calls share a request.

A batch makes one attempt. If that fails, each caller goes on alone, so that its retries and its error are its own.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Generic, TypeVar

from varve._transport import Transport

T = TypeVar("T")
R = TypeVar("R")
Send = Callable[[list[T]], Awaitable[list[R]]]

_MAX_ITEMS = 1000
_MAX_BYTES = 256 << 10  # Proxies often refuse a request of more than 1 MiB.
_MAX_HOLD = 0.005  # The longest that a batch waits for the answer to the one before it.


def join(transport: Transport, lane: Hashable, send: Send[T, R], item: T, size: int) -> asyncio.Future[R]:
    """Adds an item to the next batch of a lane. Cancelling the result removes the item, unless it has been sent."""
    batches = transport.connection.local().batches
    batch: _Batch[T, R] | None = batches.get(lane)
    if not batch or not batch.has_space(size):
        batch = batches[lane] = _Batch(send, batch.task if batch else None)
        batch.task.add_done_callback(lambda task: lane in batches and batches[lane].task is task and batches.pop(lane))
    return batch.add(item, size)


class _Batch(Generic[T, R]):
    """One request. It takes items while the request before it is outstanding."""

    def __init__(self, send: Send[T, R], previous: asyncio.Task[None] | None) -> None:
        self._calls: list[tuple[T, asyncio.Future[R]]] = []
        self._size = 0
        self._sent = False
        self.task = asyncio.create_task(self._run(send, previous))
        self.task.add_done_callback(self._end)

    def has_space(self, size: int) -> bool:
        return not (self._sent or self.task.done()) and len(self._calls) < _MAX_ITEMS and self._size + size <= _MAX_BYTES

    def add(self, item: T, size: int) -> asyncio.Future[R]:
        result: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self._calls.append((item, result))
        self._size += size
        return result

    async def _run(self, send: Send[T, R], previous: asyncio.Task[None] | None) -> None:
        if previous:
            await asyncio.wait([previous], timeout=_MAX_HOLD)
        self._sent = True
        calls = [(item, waiting) for item, waiting in self._calls if not waiting.cancelled()]
        if not calls:
            return
        results = await send([item for item, _ in calls])
        for (_, waiting), result in zip(calls, results, strict=True):
            if not waiting.cancelled():
                waiting.set_result(result)

    def _end(self, task: asyncio.Task[None]) -> None:
        """Leaves no caller waiting if the task was cancelled or has failed."""
        failure = None if task.cancelled() else task.exception()
        for _, waiting in self._calls:
            if failure and not waiting.done():
                waiting.set_exception(failure)
            waiting.cancel()
