"""Queues and their workers."""

import asyncio
import inspect
import itertools
import math
import os
import socket
import threading
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any, Literal

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from varve import errors
from varve._pages import paged
from varve._transport import STREAM_POLL, Transport, cancel, full_name, ignore_result, log
from varve.aio.push import PushInfo, choose_secret, push_headers, push_info
from varve.aio.status import JobPosition, JobStatus, ListedJob, job_status, listed_job, position_fields, queue_info
from varve.aio.status import QueueInfo as QueueInfo
from varve.records import Headers, Key, Record, Seconds, Serializer, encode, to_bytes, to_duration, to_seconds
from varve.v1 import job_pb2, push_pb2
from varve.v1 import queue_pb2 as pb

_RECEIVE_WAIT = 2  # A shutdown waits for the last Receive, because cancelling it could cost its jobs an attempt.
_ALONE_WAIT = 60
_GRACE = 2  # How long a handler keeps its slot after the job timeout.
_MAX_ABANDONED = 64  # A worker ends when so many more handlers hang than it has slots.
_MAX_SETTLE = 300  # A result is sent again for one lease, up to this long, even if the client's timeout is shorter.
_JOBS_PAGE = 500
_MAX_REASON = 1000  # In bytes.
_TRACEBACK = "\nTraceback (innermost call last):\n"

_worker_numbers = itertools.count(1)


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


def _describe(failure: BaseException) -> str:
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


