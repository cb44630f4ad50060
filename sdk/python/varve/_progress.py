"""Time limits that do not end a transfer while it is making progress."""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Awaitable

_STEP = 64 << 10


class Limit:
    """The time for one attempt. It lasts at least until `grace` after the attempt has last moved bytes."""

    def __init__(self, seconds: float, grace: float) -> None:
        self._end, self._grace = time.monotonic() + seconds, min(seconds, grace)

    def moved(self) -> None:
        self._end = max(self._end, time.monotonic() + self._grace)

    def watched(self, body: bytes) -> bytes | AsyncIterator[bytes]:
        """Returns the body of a request in a form that reports its progress."""
        return body if len(body) <= _STEP else self._steps(body)

    async def _steps(self, body: bytes) -> AsyncIterator[bytes]:
        for start in range(0, len(body), _STEP):
            yield body[start : start + _STEP]
            self.moved()

    async def wait(self, work: Awaitable[bytes]) -> bytes:
        """Like asyncio.wait_for, which can swallow a cancellation before Python 3.12."""
        task = asyncio.ensure_future(work)
        task.add_done_callback(lambda _: task.cancelled() or task.exception())  # asyncio logs an error that is never taken.
        try:
            while True:
                await asyncio.wait([task], timeout=None if self._end == math.inf else self._end - time.monotonic())
                if task.done():
                    return task.result()
                if time.monotonic() >= self._end:
                    raise asyncio.TimeoutError
        finally:
            task.cancel()
