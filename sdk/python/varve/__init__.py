"""The client of Varve. Begin with `connect`, or with `varve.aio.connect` for asyncio."""

from varve.aio.feed import FeedInfo, Source, source_of
from varve.aio.folder import FolderEntry
from varve.aio.job import DeadLetter, Job, Postpone, Reject, RetryAfter
from varve.aio.prefix import DeletedStream, DeleteResult
from varve.aio.push import PushInfo
from varve.aio.status import JobStatus, ListedJob, QueueActivity, QueueInfo
from varve.aio.stream import PurgeResult, StreamInfo
from varve.aio.table import Change, Entry
from varve.blocking import Client, Group, Producer, Queue, Reader, Stream, Table, connect
from varve.errors import (
    AlreadyExists,
    ConditionFailed,
    ConfirmationRequired,
    DeadlineExceeded,
    Error,
    Fenced,
    InvalidArgument,
    NotFound,
    OutOfRange,
    OwnershipLost,
    PermissionDenied,
    Rewound,
    StreamClosed,
    StreamDeleted,
    Throttled,
    Unauthenticated,
    Unavailable,
)
from varve.records import NewRecord, Position, Record

__all__ = [
    "AlreadyExists", "Change", "Client", "ConditionFailed", "ConfirmationRequired", "DeadLetter", "DeadlineExceeded",
    "DeleteResult", "DeletedStream",
    "Entry", "Error", "FeedInfo", "Fenced", "FolderEntry", "Group", "InvalidArgument", "Job", "JobStatus", "ListedJob",
    "NewRecord", "NotFound", "OutOfRange", "OwnershipLost", "PermissionDenied", "Position", "Postpone", "Producer", "PurgeResult",
    "PushInfo", "Queue", "QueueActivity", "QueueInfo", "Reader", "Record", "Reject", "RetryAfter", "Rewound", "Source", "Stream",
    "StreamClosed", "StreamDeleted", "StreamInfo", "Table", "Throttled", "Unauthenticated", "Unavailable", "connect", "source_of",
]  # fmt: skip
