"""The state of a queue, and of one job."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any, Literal, cast

from varve._transport import full_name
from varve.aio.feed import Source
from varve.records import Position, Record, to_datetime
from varve.v1 import job_pb2, queue_pb2

JobState = Literal["waiting", "delayed", "running", "retrying", "done", "dead", "cancelled", "removed", "blocked"]
JobPosition = Position | Record | Source | Mapping[str, Any]


def position_fields(position: JobPosition, source: str | None = None) -> dict[str, Any]:
    """Returns the fields of a request that name a job. In the JSON of the TypeScript SDK, the numbers are strings."""
    fields: dict[str, Any] = {}
    for name, bits in ("shard", 32), ("offset", 64), ("incarnation", 64), ("lineage", 64):
        value = position.get(name) if isinstance(position, Mapping) else getattr(position, name, None)
        if (text := str(value)).isdecimal() and int(text) < 1 << bits:
            fields[name] = int(text)
        elif value is not None or name in ("shard", "offset"):
            raise ValueError(f"the position's {name} is {value!r}: pass what append returned, or a dict of its fields")
    if source is None:
        return fields
    if not fields.get("incarnation"):
        raise ValueError("a position in a source needs its incarnation: pass the whole position that append returned")
    return fields | {"source": full_name(source)}


@dataclass(frozen=True)
class JobStatus:
    """The state of a job in one queue. "removed" means that the stream no longer has the record."""

    state: JobState
    failures: int
    """The number of failed attempts. It is not kept for a job that is done or cancelled."""
    reason: str
    """Why the last attempt failed, with its traceback. Only a dead letter keeps it through a change of leader."""
    due_time: datetime | None
    start_time: datetime | None
    dead_letter_id: int | None
    redriven: bool


def job_status(job: job_pb2.JobStatus) -> JobStatus:
    state = cast(JobState, job_pb2.JobState.Name(job.state).removeprefix("JOB_STATE_").lower())
    due, started = to_datetime(job.due_time), to_datetime(job.start_time)
    letter = job.dead_letter_id if job.HasField("dead_letter_id") else None
    return JobStatus(state, job.failures, job.reason, due, started, letter, job.redriven)


@dataclass(frozen=True, kw_only=True)
class ListedJob(JobStatus):
    """An unfinished job. "blocked" means that it waits for an earlier job of its key, which `status` reports as "waiting"."""

    position: Position
    """It names the job in `status`, `cancel` and `retry_now`. In a feed, it is the position of the copy."""
    key: bytes | None
    """It is None if the key is absent or empty. In a feed, it is the full name of the source."""
    append_time: datetime


def listed_job(job: job_pb2.ListedJob, incarnation: int) -> ListedJob:
    return ListedJob(
        **vars(job_status(job.status)),
        position=Position(job.shard, job.offset, incarnation),
        key=job.key or None,
        append_time=job.append_time.ToDatetime(timezone.utc),
    )


@dataclass(frozen=True)
class QueueActivity:
    """The workers of a queue, and its jobs a second in about the last minute."""

    workers: int
    worker_names: tuple[str, ...]
    """The names of up to 100 workers."""
    delivered_rate: float
    done_rate: float
    failed_rate: float
    partial: bool
    """Some brokers did not answer, so the figures may be too low."""


@dataclass(frozen=True)
class QueueInfo:
    """The numbers of a queue's jobs. The backlog includes the ready, blocked, leased and delayed ones.

    `==` compares the first four.
    """

    backlog: int
    leased: int
    delayed: int
    dead_letters: int
    ready: int = field(default=0, compare=False)
    retrying: int = field(default=0, compare=False)
    """The delayed jobs that wait after a failed attempt."""
    oldest_ready_age: timedelta | None = field(default=None, compare=False)
    """How long the oldest ready job has waited, by this machine's clock."""
    estimated: bool = field(default=False, compare=False)
    """The server has not read the whole backlog, and the rest counts as ready."""
    probing: bool = field(default=False, compare=False)
    """All recent jobs have failed, so the queue delivers slowly and counts no attempts."""
    activity: QueueActivity | None = field(default=None, compare=False)
    filter: str = field(default="", compare=False)
    """The queue's filter, if it has one."""
    blocked: int = field(default=0, compare=False)
    """The jobs that wait for a started job with the same key."""

    @property
    def running(self) -> int:
        """The same as `leased`."""
        return self.leased


def queue_info(r: queue_pb2.DescribeQueueResponse) -> QueueInfo:
    parts, a = [*r.shards, r.redriven], r.activity
    oldest = min((time for s in parts if (time := to_datetime(s.oldest_ready_time))), default=None)
    activity = QueueActivity(a.workers, tuple(a.worker_names), a.delivered_rate, a.done_rate, a.failed_rate, a.partial)
    return QueueInfo(
        backlog=sum(s.backlog for s in parts),
        leased=sum(s.leased for s in parts),
        delayed=sum(s.delayed for s in parts),
        dead_letters=r.dead_letters,
        ready=sum(s.ready for s in parts),
        blocked=sum(s.blocked for s in parts),
        retrying=sum(s.retrying for s in parts),
        oldest_ready_age=max(timedelta(), datetime.now(timezone.utc) - oldest) if oldest else None,
        estimated=any(s.estimated for s in parts),
        probing=any(s.HasField("probing_until") for s in parts),
        activity=activity,
        filter=r.settings.filter,
    )
