from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import error_pb2 as _error_pb2
from varve.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ConfigureMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONFIGURE_MODE_UNSPECIFIED: _ClassVar[ConfigureMode]
    CONFIGURE_MODE_ENSURE: _ClassVar[ConfigureMode]
    CONFIGURE_MODE_CREATE: _ClassVar[ConfigureMode]
CONFIGURE_MODE_UNSPECIFIED: ConfigureMode
CONFIGURE_MODE_ENSURE: ConfigureMode
CONFIGURE_MODE_CREATE: ConfigureMode

class ReceiveRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "max_records", "wait", "worker", "must_exist")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    MUST_EXIST_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    max_records: int
    wait: _duration_pb2.Duration
    worker: str
    must_exist: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., max_records: _Optional[int] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., worker: _Optional[str] = ..., must_exist: bool = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("deliveries", "incarnation")
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    incarnation: int
    def __init__(self, deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ..., incarnation: _Optional[int] = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("record", "shard", "receipt", "attempt", "lease", "redriven", "alone", "job_timeout", "id")
    RECORD_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    ALONE_FIELD_NUMBER: _ClassVar[int]
    JOB_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    record: _record_pb2.Record
    shard: int
    receipt: str
    attempt: int
    lease: _duration_pb2.Duration
    redriven: bool
    alone: bool
    job_timeout: _duration_pb2.Duration
    id: str
    def __init__(self, record: _Optional[_Union[_record_pb2.Record, _Mapping]] = ..., shard: _Optional[int] = ..., receipt: _Optional[str] = ..., attempt: _Optional[int] = ..., lease: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., redriven: bool = ..., alone: bool = ..., job_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., id: _Optional[str] = ...) -> None: ...

class RefusedReceipt(_message.Message):
    __slots__ = ("index", "error")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    index: int
    error: _error_pb2.ErrorDetail
    def __init__(self, index: _Optional[int] = ..., error: _Optional[_Union[_error_pb2.ErrorDetail, _Mapping]] = ...) -> None: ...

class AckRequest(_message.Message):
    __slots__ = ("stream", "group", "receipts", "worker")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    stream: str
    group: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    worker: str
    def __init__(self, stream: _Optional[str] = ..., group: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., worker: _Optional[str] = ...) -> None: ...

class AckResponse(_message.Message):
    __slots__ = ("refused",)
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: _containers.RepeatedCompositeFieldContainer[RefusedReceipt]
    def __init__(self, refused: _Optional[_Iterable[_Union[RefusedReceipt, _Mapping]]] = ...) -> None: ...

class NackRequest(_message.Message):
    __slots__ = ("stream", "group", "receipts", "delay", "reason", "release", "postpone", "use_backoff")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    POSTPONE_FIELD_NUMBER: _ClassVar[int]
    USE_BACKOFF_FIELD_NUMBER: _ClassVar[int]
    stream: str
    group: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    delay: _duration_pb2.Duration
    reason: str
    release: bool
    postpone: bool
    use_backoff: bool
    def __init__(self, stream: _Optional[str] = ..., group: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., reason: _Optional[str] = ..., release: bool = ..., postpone: bool = ..., use_backoff: bool = ...) -> None: ...

class NackResponse(_message.Message):
    __slots__ = ("refused",)
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: _containers.RepeatedCompositeFieldContainer[RefusedReceipt]
    def __init__(self, refused: _Optional[_Iterable[_Union[RefusedReceipt, _Mapping]]] = ...) -> None: ...

class ExtendRequest(_message.Message):
    __slots__ = ("stream", "group", "receipts", "lease", "worker")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    stream: str
    group: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    lease: _duration_pb2.Duration
    worker: str
    def __init__(self, stream: _Optional[str] = ..., group: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., lease: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., worker: _Optional[str] = ...) -> None: ...

class ExtendResponse(_message.Message):
    __slots__ = ("refused",)
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: _containers.RepeatedCompositeFieldContainer[RefusedReceipt]
    def __init__(self, refused: _Optional[_Iterable[_Union[RefusedReceipt, _Mapping]]] = ...) -> None: ...

class RejectRequest(_message.Message):
    __slots__ = ("stream", "group", "receipts", "reason")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    stream: str
    group: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    def __init__(self, stream: _Optional[str] = ..., group: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ...) -> None: ...

class RejectResponse(_message.Message):
    __slots__ = ("refused",)
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: _containers.RepeatedCompositeFieldContainer[RefusedReceipt]
    def __init__(self, refused: _Optional[_Iterable[_Union[RefusedReceipt, _Mapping]]] = ...) -> None: ...

class QueueSettings(_message.Message):
    __slots__ = ("lease", "max_attempts", "max_unfinished", "ordered", "paused", "job_timeout", "retry_delay", "max_retry_delay", "rate_limit", "outage_grace", "filter", "expire_jobs", "paused_by_undelete")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    MAX_UNFINISHED_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    JOB_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    RETRY_DELAY_FIELD_NUMBER: _ClassVar[int]
    MAX_RETRY_DELAY_FIELD_NUMBER: _ClassVar[int]
    RATE_LIMIT_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_GRACE_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_JOBS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_UNDELETE_FIELD_NUMBER: _ClassVar[int]
    lease: _duration_pb2.Duration
    max_attempts: int
    max_unfinished: int
    ordered: bool
    paused: bool
    job_timeout: _duration_pb2.Duration
    retry_delay: _duration_pb2.Duration
    max_retry_delay: _duration_pb2.Duration
    rate_limit: float
    outage_grace: _duration_pb2.Duration
    filter: str
    expire_jobs: bool
    paused_by_undelete: bool
    def __init__(self, lease: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_attempts: _Optional[int] = ..., max_unfinished: _Optional[int] = ..., ordered: bool = ..., paused: bool = ..., job_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retry_delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_retry_delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., rate_limit: _Optional[float] = ..., outage_grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., filter: _Optional[str] = ..., expire_jobs: bool = ..., paused_by_undelete: bool = ...) -> None: ...

class ConfigureQueueRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "settings", "mode", "confirm")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    settings: QueueSettings
    mode: ConfigureMode
    confirm: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., mode: _Optional[_Union[ConfigureMode, str]] = ..., confirm: bool = ...) -> None: ...

