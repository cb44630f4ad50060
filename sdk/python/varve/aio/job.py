"""Jobs, and what their handlers return or raise."""

import inspect
import threading
import time
import traceback
from collections.abc import Awaitable, Callable
from datetime import timedelta

from varve._transport import full_name
from varve.records import Headers, Key, Record, Seconds, Serializer, encode
from varve.v1 import queue_pb2 as pb

_MAX_REASON = 1000  # In bytes.
_TRACEBACK = "\nTraceback (innermost call last):\n"


class Reject(Exception):
    """A handler raises it to make its job a dead letter at once."""


class RetryAfter(Exception):
    """A handler raises it to choose when its job is attempted again."""

    def __init__(self, delay: Seconds, reason: str = "") -> None:
        super().__init__(reason)
        self.delay = delay


class Postpone(Exception):
    """A handler raises it to get its job again after up to 7 days, without losing an attempt."""

    def __init__(self, delay: Seconds) -> None:
        if not 0 <= (delay.total_seconds() if isinstance(delay, timedelta) else delay) <= 7 * 86400:
            raise ValueError(f"the delay is {delay}: a job can be postponed by 0 seconds to 7 days")
        super().__init__(delay)
        self.delay = delay


class Job(Record):
    """A record that a worker has leased."""

    def __init__(self, delivery: pb.Delivery, stream: str = "") -> None:
        super().__init__(delivery.record, delivery.shard, stream)
        self._abandon_at: float | None = None
        self.id = delivery.id
        """It is the same whenever this queue delivers the record."""
        self.attempt = delivery.attempt
        self.cancelled = threading.Event()
        """It is set when the lease is lost or the job has timed out. A blocking handler should then return."""

    @staticmethod
    def of(
        value: object,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        attempt: int = 1,
        stream: str = "jobs",
        shard: int = 0,
        offset: int = 0,
        serializer: Serializer | None = None,
    ) -> "Job":
        """Returns a job with which a test can call a handler."""
        record = encode(value, key, headers, None, serializer)
        record.offset = offset
        record.create_time.GetCurrentTime()
        record.append_time.GetCurrentTime()
        delivery = pb.Delivery(id=f"msg_{shard}_{offset}", record=record, shard=shard, attempt=attempt)
        return Job(delivery, full_name(stream))

    def _time_left(self) -> float | None:
        """Returns how much longer the worker waits for the handler. Without a job timeout, there is no limit."""
        return None if self._abandon_at is None else max(0, self._abandon_at - time.monotonic())


class DeadLetter(Record):
    """A job that was rejected or has no attempts left."""

    def __init__(self, letter: pb.DeadLetter, stream: str = "") -> None:
        super().__init__(letter.record, letter.shard, stream)
        self.id, self.attempts = letter.id, letter.attempts
        self.reason, _, self.traceback = letter.reason.partition(_TRACEBACK)


def describe(failure: BaseException) -> str:
    """Returns the reason of a failed attempt. An unexpected error is followed by as many of its innermost calls as fit."""

    def clip(text: str, size: int) -> str:
        return text.encode(errors="replace")[:size].decode(errors="ignore")

    if isinstance(failure, (Reject, RetryAfter)):
        return clip(str(failure), _MAX_REASON)
    frames = [f for f in traceback.walk_tb(failure.__traceback__) if not f[0].f_globals.get("__name__", "").startswith("varve.")]
    if not frames:
        return clip(repr(failure), _MAX_REASON)
    calls = [clip(call.rstrip(), 250) + "\n" for call in traceback.StackSummary.extract(iter(frames)).format()]
    head = clip(repr(failure), 350) + _TRACEBACK + calls.pop(0)  # The handler's own line is always kept.
    cause = clip(f"Caused by {failure.__cause__!r}", 100) if failure.__cause__ else ""
    gap = ""
    while len((text := head + gap + "".join(calls) + cause).encode()) > _MAX_REASON:
        gap, calls = "  ...\n", calls[1:]
    return text


Handler = Callable[[Job], Awaitable[object]]


def check_handler(handler: Callable[[Job], object]) -> None:
    """Refuses a function whose body does not run when it is called."""
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("the handler is a generator function, so it would never run: remove its yield")


def check_result(result: object) -> None:
    """Fails a job whose handler has returned its work instead of doing it."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator, which has not run: iterate over it in the handler")
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the handler returned a coroutine, which has not run: await it in the handler")
