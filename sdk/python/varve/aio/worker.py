"""Leases the jobs of a queue, and starts their handlers."""

import asyncio
import itertools
import math
import os
import socket
import time
from collections import deque
from contextlib import suppress
from datetime import timedelta
from typing import Any

from varve import errors
from varve._transport import STREAM_POLL, Transport, cancel, log
from varve.aio.job import Handler
from varve.aio.lease import Lease, acknowledge_late, release
from varve.records import to_seconds
from varve.v1 import queue_pb2 as pb

_RECEIVE_WAIT = 2  # A shutdown waits for the last Receive, because cancelling it could cost its jobs an attempt.
_MAX_RECEIVE = 1000
_MAX_ABANDONED = 64  # A worker ends when so many more handlers hang than it has slots.
_PREFETCH = 0.02  # The seconds of work that a worker leases ahead. Slower jobs are left to other workers.
_RECEIVE_GRACE = 0.2  # How long a cancelled worker waits for a Receive, whose jobs it could otherwise not return.
_SETTINGS_AGE = 60  # How often a worker with short jobs reads the queue's settings.

_worker_numbers = itertools.count(1)


class Worker:
    """One call of `Queue.work`."""

    def __init__(self, transport: Transport, names: dict[str, Any], handler: Handler, concurrency: int, name: str) -> None:
        self._transport, self._names, self._handler, self._concurrency = transport, names, handler, concurrency
        self._name = name or f"{socket.gethostname()[:64]}-{os.getpid()}-{next(_worker_numbers)}"
        self._waiting: deque[pb.Delivery] = deque()  # Leased, and not started.
        self._running: set[asyncio.Task[None]] = set()  # Started, and not settled.
        self._slots: set[asyncio.Task[None]] = set()  # Those of them that count toward the concurrency.
        self._abandoned: set[asyncio.Task[None]] = set()
        self._unsettled: set[Lease] = set()  # Those of the running tasks, and of the cancelled ones.
        self._freed = asyncio.Event()
        self._ending = False
        self._retries = False  # Whether the queue gives a job another attempt after a crash.
        self._settings_due = 0.0
        self._job_time = math.inf  # How long a handler takes. It rises at once, and falls slowly.

    async def run(self, stop: asyncio.Event) -> None:
        receiving = asyncio.create_task(self._receive(stop))
        try:
            await asyncio.wait([receiving])
            if self._running:
                await asyncio.wait(self._running)
            receiving.result()
        finally:
            self._ending = True
            try:
                await asyncio.gather(cancel(*self._running), asyncio.wait([receiving], timeout=_RECEIVE_GRACE))
            finally:
                await cancel(receiving)
                await self._settle_rest()

    async def _settle_rest(self) -> None:
        """Settles the jobs whose tasks were cancelled before they could do that."""
        done = [lease.delivery for lease in self._unsettled if lease.succeeded]
        self._waiting.extend(lease.delivery for lease in self._unsettled if not lease.started)
        await acknowledge_late(self._transport, self._names, done)
        await self._release_waiting()

    def _ahead(self) -> int:
        """Returns how many jobs to lease beyond the free slots."""
        if not self._retries or self._job_time >= _PREFETCH:
            return 0
        return int(min(self._concurrency * _PREFETCH / self._job_time, _MAX_RECEIVE))

    async def _read_settings(self) -> None:
        """With a single attempt, a crash would make dead letters of the jobs that were leased ahead."""
        if self._job_time >= _PREFETCH or time.monotonic() < self._settings_due:
            return
        self._settings_due = time.monotonic() + _SETTINGS_AGE
        request, transport = pb.DescribeQueueRequest(**self._names), self._transport.within(3 * _RECEIVE_WAIT)
        with suppress(errors.Error):  # The worker goes on with what it knows.
            queue = await transport.call("QueueService/DescribeQueue", request, pb.DescribeQueueResponse, "reads", retry=False)
            self._retries = queue.settings.max_attempts > 1

    def _stopped(self, stop: asyncio.Event) -> bool:
        return self._ending or stop.is_set()

    async def _receive(self, stop: asyncio.Event) -> None:
        # The first request does not wait, or it would create the queue again if that is deleted meanwhile.
        request = pb.ReceiveRequest(**self._names, worker=self._name)
        warned = False
        while await self._await_slot(math.inf) and not self._stopped(stop):
            if (hanging := len(self._abandoned)) >= self._concurrency + _MAX_ABANDONED:
                raise errors.Error(f"{hanging} handlers of {request.stream} hang after their timeout: restart the process")
            request.max_records = min(self._concurrency - len(self._slots) + self._ahead(), _MAX_RECEIVE)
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
            self._waiting.extend(r.deliveries)
            await self._start_waiting(stop)
            await self._release_waiting()
            await self._read_settings()

    async def _start_waiting(self, stop: asyncio.Event) -> None:
        """Starts the jobs of a response as slots become free. It leaves those that have waited too long for one."""
        received = time.monotonic()
        start_by = math.inf  # The first job always runs, so that the worker makes progress.
        while self._waiting and await self._await_slot(start_by) and not self._stopped(stop):
            delivery = self._waiting.popleft()
            task = self._start(delivery, received, start_by)
            start_by = received + min(to_seconds(delivery.lease) / 10, 1)
            if delivery.alone:
                await asyncio.wait([task])

    async def _release_waiting(self) -> None:
        await release(self._transport, self._names, list(self._waiting), self._ending)
        self._waiting.clear()

    async def _await_slot(self, deadline: float) -> bool:
        """Returns whether a slot is free before the deadline."""
        while (left := deadline - time.monotonic()) > 0:
            if len(self._slots) < self._concurrency:
                return True
            self._freed.clear()
            timer = asyncio.get_running_loop().call_later(min(left, 60), self._freed.set)
            try:
                await self._freed.wait()
            finally:
                timer.cancel()
        return False

    def _start(self, delivery: pb.Delivery, received: float, start_by: float) -> asyncio.Task[None]:
        began = time.monotonic()

        def on_return(succeeded: bool) -> None:
            took = max(time.monotonic() - began, 1e-6)
            self._job_time = took if self._job_time == math.inf else max(took, 0.75 * self._job_time + 0.25 * took)
            # The acknowledgement would take longer than the job. If too many are outstanding, the worker waits for them.
            if succeeded and len(self._running) - len(self._slots) < 2 * self._ahead():
                self._free(task)

        def on_end(_: object) -> None:
            self._running.discard(task)
            if not task.cancelled():
                self._unsettled.discard(lease)
            self._free(task)

        others = set(self._running) if delivery.alone else set()
        lease = Lease(self._transport, self._names, delivery, self._name, received)
        task = asyncio.create_task(lease.run(self._handler, start_by, others, self._abandoned, on_return))
        self._running.add(task)
        self._slots.add(task)
        self._unsettled.add(lease)
        task.add_done_callback(on_end)
        return task

    def _free(self, task: asyncio.Task[None]) -> None:
        self._slots.discard(task)
        self._freed.set()
