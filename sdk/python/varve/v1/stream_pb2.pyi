from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import error_pb2 as _error_pb2
from varve.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppendRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "shard", "batch", "records", "expected_offset", "fence_token", "ack", "close", "writer", "stream_seq", "relaxed", "transaction_id", "not_before")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FENCE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    WRITER_FIELD_NUMBER: _ClassVar[int]
    STREAM_SEQ_FIELD_NUMBER: _ClassVar[int]
    RELAXED_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_ID_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shard: int
    batch: bytes
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    expected_offset: int
    fence_token: str
    ack: _record_pb2.Ack
    close: bool
    writer: Writer
    stream_seq: bytes
    relaxed: bool
    transaction_id: str
    not_before: _timestamp_pb2.Timestamp
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shard: _Optional[int] = ..., batch: _Optional[bytes] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., expected_offset: _Optional[int] = ..., fence_token: _Optional[str] = ..., ack: _Optional[_Union[_record_pb2.Ack, str]] = ..., close: bool = ..., writer: _Optional[_Union[Writer, _Mapping]] = ..., stream_seq: _Optional[bytes] = ..., relaxed: bool = ..., transaction_id: _Optional[str] = ..., not_before: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class AppendResponse(_message.Message):
    __slots__ = ("first_offset", "next_offset", "append_time", "tail", "incarnation", "lineage", "shard", "duplicate", "offset_unknown", "closed", "writer_sequence", "shards")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    WRITER_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    next_offset: int
    append_time: _timestamp_pb2.Timestamp
    tail: int
    incarnation: int
    lineage: int
    shard: int
    duplicate: bool
    offset_unknown: bool
    closed: bool
    writer_sequence: int
    shards: int
    def __init__(self, first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ..., append_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., tail: _Optional[int] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shard: _Optional[int] = ..., duplicate: bool = ..., offset_unknown: bool = ..., closed: bool = ..., writer_sequence: _Optional[int] = ..., shards: _Optional[int] = ...) -> None: ...

class AppendSessionRequest(_message.Message):
    __slots__ = ("open", "batch", "expected_offset")
    OPEN_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    open: AppendSessionOpen
    batch: bytes
    expected_offset: int
    def __init__(self, open: _Optional[_Union[AppendSessionOpen, _Mapping]] = ..., batch: _Optional[bytes] = ..., expected_offset: _Optional[int] = ...) -> None: ...

class AppendSessionOpen(_message.Message):
    __slots__ = ("stream", "incarnation", "shard", "fence_token", "ack", "max_wait", "max_shards")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    FENCE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shard: int
    fence_token: str
    ack: _record_pb2.Ack
    max_wait: _duration_pb2.Duration
    max_shards: int
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shard: _Optional[int] = ..., fence_token: _Optional[str] = ..., ack: _Optional[_Union[_record_pb2.Ack, str]] = ..., max_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_shards: _Optional[int] = ...) -> None: ...

class AppendSessionResponse(_message.Message):
    __slots__ = ("opened", "result", "error", "shards")
    OPENED_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    opened: AppendSessionOpened
    result: AppendResponse
    error: _error_pb2.ErrorDetail
    shards: int
    def __init__(self, opened: _Optional[_Union[AppendSessionOpened, _Mapping]] = ..., result: _Optional[_Union[AppendResponse, _Mapping]] = ..., error: _Optional[_Union[_error_pb2.ErrorDetail, _Mapping]] = ..., shards: _Optional[int] = ...) -> None: ...

class AppendSessionOpened(_message.Message):
    __slots__ = ("incarnation", "lineage", "shards", "max_in_flight")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    MAX_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    incarnation: int
    lineage: int
    shards: int
    max_in_flight: int
    def __init__(self, incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shards: _Optional[int] = ..., max_in_flight: _Optional[int] = ...) -> None: ...

class ReadRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "lineage", "shard", "offset", "time", "before_tail", "from_start", "from_tail", "max_records", "max_bytes", "until", "wait", "follow", "clamp", "format", "allow_gaps", "stop_when_closed", "large_batches", "stop_at_transaction", "stop_in_gap", "reader")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    BEFORE_TAIL_FIELD_NUMBER: _ClassVar[int]
    FROM_START_FIELD_NUMBER: _ClassVar[int]
    FROM_TAIL_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    CLAMP_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ALLOW_GAPS_FIELD_NUMBER: _ClassVar[int]
    STOP_WHEN_CLOSED_FIELD_NUMBER: _ClassVar[int]
    LARGE_BATCHES_FIELD_NUMBER: _ClassVar[int]
    STOP_AT_TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    STOP_IN_GAP_FIELD_NUMBER: _ClassVar[int]
    READER_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    lineage: int
    shard: int
    offset: int
    time: _timestamp_pb2.Timestamp
    before_tail: int
    from_start: bool
    from_tail: bool
    max_records: int
    max_bytes: int
    until: _timestamp_pb2.Timestamp
    wait: _duration_pb2.Duration
    follow: bool
    clamp: bool
    format: _record_pb2.Format
    allow_gaps: bool
    stop_when_closed: bool
    large_batches: bool
    stop_at_transaction: bool
    stop_in_gap: bool
    reader: GroupReader
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shard: _Optional[int] = ..., offset: _Optional[int] = ..., time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., before_tail: _Optional[int] = ..., from_start: bool = ..., from_tail: bool = ..., max_records: _Optional[int] = ..., max_bytes: _Optional[int] = ..., until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., follow: bool = ..., clamp: bool = ..., format: _Optional[_Union[_record_pb2.Format, str]] = ..., allow_gaps: bool = ..., stop_when_closed: bool = ..., large_batches: bool = ..., stop_at_transaction: bool = ..., stop_in_gap: bool = ..., reader: _Optional[_Union[GroupReader, _Mapping]] = ...) -> None: ...

class GroupReader(_message.Message):
    __slots__ = ("group", "member")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    group: str
    member: str
    def __init__(self, group: _Optional[str] = ..., member: _Optional[str] = ...) -> None: ...

class ReadResponse(_message.Message):
    __slots__ = ("batches", "records", "next_offset", "start_offset", "tail", "incarnation", "lineage", "shard", "shards", "offset", "gaps", "closed", "hidden_at_tail", "unstable_at_tail", "ordered")
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    HIDDEN_AT_TAIL_FIELD_NUMBER: _ClassVar[int]
    UNSTABLE_AT_TAIL_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    batches: _containers.RepeatedCompositeFieldContainer[_record_pb2.StoredBatch]
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    next_offset: int
    start_offset: int
    tail: int
    incarnation: int
    lineage: int
    shard: int
    shards: int
    offset: int
    gaps: bool
    closed: bool
    hidden_at_tail: int
    unstable_at_tail: int
    ordered: bool
    def __init__(self, batches: _Optional[_Iterable[_Union[_record_pb2.StoredBatch, _Mapping]]] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., next_offset: _Optional[int] = ..., start_offset: _Optional[int] = ..., tail: _Optional[int] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shard: _Optional[int] = ..., shards: _Optional[int] = ..., offset: _Optional[int] = ..., gaps: bool = ..., closed: bool = ..., hidden_at_tail: _Optional[int] = ..., unstable_at_tail: _Optional[int] = ..., ordered: bool = ...) -> None: ...

class ReadSessionRequest(_message.Message):
    __slots__ = ("read", "heartbeat", "max_shards", "zone", "stay")
    READ_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    STAY_FIELD_NUMBER: _ClassVar[int]
    read: ReadRequest
    heartbeat: _duration_pb2.Duration
    max_shards: int
    zone: str
    stay: bool
    def __init__(self, read: _Optional[_Union[ReadRequest, _Mapping]] = ..., heartbeat: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_shards: _Optional[int] = ..., zone: _Optional[str] = ..., stay: bool = ...) -> None: ...

class ReadSessionResponse(_message.Message):
    __slots__ = ("page", "heartbeat")
    PAGE_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    page: ReadResponse
    heartbeat: bool
    def __init__(self, page: _Optional[_Union[ReadResponse, _Mapping]] = ..., heartbeat: bool = ...) -> None: ...

class LocateSegmentsRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "lineage", "shard", "offset", "through_server", "allow_gaps")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    THROUGH_SERVER_FIELD_NUMBER: _ClassVar[int]
    ALLOW_GAPS_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    lineage: int
    shard: int
    offset: int
    through_server: bool
    allow_gaps: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shard: _Optional[int] = ..., offset: _Optional[int] = ..., through_server: bool = ..., allow_gaps: bool = ...) -> None: ...

