"""The errors of calls."""

from varve.v1 import error_pb2 as pb


class Error(Exception):
    """A call has failed. Unless `may_have_applied` is false, repeating a write can store it twice."""

    def __init__(self, message: str, *, may_have_applied: bool = False, detail: pb.ErrorDetail | None = None) -> None:
        super().__init__(message)
        self.may_have_applied = may_have_applied
        self.detail = detail or pb.ErrorDetail()
        """The server's reason and figures, such as `detail.condition_failed.actual`."""


class InvalidArgument(Error):
    """The request breaks a rule or a limit."""


class NotFound(Error):
    """The object does not exist."""


class StreamDeleted(NotFound):
    """The stream was deleted. Another stream may have its name."""


class AlreadyExists(Error):
    """The name is taken."""


class Rewound(Error):
    """A restore or an abandon has removed records that the reader or the producer had seen."""


class OutOfRange(Error):
    """The next record was trimmed."""


class ConditionFailed(Error):
    """An expected offset, or a condition on a key, did not hold."""


class ConfirmationRequired(Error):
    """The call would destroy what the message says, and has changed nothing. Repeat it with `confirm=True` if you mean that."""


class Fenced(Error):
    """Another writer has set its fence token."""


class StreamClosed(Error):
    """The stream takes no more records."""


class OwnershipLost(Error):
    """The shard or the job has gone to another worker."""


class Unauthenticated(Error):
    """The token is missing or not valid."""


class PermissionDenied(Error):
    """The token lacks a scope."""


class Unavailable(Error):
    """A broker or a shard cannot be reached now."""


class Throttled(Unavailable):
    """A quota or a broker's capacity is used up for the moment."""


class DeadlineExceeded(Error):
    """The client's timeout has ended the retries. `__cause__` is the last failure."""


_CLASSES: dict[int, type[Error]] = {
    pb.REASON_INVALID_ARGUMENT: InvalidArgument,
    pb.REASON_NOT_FOUND: NotFound,
    pb.REASON_KEY_NOT_FOUND: NotFound,
    pb.REASON_STREAM_DELETED: StreamDeleted,
    pb.REASON_ALREADY_EXISTS: AlreadyExists,
    pb.REASON_REWOUND: Rewound,
    pb.REASON_SEQUENCE_GAP: Rewound,
    pb.REASON_OFFSET_OUT_OF_RANGE: OutOfRange,
    pb.REASON_CONDITION_FAILED: ConditionFailed,
    pb.REASON_KEY_EXISTS: ConditionFailed,
    pb.REASON_VERSION_MISMATCH: ConditionFailed,
    pb.REASON_CONFIRMATION_REQUIRED: ConfirmationRequired,
    pb.REASON_FENCE_TOKEN: Fenced,
    pb.REASON_STREAM_CLOSED: StreamClosed,
    pb.REASON_UNKNOWN_MEMBER: OwnershipLost,
    pb.REASON_NOT_ASSIGNED: OwnershipLost,
    pb.REASON_STALE_RECEIPT: OwnershipLost,
    pb.REASON_UNAUTHENTICATED: Unauthenticated,
    pb.REASON_PERMISSION_DENIED: PermissionDenied,
    pb.REASON_NOT_LEADER: Unavailable,
    pb.REASON_NO_QUORUM: Unavailable,
    pb.REASON_UNAVAILABLE: Unavailable,
    pb.REASON_THROTTLED: Throttled,
}


def from_detail(detail: pb.ErrorDetail) -> Error:
    return _CLASSES.get(detail.reason, Error)(detail.message, may_have_applied=detail.applied != pb.APPLIED_NO, detail=detail)