class Queue:
    """Hands the records of a stream to workers, each at least once. Append to the stream to add a job."""

    def __init__(self, transport: Transport, stream: str, name: str) -> None:
        self._transport = transport
        self._names: dict[str, Any] = {"stream": stream, "group": name}

    async def work(self, handler: Handler, *, concurrency: int = 1, stop: asyncio.Event | None = None, name: str = "") -> None:
        """Runs a handler for each job, and extends its lease meanwhile.

        A job is done when its handler returns, and is retried with a growing delay if it raises. After `stop` is set,
        the running jobs finish. Cancelling the task instead cancels their handlers, and returns the jobs to the queue.

        The worker waits for a stream that does not exist yet. A handler that still runs 2 s after the queue's job timeout is
        abandoned, and its slot is used again. If `concurrency` + 64 such handlers hang, the worker raises `Error`.

        `name` identifies the worker in `info` and the console. The default has the host, the process id and a counter.
        """
        check_handler(handler)
        if concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        if len(name.encode()) > 128:
            raise ValueError("the worker's name must have at most 128 bytes")
        name = name or f"{socket.gethostname()[:64]}-{os.getpid()}-{next(_worker_numbers)}"
        stop = stop or asyncio.Event()
        running: set[asyncio.Task[None]] = set()
        receiving = asyncio.create_task(self._receive(handler, concurrency, stop, running, name))
        try:
            await asyncio.wait([receiving])
            if running:
                await asyncio.wait(running)
            receiving.result()
        finally:
            await cancel(receiving, *running)

    async def _receive(
        self, handler: Handler, concurrency: int, stop: asyncio.Event, running: set[asyncio.Task[None]], name: str
    ) -> None:
        # The first request does not wait, or it would create the queue again if that is deleted meanwhile.
        request = pb.ReceiveRequest(**self._names, worker=name)
        abandoned: set[asyncio.Task[None]] = set()
        warned = False
        while not stop.is_set():
            if len(abandoned) >= concurrency + _MAX_ABANDONED:
                raise errors.Error(f"{len(abandoned)} handlers of {request.stream} hang after their timeout: restart the process")
            if len(running) >= concurrency:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                continue
            request.max_records = min(concurrency - len(running), 1000)
            try:
                r = await self._transport.call("QueueService/Receive", request, pb.ReceiveResponse, "reads", wait=_RECEIVE_WAIT)
            except errors.DeadlineExceeded:
                if not request.incarnation and not warned:
                    raise
                continue
            except errors.NotFound as error:
                if request.incarnation:
                    raise
                if not warned:
                    log.warning("the worker waits until its stream is created: %s", error)
                warned = True
                await asyncio.sleep(STREAM_POLL)
                continue
            request.incarnation = r.incarnation
            request.must_exist = True
            request.wait.FromTimedelta(timedelta(seconds=_RECEIVE_WAIT))
            for i, delivery in enumerate(r.deliveries):
                lease = _Lease(self._transport, self._names, delivery, name, first=i == 0)
                task = asyncio.create_task(lease.release() if stop.is_set() else lease.run(handler, set(running), abandoned))
                running.add(task)
                task.add_done_callback(running.discard)
                if delivery.alone:
                    await asyncio.wait([task])

    async def configure(
        self,
        *,
        lease: Seconds | None = None,
        max_attempts: int | None = None,
        max_unfinished: int | None = None,
        job_timeout: Seconds | None = None,
        ordered: bool | None = None,
        paused: bool | None = None,
        retry_delay: Seconds | None = None,
        max_retry_delay: Seconds | None = None,
        rate_limit: float | None = None,
        outage_grace: Seconds | None = None,
        filter: str | None = None,
        expire_jobs: bool | None = None,
        confirm: bool = False,
    ) -> None:
        """Creates the queue, or changes the given settings for all its workers. 0 removes one of these:

        retry_delay: the back-off after a first failure. It doubles up to `max_retry_delay`, and has jitter.
        rate_limit: the most jobs a second, for all workers together.
        outage_grace: for how long the queue only probes, and counts no attempts, while all jobs fail.
            The default is 15 minutes.

        With a `filter` such as "role=user", only records whose headers match are delivered, and the others count as done.
        Its conditions are separated by commas, and must all hold: NAME=VALUE, NAME=A|B, NAME!=VALUE, NAME (present) and
        !NAME (absent). Percent-encode characters other than letters, digits and -_.:/@+. "" removes the filter.

        Retention, compaction and the expiry of the stream wait for unfinished jobs, unless `expire_jobs` is true.

        Without `confirm`, it raises `ConfirmationRequired` for a new filter while jobs are unfinished, and for a change
        of `ordered` while jobs are running.
        """
        switches: dict[str, Any] = {"ordered": ordered, "paused": paused, "expire_jobs": expire_jobs}
        settings = pb.QueueSettings(
            lease=to_duration(lease),
            max_attempts=max_attempts,
            max_unfinished=max_unfinished,
            job_timeout=to_duration(job_timeout),
            retry_delay=to_duration(retry_delay),
            max_retry_delay=to_duration(max_retry_delay),
            rate_limit=rate_limit,
            outage_grace=to_duration(outage_grace),
            filter=filter,
            **switches,
        )
        await self._apply(settings, pb.CONFIGURE_MODE_UNSPECIFIED, confirm)

    async def ensure(
        self,
        *,
        lease: Seconds | None = None,
        max_attempts: int | None = None,
        max_unfinished: int | None = None,
        job_timeout: Seconds | None = None,
        ordered: bool | None = None,
        retry_delay: Seconds | None = None,
        max_retry_delay: Seconds | None = None,
        rate_limit: float | None = None,
        outage_grace: Seconds | None = None,
        filter: str | None = None,
        expire_jobs: bool | None = None,
    ) -> None:
        """Creates the queue with settings as in `configure`, and never changes a queue that exists. A worker calls this.

        If the queue differs in a given setting, it raises `AlreadyExists`, which names the setting.
        """
        switches: dict[str, Any] = {"ordered": ordered, "expire_jobs": expire_jobs}
        settings = pb.QueueSettings(
            lease=to_duration(lease),
            max_attempts=max_attempts,
            max_unfinished=max_unfinished,
            job_timeout=to_duration(job_timeout),
            retry_delay=to_duration(retry_delay),
            max_retry_delay=to_duration(max_retry_delay),
            rate_limit=rate_limit,
            outage_grace=to_duration(outage_grace),
            filter=filter,
            **switches,
        )
        await self._apply(settings, pb.CONFIGURE_MODE_ENSURE)

    async def _apply(self, settings: pb.QueueSettings, mode: pb.ConfigureMode, confirm: bool = False) -> None:
        request = pb.ConfigureQueueRequest(**self._names, settings=settings, mode=mode, confirm=confirm)
        await self._transport.call("QueueService/ConfigureQueue", request, pb.ConfigureQueueResponse, "idempotent")

    async def info(self) -> QueueInfo:
        request = pb.DescribeQueueRequest(**self._names)
        r = await self._transport.call("QueueService/DescribeQueue", request, pb.DescribeQueueResponse, "reads")
        return queue_info(r)

    async def status(self, position: JobPosition, *, source: str | None = None) -> JobStatus:
        """Returns the state of a job. `position` is what its append returned, or a dict of those fields.

        In the queue of a feed, the position may be that of the original record, and `source` is then the name of its stream.
        Without the name, the server must find the source by the position, which fails if the feed has very many.
        """
        request = job_pb2.GetJobRequest(**self._names, **position_fields(position, source))
        return job_status((await self._transport.call("JobService/GetJob", request, job_pb2.GetJobResponse, "reads")).job)

    async def cancel(self, position: JobPosition, *, source: str | None = None) -> bool:
        """Cancels a job that is waiting, delayed or retrying. Returns False if it is too late for that. See also `status`."""
        request = job_pb2.CancelJobRequest(**self._names, **position_fields(position, source))
        r = await self._transport.call("JobService/CancelJob", request, job_pb2.CancelJobResponse, "idempotent")
        return r.job.state == job_pb2.JOB_STATE_CANCELLED

    async def retry_now(self, position: JobPosition, *, source: str | None = None) -> JobStatus:
        """Ends the wait of a job that is retrying or was postponed, and returns its state after the call.

        A job in another state stays as it is, which is no error. See also `status`.
        """
        request = job_pb2.RetryJobRequest(**self._names, **position_fields(position, source))
        r = await self._transport.call("BacklogService/RetryJob", request, job_pb2.RetryJobResponse, "idempotent")
        return job_status(r.job)

    @paged
    async def jobs(self, *, key: Key | None = None, all: bool = False) -> AsyncIterator[list[ListedJob]]:
        """Yields the jobs that are running, have failed or were postponed, and those that wait for them.

        They come in the order of shards and offsets, and the redriven ones last.

        key: selects all unfinished jobs with that key. In a feed, it is the full name of a source, such as "default/chat-42".
        all: also selects the jobs that wait only for a worker, or for their `delay`.
        """
        encoded_key = None if key is None else to_bytes(key)
        if encoded_key == b"":  # The server would return the jobs of other keys.
            raise ValueError("the key is empty: leave it out to list the jobs of all keys")
        request = job_pb2.ListJobsRequest(**self._names, key=encoded_key, all=all, page_size=_JOBS_PAGE)
        while True:
            page = await self._transport.call("BacklogService/ListJobs", request, job_pb2.ListJobsResponse, "reads")
            yield [listed_job(job, page.incarnation) for job in page.jobs]
            if not page.next_page_token:
                return
            request.page_token, request.incarnation = page.next_page_token, page.incarnation

    @paged
    async def dead_letters(self) -> AsyncIterator[list[DeadLetter]]:
        request = pb.ListDeadLettersRequest(**self._names)
        while True:
            page = await self._transport.call("QueueService/ListDeadLetters", request, pb.ListDeadLettersResponse, "reads")
            yield [DeadLetter(letter, self._names["stream"]) for letter in page.letters]
            if not page.HasField("next_id"):
                return
            request.from_id, request.incarnation = page.next_id, page.incarnation

    async def redrive(self, ids: Iterable[int] | Literal["all"]) -> int:
        """Returns dead letters to the queue, and says how many."""
        request = pb.RedriveDeadLettersRequest(**self._names, all=ids == "all", ids=None if isinstance(ids, str) else ids)
        r = await self._transport.call("QueueService/RedriveDeadLetters", request, pb.RedriveDeadLettersResponse, "once")
        return r.count

    async def discard(self, ids: Iterable[int] | Literal["all"]) -> int:
        """Deletes dead letters, and says how many."""
        request = pb.DiscardDeadLettersRequest(**self._names, all=ids == "all", ids=None if isinstance(ids, str) else ids)
        r = await self._transport.call("QueueService/DiscardDeadLetters", request, pb.DiscardDeadLettersResponse, "once")
        return r.count

    async def configure_push(
        self,
        url: str | None = None,
        *,
        concurrency: int | None = None,
        call_timeout: Seconds | None = None,
        ordered: bool | None = None,
        secret: str | None = None,
        filter: str | None = None,
        headers: Mapping[str, str] | None = None,
        content_type: str | None = None,
        confirm: bool = False,
    ) -> str | None:
        """Makes the brokers send each job to a URL, or changes the given settings. It creates the queue.

        Returns the secret that signs the calls, or None if the push exists already and `secret` is not given.
        It logs the server's warnings, which `push_info` also returns.

        concurrency: the most calls at once of each shard.
        secret: "whsec_" and 24 to 64 bytes in base64. The default is a random one.
        filter, confirm: as in `configure`.
        headers: replaces all headers that go with every call, and {} removes them. Their values are never returned.
            A push that has some needs them again when its URL gets another scheme, host or port.
        content_type: that of every call. "" restores the default, which is to choose one from each value.
        """
        timeout = to_duration(call_timeout)
        push = push_pb2.PushSettings(url=url, concurrency=concurrency, timeout=timeout, content_type=content_type)
        given: dict[str, Any] = {"ordered": ordered, "filter": filter}
        request = push_pb2.ConfigurePushRequest(
            **self._names,
            push=push,
            settings=pb.QueueSettings(**given),
            secret=choose_secret(secret),
            headers=push_headers(headers),
            confirm=confirm,
        )
        r = await self._transport.call("PushService/ConfigurePush", request, push_pb2.ConfigurePushResponse, "idempotent")
        for warning in r.warnings:
            log.warning("queue %s of %s: %s", request.group, request.stream, warning)
        if secret and not r.secret:
            message = "the settings are applied, but the push has another secret: replace it with rotate_push_secret"
            raise errors.AlreadyExists(message, may_have_applied=True)
        return r.secret or None

    async def rotate_push_secret(self, *, overlap: Seconds | None = None, secret: str | None = None) -> str:
        """Returns the new secret. During `overlap`, by default 24 hours, calls are also signed with the previous one."""
        request = push_pb2.RotatePushSecretRequest(**self._names, overlap=to_duration(overlap), secret=choose_secret(secret))
        r = await self._transport.call("PushService/RotatePushSecret", request, push_pb2.RotatePushSecretResponse, "idempotent")
        return r.secret

    async def push_info(self) -> PushInfo:
        """Raises `NotFound` if the queue has no push."""
        request = push_pb2.DescribePushRequest(**self._names)
        return push_info(await self._transport.call("PushService/DescribePush", request, push_pb2.DescribePushResponse, "reads"))

    async def remove_push(self) -> None:
        """Removes the URL and the secret. The queue and its jobs stay, for workers."""
        request = push_pb2.DeletePushRequest(**self._names)
        await self._transport.call("PushService/DeletePush", request, push_pb2.DeletePushResponse, "idempotent")