class LocateSegmentsResponse(_message.Message):
    __slots__ = ("spans", "next_offset", "valid_for", "incarnation", "lineage")
    SPANS_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    spans: _containers.RepeatedCompositeFieldContainer[SegmentSpan]
    next_offset: int
    valid_for: _duration_pb2.Duration
    incarnation: int
    lineage: int
    def __init__(self, spans: _Optional[_Iterable[_Union[SegmentSpan, _Mapping]]] = ..., next_offset: _Optional[int] = ..., valid_for: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ...) -> None: ...

class SegmentSpan(_message.Message):
    __slots__ = ("url", "first_byte", "blocks", "gaps")
    URL_FIELD_NUMBER: _ClassVar[int]
    FIRST_BYTE_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    url: str
    first_byte: int
    blocks: _containers.RepeatedCompositeFieldContainer[SegmentBlock]
    gaps: bool
    def __init__(self, url: _Optional[str] = ..., first_byte: _Optional[int] = ..., blocks: _Optional[_Iterable[_Union[SegmentBlock, _Mapping]]] = ..., gaps: bool = ...) -> None: ...

class SegmentBlock(_message.Message):
    __slots__ = ("length", "crc32c", "first_offset", "next_offset")
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    CRC32C_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    length: int
    crc32c: int
    first_offset: int
    next_offset: int
    def __init__(self, length: _Optional[int] = ..., crc32c: _Optional[int] = ..., first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ...) -> None: ...

class CheckTailRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "shard")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shard: int
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shard: _Optional[int] = ...) -> None: ...

class CheckTailResponse(_message.Message):
    __slots__ = ("start_offset", "tail", "last_append_time", "incarnation", "lineage", "shard", "shards", "closed")
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    LAST_APPEND_TIME_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    start_offset: int
    tail: int
    last_append_time: _timestamp_pb2.Timestamp
    incarnation: int
    lineage: int
    shard: int
    shards: int
    closed: bool
    def __init__(self, start_offset: _Optional[int] = ..., tail: _Optional[int] = ..., last_append_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shard: _Optional[int] = ..., shards: _Optional[int] = ..., closed: bool = ...) -> None: ...

class TrimRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "shard", "before", "confirm")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shard: int
    before: int
    confirm: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shard: _Optional[int] = ..., before: _Optional[int] = ..., confirm: bool = ...) -> None: ...

class TrimResponse(_message.Message):
    __slots__ = ("start_offset", "tail", "incarnation", "lineage", "shards", "last_append_time")
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    LAST_APPEND_TIME_FIELD_NUMBER: _ClassVar[int]
    start_offset: int
    tail: int
    incarnation: int
    lineage: int
    shards: int
    last_append_time: _timestamp_pb2.Timestamp
    def __init__(self, start_offset: _Optional[int] = ..., tail: _Optional[int] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., shards: _Optional[int] = ..., last_append_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class FenceRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "shard", "token", "strict", "all_shards", "inspect", "only_if_unfenced")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STRICT_FIELD_NUMBER: _ClassVar[int]
    ALL_SHARDS_FIELD_NUMBER: _ClassVar[int]
    INSPECT_FIELD_NUMBER: _ClassVar[int]
    ONLY_IF_UNFENCED_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shard: int
    token: str
    strict: bool
    all_shards: bool
    inspect: bool
    only_if_unfenced: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shard: _Optional[int] = ..., token: _Optional[str] = ..., strict: bool = ..., all_shards: bool = ..., inspect: bool = ..., only_if_unfenced: bool = ...) -> None: ...

class FenceResponse(_message.Message):
    __slots__ = ("tail", "incarnation", "lineage", "fenced_shards", "token", "strict")
    TAIL_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    FENCED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STRICT_FIELD_NUMBER: _ClassVar[int]
    tail: int
    incarnation: int
    lineage: int
    fenced_shards: int
    token: str
    strict: bool
    def __init__(self, tail: _Optional[int] = ..., incarnation: _Optional[int] = ..., lineage: _Optional[int] = ..., fenced_shards: _Optional[int] = ..., token: _Optional[str] = ..., strict: bool = ...) -> None: ...

class Writer(_message.Message):
    __slots__ = ("id", "epoch", "sequence")
    ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    epoch: int
    sequence: int
    def __init__(self, id: _Optional[bytes] = ..., epoch: _Optional[int] = ..., sequence: _Optional[int] = ...) -> None: ...
