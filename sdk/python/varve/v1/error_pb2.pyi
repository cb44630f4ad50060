from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CAUSE_UNSPECIFIED: _ClassVar[Cause]
    CAUSE_GROUPS_FULL: _ClassVar[Cause]
    CAUSE_TLS_REQUIRED: _ClassVar[Cause]
    CAUSE_SHARD_REQUIRED: _ClassVar[Cause]

class Applied(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    APPLIED_UNSPECIFIED: _ClassVar[Applied]
    APPLIED_NO: _ClassVar[Applied]
    APPLIED_UNKNOWN: _ClassVar[Applied]

class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REASON_UNSPECIFIED: _ClassVar[Reason]
    REASON_INVALID_ARGUMENT: _ClassVar[Reason]
    REASON_NOT_FOUND: _ClassVar[Reason]
    REASON_ALREADY_EXISTS: _ClassVar[Reason]
    REASON_STREAM_DELETED: _ClassVar[Reason]
    REASON_NOT_LEADER: _ClassVar[Reason]
    REASON_NO_QUORUM: _ClassVar[Reason]
    REASON_OFFSET_OUT_OF_RANGE: _ClassVar[Reason]
    REASON_CONDITION_FAILED: _ClassVar[Reason]
    REASON_FENCE_TOKEN: _ClassVar[Reason]
    REASON_PRODUCER_FENCED: _ClassVar[Reason]
    REASON_SEQUENCE_GAP: _ClassVar[Reason]
    REASON_UNKNOWN_PRODUCER: _ClassVar[Reason]
    REASON_REWOUND: _ClassVar[Reason]
    REASON_THROTTLED: _ClassVar[Reason]
    REASON_RESOURCE_EXHAUSTED: _ClassVar[Reason]
    REASON_UNAVAILABLE: _ClassVar[Reason]
    REASON_CORRUPT: _ClassVar[Reason]
    REASON_CONFLICT: _ClassVar[Reason]
    REASON_PERMISSION_DENIED: _ClassVar[Reason]
    REASON_UNAUTHENTICATED: _ClassVar[Reason]
    REASON_INTERNAL: _ClassVar[Reason]
    REASON_KEY_NOT_FOUND: _ClassVar[Reason]
    REASON_KEY_EXISTS: _ClassVar[Reason]
    REASON_VERSION_MISMATCH: _ClassVar[Reason]
    REASON_NOT_A_COUNTER: _ClassVar[Reason]
    REASON_COUNTER_OVERFLOW: _ClassVar[Reason]
    REASON_UNKNOWN_MEMBER: _ClassVar[Reason]
    REASON_NOT_ASSIGNED: _ClassVar[Reason]
    REASON_GROUP_IN_USE: _ClassVar[Reason]
    REASON_STALE_RECEIPT: _ClassVar[Reason]
    REASON_STREAM_CLOSED: _ClassVar[Reason]
    REASON_WRITER_REFUSED: _ClassVar[Reason]
    REASON_CONFIRMATION_REQUIRED: _ClassVar[Reason]

class WriterRule(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WRITER_RULE_UNSPECIFIED: _ClassVar[WriterRule]
    WRITER_RULE_STALE_EPOCH: _ClassVar[WriterRule]
    WRITER_RULE_GAP: _ClassVar[WriterRule]
    WRITER_RULE_EPOCH_START: _ClassVar[WriterRule]
    WRITER_RULE_STREAM_SEQ: _ClassVar[WriterRule]
CAUSE_UNSPECIFIED: Cause
CAUSE_GROUPS_FULL: Cause
CAUSE_TLS_REQUIRED: Cause
CAUSE_SHARD_REQUIRED: Cause
APPLIED_UNSPECIFIED: Applied
APPLIED_NO: Applied
APPLIED_UNKNOWN: Applied
REASON_UNSPECIFIED: Reason
REASON_INVALID_ARGUMENT: Reason
REASON_NOT_FOUND: Reason
REASON_ALREADY_EXISTS: Reason
REASON_STREAM_DELETED: Reason
REASON_NOT_LEADER: Reason
REASON_NO_QUORUM: Reason
REASON_OFFSET_OUT_OF_RANGE: Reason
REASON_CONDITION_FAILED: Reason
REASON_FENCE_TOKEN: Reason
REASON_PRODUCER_FENCED: Reason
REASON_SEQUENCE_GAP: Reason
REASON_UNKNOWN_PRODUCER: Reason
REASON_REWOUND: Reason
REASON_THROTTLED: Reason
REASON_RESOURCE_EXHAUSTED: Reason
REASON_UNAVAILABLE: Reason
REASON_CORRUPT: Reason
REASON_CONFLICT: Reason
REASON_PERMISSION_DENIED: Reason
REASON_UNAUTHENTICATED: Reason
REASON_INTERNAL: Reason
REASON_KEY_NOT_FOUND: Reason
REASON_KEY_EXISTS: Reason
REASON_VERSION_MISMATCH: Reason
REASON_NOT_A_COUNTER: Reason
REASON_COUNTER_OVERFLOW: Reason
REASON_UNKNOWN_MEMBER: Reason
REASON_NOT_ASSIGNED: Reason
REASON_GROUP_IN_USE: Reason
REASON_STALE_RECEIPT: Reason
REASON_STREAM_CLOSED: Reason
REASON_WRITER_REFUSED: Reason
REASON_CONFIRMATION_REQUIRED: Reason
WRITER_RULE_UNSPECIFIED: WriterRule
WRITER_RULE_STALE_EPOCH: WriterRule
WRITER_RULE_GAP: WriterRule
WRITER_RULE_EPOCH_START: WriterRule
WRITER_RULE_STREAM_SEQ: WriterRule

class ErrorDetail(_message.Message):
    __slots__ = ("reason", "retryable", "applied", "message", "cause", "setting", "not_leader", "offset_out_of_range", "condition_failed", "producer_fenced", "sequence_gap", "stream_deleted", "no_quorum", "throttled", "rewound", "stream_closed", "writer_refused", "forgotten_id")
    REASON_FIELD_NUMBER: _ClassVar[int]
    RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    SETTING_FIELD_NUMBER: _ClassVar[int]
    NOT_LEADER_FIELD_NUMBER: _ClassVar[int]
    OFFSET_OUT_OF_RANGE_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FAILED_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FENCED_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_GAP_FIELD_NUMBER: _ClassVar[int]
    STREAM_DELETED_FIELD_NUMBER: _ClassVar[int]
    NO_QUORUM_FIELD_NUMBER: _ClassVar[int]
    THROTTLED_FIELD_NUMBER: _ClassVar[int]
    REWOUND_FIELD_NUMBER: _ClassVar[int]
    STREAM_CLOSED_FIELD_NUMBER: _ClassVar[int]
    WRITER_REFUSED_FIELD_NUMBER: _ClassVar[int]
    FORGOTTEN_ID_FIELD_NUMBER: _ClassVar[int]
    reason: Reason
    retryable: bool
    applied: Applied
    message: str
    cause: Cause
    setting: str
    not_leader: NotLeader
    offset_out_of_range: OffsetOutOfRange
    condition_failed: ConditionFailed
    producer_fenced: ProducerFenced
    sequence_gap: SequenceGap
    stream_deleted: StreamDeleted
    no_quorum: NoQuorum
    throttled: Throttled
    rewound: Rewound
    stream_closed: StreamClosed
    writer_refused: WriterRefused
    forgotten_id: ForgottenId
    def __init__(self, reason: _Optional[_Union[Reason, str]] = ..., retryable: bool = ..., applied: _Optional[_Union[Applied, str]] = ..., message: _Optional[str] = ..., cause: _Optional[_Union[Cause, str]] = ..., setting: _Optional[str] = ..., not_leader: _Optional[_Union[NotLeader, _Mapping]] = ..., offset_out_of_range: _Optional[_Union[OffsetOutOfRange, _Mapping]] = ..., condition_failed: _Optional[_Union[ConditionFailed, _Mapping]] = ..., producer_fenced: _Optional[_Union[ProducerFenced, _Mapping]] = ..., sequence_gap: _Optional[_Union[SequenceGap, _Mapping]] = ..., stream_deleted: _Optional[_Union[StreamDeleted, _Mapping]] = ..., no_quorum: _Optional[_Union[NoQuorum, _Mapping]] = ..., throttled: _Optional[_Union[Throttled, _Mapping]] = ..., rewound: _Optional[_Union[Rewound, _Mapping]] = ..., stream_closed: _Optional[_Union[StreamClosed, _Mapping]] = ..., writer_refused: _Optional[_Union[WriterRefused, _Mapping]] = ..., forgotten_id: _Optional[_Union[ForgottenId, _Mapping]] = ...) -> None: ...

class ForgottenId(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class NotLeader(_message.Message):
    __slots__ = ("leader", "address")
    LEADER_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    leader: str
    address: str
    def __init__(self, leader: _Optional[str] = ..., address: _Optional[str] = ...) -> None: ...

class OffsetOutOfRange(_message.Message):
    __slots__ = ("start", "end", "asked")
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    start: int
    end: int
    asked: int
    def __init__(self, start: _Optional[int] = ..., end: _Optional[int] = ..., asked: _Optional[int] = ...) -> None: ...

class ConditionFailed(_message.Message):
    __slots__ = ("expected", "actual")
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    ACTUAL_FIELD_NUMBER: _ClassVar[int]
    expected: int
    actual: int
    def __init__(self, expected: _Optional[int] = ..., actual: _Optional[int] = ...) -> None: ...

class ProducerFenced(_message.Message):
    __slots__ = ("producer_id", "epoch", "current")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    epoch: int
    current: int
    def __init__(self, producer_id: _Optional[int] = ..., epoch: _Optional[int] = ..., current: _Optional[int] = ...) -> None: ...

class SequenceGap(_message.Message):
    __slots__ = ("producer_id", "epoch", "got", "want")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GOT_FIELD_NUMBER: _ClassVar[int]
    WANT_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    epoch: int
    got: int
    want: int
    def __init__(self, producer_id: _Optional[int] = ..., epoch: _Optional[int] = ..., got: _Optional[int] = ..., want: _Optional[int] = ...) -> None: ...

class StreamDeleted(_message.Message):
    __slots__ = ("stream", "incarnation", "current")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    current: int
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., current: _Optional[int] = ...) -> None: ...

class NoQuorum(_message.Message):
    __slots__ = ("waiting",)
    WAITING_FIELD_NUMBER: _ClassVar[int]
    waiting: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, waiting: _Optional[_Iterable[str]] = ...) -> None: ...

class Throttled(_message.Message):
    __slots__ = ("retry_after",)
    RETRY_AFTER_FIELD_NUMBER: _ClassVar[int]
    retry_after: _duration_pb2.Duration
    def __init__(self, retry_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class Rewound(_message.Message):
    __slots__ = ("asked", "lineage", "offset")
    ASKED_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    asked: int
    lineage: int
    offset: int
    def __init__(self, asked: _Optional[int] = ..., lineage: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class StreamClosed(_message.Message):
    __slots__ = ("tail", "lineage")
    TAIL_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    tail: int
    lineage: int
    def __init__(self, tail: _Optional[int] = ..., lineage: _Optional[int] = ...) -> None: ...

class WriterRefused(_message.Message):
    __slots__ = ("rule", "epoch", "expected")
    RULE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    rule: WriterRule
    epoch: int
    expected: int
    def __init__(self, rule: _Optional[_Union[WriterRule, str]] = ..., epoch: _Optional[int] = ..., expected: _Optional[int] = ...) -> None: ...
