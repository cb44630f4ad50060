"""The calls on a queue."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any, Literal

from varve import errors
from varve._pages import paged
from varve._transport import Transport, log
from varve.aio.job import DeadLetter, Handler, check_handler
from varve.aio.push import PushInfo, choose_secret, push_headers, push_info
from varve.aio.status import JobPosition, JobStatus, ListedJob, job_status, listed_job, position_fields, queue_info
from varve.aio.status import QueueInfo as QueueInfo
from varve.aio.worker import Worker
from varve.records import Key, Seconds, to_bytes, to_duration
from varve.v1 import job_pb2, push_pb2
from varve.v1 import queue_pb2 as pb

_JOBS_PAGE = 500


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
        await Worker(self._transport, self._names, handler, concurrency, name).run(stop or asyncio.Event())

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