class _Unstarted(Exception):
    """The job goes back to the queue, at the cost of no attempt."""


class _Lease:
    """One attempt at a job."""

    def __init__(self, transport: Transport, names: dict[str, Any], delivery: pb.Delivery, worker: str, first: bool) -> None:
        self._transport, self._delivery, self._job = transport, delivery, Job(delivery, names["stream"])
        self._names: dict[str, Any] = {**names, "receipts": [delivery.receipt]}
        self._worker, self._length, self._received = worker, to_seconds(delivery.lease), time.monotonic()
        self._settle_time = max(transport.timeout, min(self._length, _MAX_SETTLE))
        # If the earlier jobs of a response block the event loop, the later ones go back before their leases expire.
        self._start_by = math.inf if first else self._received + min(self._length / 10, 1)

    async def run(self, handler: Handler, others: set[asyncio.Task[None]], abandoned: set[asyncio.Task[None]]) -> None:
        async def handle() -> None:
            if time.monotonic() > self._start_by:
                raise _Unstarted
            result: object = handler(self._job)
            if inspect.isawaitable(result):
                result = await result
            check_result(result)

        held, handled = asyncio.create_task(self._hold()), None
        try:
            if self._delivery.alone and others:  # The job may crash the process, which would cost the others an attempt.
                await asyncio.wait(others, timeout=_ALONE_WAIT)
            if held.done():
                return await self.release(self._settle_time)
            handled = asyncio.create_task(handle())
            handled.add_done_callback(ignore_result)
            timeout = to_seconds(self._delivery.job_timeout) or None
            if timeout:
                self._job._abandon_at = time.monotonic() + timeout + _GRACE
            await asyncio.wait([handled, held], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            if handled.done():
                await self._settle(asyncio.CancelledError() if handled.cancelled() else handled.exception())
                return
            self._interrupt(handled)
            if lost := held.done():
                log.warning("the lease of offset %d in shard %d is lost", self._job.offset, self._job.shard)
            else:
                await self._settle(TimeoutError(f"the job took more than {timeout} s"))
            await asyncio.wait([handled], timeout=self._job._time_left())
            if lost and handled.done():  # After an outage, a new leader may still hold the job for this worker.
                await self.release(self._settle_time)
        except asyncio.CancelledError:
            self._settle_time = 5
            if handled and handled.done() and not handled.cancelled() and not self._job.cancelled.is_set():
                await self._settle(handled.exception())
                raise
            if handled:
                self._interrupt(handled)
                await asyncio.wait([handled], timeout=self._job._time_left())
            await self.release()
            raise
        finally:
            left = self._job._time_left()
            if handled and not handled.done() and left is not None and left < 0.1:  # A timer may fire a little early.
                log.error("the handler of offset %d in shard %d hangs, and is abandoned", self._job.offset, self._job.shard)
                abandoned.add(handled)
                handled.add_done_callback(abandoned.discard)
                handled = None
            await cancel(held, handled)

    def _interrupt(self, handled: asyncio.Task[None]) -> None:
        self._job.cancelled.set()
        handled.cancel()

    async def _call(self, method: str, request: Message, timeout: float) -> None:
        """A response has no content, because a call fails if its only receipt is refused."""
        await self._transport.within(timeout).call(f"QueueService/{method}", request, Empty, "idempotent", lease=self._length)

    async def release(self, timeout: float = 5) -> None:
        with suppress(errors.Error):  # The lease then expires.
            await self._call("Nack", pb.NackRequest(**self._names, release=True), timeout)

    async def _hold(self) -> None:
        """Extends the lease, and returns when it is lost."""
        request = pb.ExtendRequest(**self._names, lease=self._delivery.lease, worker=self._worker)
        began = self._received
        with suppress(errors.Error):
            while True:
                await asyncio.sleep(began + self._length / 3 - time.monotonic())
                left, began = began + self._length - time.monotonic(), time.monotonic()
                await self._call("Extend", request, left)

    async def _settle(self, failure: BaseException | None) -> None:
        try:
            if failure is None:
                await self._call("Ack", pb.AckRequest(**self._names), self._settle_time)
            elif isinstance(failure, _Unstarted):
                await self.release(self._settle_time)
            elif isinstance(failure, Reject):
                await self._call("Reject", pb.RejectRequest(**self._names, reason=_describe(failure)), self._settle_time)
            elif isinstance(failure, Postpone):
                await self._postpone(failure.delay)
            else:
                await self._fail(failure)
        except errors.Error as error:
            log.warning("offset %d in shard %d may be delivered again: %s", self._job.offset, self._job.shard, error)

    async def _fail(self, failure: BaseException) -> None:
        job = self._job
        if isinstance(failure, RetryAfter):
            delay, use_backoff = failure.delay, False
        else:
            log.warning("attempt %d at offset %d in shard %d failed", job.attempt, job.offset, job.shard, exc_info=failure)
            delay, use_backoff = min(60, 0.125 * 2 ** min(job.attempt, 10)), True
        request = pb.NackRequest(**self._names, reason=_describe(failure), delay=to_duration(delay), use_backoff=use_backoff)
        await self._call("Nack", request, self._settle_time)

    async def _postpone(self, delay: Seconds) -> None:
        request = pb.NackRequest(**self._names, delay=to_duration(delay), postpone=True)
        await self._call("Nack", request, self._settle_time)
