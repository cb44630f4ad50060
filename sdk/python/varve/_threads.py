"""The threads of a blocking worker."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import partial
from queue import SimpleQueue

from varve._process import complete
from varve.aio.job import Job


class JobThreads:
    """A pool that grows on demand. Unlike in a ThreadPoolExecutor, a thread that hangs does not keep the process alive."""

    def __init__(self, handler: Callable[[Job], None]) -> None:
        self._handler, self._count = handler, 0
        self._running: dict[Future[None], Job] = {}
        self._calls: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._lock, self._closed = threading.Lock(), False

    def submit(self, job: Job) -> Future[None]:
        future: Future[None] = Future()
        future.set_running_or_notify_cancel()
        future.add_done_callback(self._running.pop)
        with self._lock:
            if self._closed:
                raise RuntimeError("the worker has stopped")
            if len(self._running) >= self._count:
                threading.Thread(target=self._serve, name=f"varve-job_{self._count}", daemon=True).start()
                self._count += 1
            self._running[future] = job
            self._calls.put(partial(complete, future, partial(self._handler, job)))
        return future

    def _serve(self) -> None:
        while call := self._calls.get():
            call()

    def close(self) -> None:
        """Waits for the handlers, except for those that are abandoned."""
        with self._lock:
            self._closed = True
        for _ in range(self._count):
            self._calls.put(None)
        for future, job in self._running.copy().items():
            wait([future], job._time_left())