class ConfigureQueueResponse(_message.Message):
    __slots__ = ("settings",)
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    settings: QueueSettings
    def __init__(self, settings: _Optional[_Union[QueueSettings, _Mapping]] = ...) -> None: ...

class DescribeQueueRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ...) -> None: ...

class DescribeQueueResponse(_message.Message):
    __slots__ = ("settings", "shards", "redriven", "dead_letters", "incarnation", "outage_grace", "activity", "has_push", "holds")
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_GRACE_FIELD_NUMBER: _ClassVar[int]
    ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    HAS_PUSH_FIELD_NUMBER: _ClassVar[int]
    HOLDS_FIELD_NUMBER: _ClassVar[int]
    settings: QueueSettings
    shards: _containers.RepeatedCompositeFieldContainer[QueueShard]
    redriven: QueueShard
    dead_letters: int
    incarnation: int
    outage_grace: _duration_pb2.Duration
    activity: QueueActivity
    has_push: bool
    holds: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., shards: _Optional[_Iterable[_Union[QueueShard, _Mapping]]] = ..., redriven: _Optional[_Union[QueueShard, _Mapping]] = ..., dead_letters: _Optional[int] = ..., incarnation: _Optional[int] = ..., outage_grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., activity: _Optional[_Union[QueueActivity, _Mapping]] = ..., has_push: bool = ..., holds: _Optional[_Iterable[str]] = ...) -> None: ...

class QueueActivity(_message.Message):
    __slots__ = ("workers", "worker_names", "delivered_rate", "done_rate", "failed_rate", "partial")
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    WORKER_NAMES_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_RATE_FIELD_NUMBER: _ClassVar[int]
    DONE_RATE_FIELD_NUMBER: _ClassVar[int]
    FAILED_RATE_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    workers: int
    worker_names: _containers.RepeatedScalarFieldContainer[str]
    delivered_rate: float
    done_rate: float
    failed_rate: float
    partial: bool
    def __init__(self, workers: _Optional[int] = ..., worker_names: _Optional[_Iterable[str]] = ..., delivered_rate: _Optional[float] = ..., done_rate: _Optional[float] = ..., failed_rate: _Optional[float] = ..., partial: bool = ...) -> None: ...

