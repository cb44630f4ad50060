from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import record_pb2 as _record_pb2
from varve.v1 import stream_pb2 as _stream_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ProduceRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "producer", "records", "shard", "expected_offset", "fence_token", "ack", "idle", "compress")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FENCE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    IDLE_FIELD_NUMBER: _ClassVar[int]
    COMPRESS_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    producer: str
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    shard: int
    expected_offset: int
    fence_token: str
    ack: _record_pb2.Ack
    idle: _duration_pb2.Duration
    compress: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., producer: _Optional[str] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., shard: _Optional[int] = ..., expected_offset: _Optional[int] = ..., fence_token: _Optional[str] = ..., ack: _Optional[_Union[_record_pb2.Ack, str]] = ..., idle: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., compress: bool = ...) -> None: ...

class ProduceResponse(_message.Message):
    __slots__ = ("producer", "results", "record_shards", "incarnation", "shards", "generation", "compress")
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    RECORD_SHARDS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    COMPRESS_FIELD_NUMBER: _ClassVar[int]
    producer: str
    results: _containers.RepeatedCompositeFieldContainer[_stream_pb2.AppendResponse]
    record_shards: _containers.RepeatedScalarFieldContainer[int]
    incarnation: int
    shards: int
    generation: int
    compress: bool
    def __init__(self, producer: _Optional[str] = ..., results: _Optional[_Iterable[_Union[_stream_pb2.AppendResponse, _Mapping]]] = ..., record_shards: _Optional[_Iterable[int]] = ..., incarnation: _Optional[int] = ..., shards: _Optional[int] = ..., generation: _Optional[int] = ..., compress: bool = ...) -> None: ...

class FetchRequest(_message.Message):
    __slots__ = ("stream", "cursor", "time", "before_tail", "wait", "shards", "clamp", "reader")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    BEFORE_TAIL_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    CLAMP_FIELD_NUMBER: _ClassVar[int]
    READER_FIELD_NUMBER: _ClassVar[int]
    stream: str
    cursor: str
    time: _timestamp_pb2.Timestamp
    before_tail: int
    wait: _duration_pb2.Duration
    shards: _containers.RepeatedScalarFieldContainer[int]
    clamp: bool
    reader: _stream_pb2.GroupReader
    def __init__(self, stream: _Optional[str] = ..., cursor: _Optional[str] = ..., time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., before_tail: _Optional[int] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., shards: _Optional[_Iterable[int]] = ..., clamp: bool = ..., reader: _Optional[_Union[_stream_pb2.GroupReader, _Mapping]] = ...) -> None: ...

class FetchResponse(_message.Message):
    __slots__ = ("pages", "cursor", "caught_up", "closed", "relayed")
    PAGES_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    CAUGHT_UP_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    RELAYED_FIELD_NUMBER: _ClassVar[int]
    pages: _containers.RepeatedCompositeFieldContainer[_stream_pb2.ReadResponse]
    cursor: str
    caught_up: bool
    closed: bool
    relayed: _containers.RepeatedCompositeFieldContainer[RelayedShards]
    def __init__(self, pages: _Optional[_Iterable[_Union[_stream_pb2.ReadResponse, _Mapping]]] = ..., cursor: _Optional[str] = ..., caught_up: bool = ..., closed: bool = ..., relayed: _Optional[_Iterable[_Union[RelayedShards, _Mapping]]] = ...) -> None: ...

class RelayedShards(_message.Message):
    __slots__ = ("cluster", "broker", "address", "shards")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    BROKER_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    broker: str
    address: str
    shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, cluster: _Optional[str] = ..., broker: _Optional[str] = ..., address: _Optional[str] = ..., shards: _Optional[_Iterable[int]] = ...) -> None: ...
