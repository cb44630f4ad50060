"""Runs the asyncio client on a thread, and derives blocking methods from its own."""

import asyncio
import functools
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator
from concurrent.futures import CancelledError
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from varve._pages import pages_of
from varve._process import check_fork, new_loop, track
from varve._transport import cancel
from varve.errors import Error

A = TypeVar("A")
R = TypeVar("R")
W = TypeVar("W")
P = ParamSpec("P")


class Loop:
    """An event loop on a thread of its own, so that heartbeats and leases go on while the application works."""

    def __init__(self) -> None:
        self._closed = False
        track(self)
        self.get()  # Python 3.12 starts no thread during its exit, when the first call may come.

    def _reset(self) -> None:
        self._lock = threading.RLock()
        self.loop: asyncio.AbstractEventLoop | None = None

    def get(self) -> asyncio.AbstractEventLoop:
        """Returns the loop of this process, and starts it if necessary."""
        check_fork()
        with self._lock:
            if self._closed:
                raise Error("the client is closed")
            if not self.loop:
                loop = new_loop()
                self._thread = threading.Thread(target=loop.run_forever, name="varve", daemon=True)
                self._thread.start()
                self.loop = loop
            return self.loop

    def run(self, work: Coroutine[Any, Any, R]) -> R:
        check_fork()
        with self._lock:
            try:
                loop = self.get()
            except Error:
                work.close()
                raise
            future = asyncio.run_coroutine_threadsafe(work, loop)
        try:
            return future.result()
        except CancelledError:
            raise Error("the client was closed during the call", may_have_applied=True) from None
        finally:
            future.cancel()  # It still runs after a KeyboardInterrupt.

    def close(self, last: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def end() -> None:
            await cancel(*asyncio.all_tasks() - {asyncio.current_task()})
            try:
                await last()
            finally:
                await asyncio.get_running_loop().shutdown_asyncgens()

        check_fork()
        with self._lock:
            was_closed, self._closed = self._closed, True
        if was_closed or not self.loop:
            return
        failure = asyncio.run_coroutine_threadsafe(end(), self.loop).exception()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()
        if failure:
            raise failure


class Wrapper(Generic[A]):
    def __init__(self, inner: A, loop: Loop) -> None:
        self._inner, self._loop = inner, loop


def blocking(method: Callable[Concatenate[A, P], Coroutine[Any, Any, R]]) -> Callable[Concatenate[Wrapper[A], P], R]:
    @functools.wraps(method)
    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._loop.run(method(self._inner, *args, **kwargs))

    return call


def iterating(method: Callable[Concatenate[A, P], AsyncIterator[R]]) -> Callable[Concatenate[Wrapper[A], P], Iterator[R]]:
    """Takes a `paged` method. It waits for the loop's thread once for each page, which is far cheaper than for each item."""

    @functools.wraps(method)
    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> Iterator[R]:
        pages = pages_of(method)(self._inner, *args, **kwargs)

        async def step() -> Iterable[R] | None:
            return await anext(pages, None)

        while (page := self._loop.run(step())) is not None:
            yield from page

    return call


def wrapping(method: Callable[Concatenate[A, P], R], wrap: Callable[[R, Loop], W]) -> Callable[Concatenate[Wrapper[A], P], W]:
    @functools.wraps(method)
    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> W:
        return wrap(method(self._inner, *args, **kwargs), self._loop)

    return call