class QueueShard(_message.Message):
    __slots__ = ("shard", "position", "start_offset", "tail", "backlog", "leased", "delayed", "dying", "removed", "at_limit", "low_on_space", "scheduled", "next_due_time", "ready", "oldest_ready_time", "retrying", "estimated", "probing_until", "blocked", "forgot_cancellations")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    DYING_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    AT_LIMIT_FIELD_NUMBER: _ClassVar[int]
    LOW_ON_SPACE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_TIME_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    OLDEST_READY_TIME_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    ESTIMATED_FIELD_NUMBER: _ClassVar[int]
    PROBING_UNTIL_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    FORGOT_CANCELLATIONS_FIELD_NUMBER: _ClassVar[int]
    shard: int
    position: int
    start_offset: int
    tail: int
    backlog: int
    leased: int
    delayed: int
    dying: int
    removed: int
    at_limit: bool
    low_on_space: bool
    scheduled: int
    next_due_time: _timestamp_pb2.Timestamp
    ready: int
    oldest_ready_time: _timestamp_pb2.Timestamp
    retrying: int
    estimated: bool
    probing_until: _timestamp_pb2.Timestamp
    blocked: int
    forgot_cancellations: bool
    def __init__(self, shard: _Optional[int] = ..., position: _Optional[int] = ..., start_offset: _Optional[int] = ..., tail: _Optional[int] = ..., backlog: _Optional[int] = ..., leased: _Optional[int] = ..., delayed: _Optional[int] = ..., dying: _Optional[int] = ..., removed: _Optional[int] = ..., at_limit: bool = ..., low_on_space: bool = ..., scheduled: _Optional[int] = ..., next_due_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ready: _Optional[int] = ..., oldest_ready_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., retrying: _Optional[int] = ..., estimated: bool = ..., probing_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., blocked: _Optional[int] = ..., forgot_cancellations: bool = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeadLetter(_message.Message):
    __slots__ = ("id", "record", "shard", "attempts", "reason", "dead_time", "omitted")
    ID_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    DEAD_TIME_FIELD_NUMBER: _ClassVar[int]
    OMITTED_FIELD_NUMBER: _ClassVar[int]
    id: int
    record: _record_pb2.Record
    shard: int
    attempts: int
    reason: str
    dead_time: _timestamp_pb2.Timestamp
    omitted: bool
    def __init__(self, id: _Optional[int] = ..., record: _Optional[_Union[_record_pb2.Record, _Mapping]] = ..., shard: _Optional[int] = ..., attempts: _Optional[int] = ..., reason: _Optional[str] = ..., dead_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., omitted: bool = ...) -> None: ...

class ListDeadLettersRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "from_id", "max_letters")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    FROM_ID_FIELD_NUMBER: _ClassVar[int]
    MAX_LETTERS_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    from_id: int
    max_letters: int
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., from_id: _Optional[int] = ..., max_letters: _Optional[int] = ...) -> None: ...

class ListDeadLettersResponse(_message.Message):
    __slots__ = ("letters", "next_id", "incarnation")
    LETTERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_ID_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    letters: _containers.RepeatedCompositeFieldContainer[DeadLetter]
    next_id: int
    incarnation: int
    def __init__(self, letters: _Optional[_Iterable[_Union[DeadLetter, _Mapping]]] = ..., next_id: _Optional[int] = ..., incarnation: _Optional[int] = ...) -> None: ...

class RedriveDeadLettersRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "ids", "all")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    ids: _containers.RepeatedScalarFieldContainer[int]
    all: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., ids: _Optional[_Iterable[int]] = ..., all: bool = ...) -> None: ...

class RedriveDeadLettersResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class DiscardDeadLettersRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "ids", "all")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    ids: _containers.RepeatedScalarFieldContainer[int]
    all: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., ids: _Optional[_Iterable[int]] = ..., all: bool = ...) -> None: ...

class DiscardDeadLettersResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...
