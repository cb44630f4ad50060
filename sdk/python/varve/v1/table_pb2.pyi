from google.protobuf import duration_pb2 as _duration_pb2
from varve.v1 import error_pb2 as _error_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class KeyOperationKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KEY_OPERATION_KIND_UNSPECIFIED: _ClassVar[KeyOperationKind]
    KEY_OPERATION_KIND_GET: _ClassVar[KeyOperationKind]
    KEY_OPERATION_KIND_PUT: _ClassVar[KeyOperationKind]
    KEY_OPERATION_KIND_DELETE: _ClassVar[KeyOperationKind]
    KEY_OPERATION_KIND_ADD: _ClassVar[KeyOperationKind]

class TableEventKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TABLE_EVENT_KIND_UNSPECIFIED: _ClassVar[TableEventKind]
    TABLE_EVENT_KIND_PUT: _ClassVar[TableEventKind]
    TABLE_EVENT_KIND_DELETE: _ClassVar[TableEventKind]
    TABLE_EVENT_KIND_RESET: _ClassVar[TableEventKind]
    TABLE_EVENT_KIND_SYNCED: _ClassVar[TableEventKind]
KEY_OPERATION_KIND_UNSPECIFIED: KeyOperationKind
KEY_OPERATION_KIND_GET: KeyOperationKind
KEY_OPERATION_KIND_PUT: KeyOperationKind
KEY_OPERATION_KIND_DELETE: KeyOperationKind
KEY_OPERATION_KIND_ADD: KeyOperationKind
TABLE_EVENT_KIND_UNSPECIFIED: TableEventKind
TABLE_EVENT_KIND_PUT: TableEventKind
TABLE_EVENT_KIND_DELETE: TableEventKind
TABLE_EVENT_KIND_RESET: TableEventKind
TABLE_EVENT_KIND_SYNCED: TableEventKind

class TableEntry(_message.Message):
    __slots__ = ("key", "value", "version", "ttl")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    version: str
    ttl: _duration_pb2.Duration
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., version: _Optional[str] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class GetKeyRequest(_message.Message):
    __slots__ = ("table", "incarnation", "key")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    key: bytes
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., key: _Optional[bytes] = ...) -> None: ...

class GetKeyResponse(_message.Message):
    __slots__ = ("entry",)
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    entry: TableEntry
    def __init__(self, entry: _Optional[_Union[TableEntry, _Mapping]] = ...) -> None: ...

class PutKeyRequest(_message.Message):
    __slots__ = ("table", "incarnation", "key", "value", "ttl", "if_absent", "if_version", "request_id", "keep_ttl")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    KEEP_TTL_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    key: bytes
    value: bytes
    ttl: _duration_pb2.Duration
    if_absent: bool
    if_version: str
    request_id: str
    keep_ttl: bool
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., if_absent: bool = ..., if_version: _Optional[str] = ..., request_id: _Optional[str] = ..., keep_ttl: bool = ...) -> None: ...

class PutKeyResponse(_message.Message):
    __slots__ = ("version",)
    VERSION_FIELD_NUMBER: _ClassVar[int]
    version: str
    def __init__(self, version: _Optional[str] = ...) -> None: ...

class DeleteKeyRequest(_message.Message):
    __slots__ = ("table", "incarnation", "key", "if_version", "request_id")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    key: bytes
    if_version: str
    request_id: str
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., key: _Optional[bytes] = ..., if_version: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class DeleteKeyResponse(_message.Message):
    __slots__ = ("version",)
    VERSION_FIELD_NUMBER: _ClassVar[int]
    version: str
    def __init__(self, version: _Optional[str] = ...) -> None: ...

class AddToKeyRequest(_message.Message):
    __slots__ = ("table", "incarnation", "key", "delta", "ttl", "if_absent", "if_version", "request_id")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    DELTA_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    key: bytes
    delta: int
    ttl: _duration_pb2.Duration
    if_absent: bool
    if_version: str
    request_id: str
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., key: _Optional[bytes] = ..., delta: _Optional[int] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., if_absent: bool = ..., if_version: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class AddToKeyResponse(_message.Message):
    __slots__ = ("sum", "version")
    SUM_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    sum: int
    version: str
    def __init__(self, sum: _Optional[int] = ..., version: _Optional[str] = ...) -> None: ...

class KeyOperation(_message.Message):
    __slots__ = ("kind", "key", "value", "delta", "ttl", "if_absent", "if_version", "request_id", "sequence", "keep_ttl")
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    DELTA_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    KEEP_TTL_FIELD_NUMBER: _ClassVar[int]
    kind: KeyOperationKind
    key: bytes
    value: bytes
    delta: int
    ttl: _duration_pb2.Duration
    if_absent: bool
    if_version: str
    request_id: str
    sequence: int
    keep_ttl: bool
    def __init__(self, kind: _Optional[_Union[KeyOperationKind, str]] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., delta: _Optional[int] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., if_absent: bool = ..., if_version: _Optional[str] = ..., request_id: _Optional[str] = ..., sequence: _Optional[int] = ..., keep_ttl: bool = ...) -> None: ...

class KeyResult(_message.Message):
    __slots__ = ("error", "version", "value", "ttl", "sum")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    SUM_FIELD_NUMBER: _ClassVar[int]
    error: _error_pb2.ErrorDetail
    version: str
    value: bytes
    ttl: _duration_pb2.Duration
    sum: int
    def __init__(self, error: _Optional[_Union[_error_pb2.ErrorDetail, _Mapping]] = ..., version: _Optional[str] = ..., value: _Optional[bytes] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., sum: _Optional[int] = ...) -> None: ...

class BatchKeysRequest(_message.Message):
    __slots__ = ("table", "incarnation", "operations", "redirect", "check_shard")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    REDIRECT_FIELD_NUMBER: _ClassVar[int]
    CHECK_SHARD_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    operations: _containers.RepeatedCompositeFieldContainer[KeyOperation]
    redirect: bool
    check_shard: int
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., operations: _Optional[_Iterable[_Union[KeyOperation, _Mapping]]] = ..., redirect: bool = ..., check_shard: _Optional[int] = ...) -> None: ...

class BatchKeysResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[KeyResult]
    def __init__(self, results: _Optional[_Iterable[_Union[KeyResult, _Mapping]]] = ...) -> None: ...

class ListKeysRequest(_message.Message):
    __slots__ = ("table", "incarnation", "prefix", "page_size", "page_token", "keys_only", "shard")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    prefix: bytes
    page_size: int
    page_token: str
    keys_only: bool
    shard: int
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., prefix: _Optional[bytes] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., keys_only: bool = ..., shard: _Optional[int] = ...) -> None: ...

class ListKeysResponse(_message.Message):
    __slots__ = ("entries", "next_page_token")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[TableEntry]
    next_page_token: str
    def __init__(self, entries: _Optional[_Iterable[_Union[TableEntry, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class WatchKeysRequest(_message.Message):
    __slots__ = ("table", "incarnation", "key", "prefix", "current", "after_version", "cursor", "wait")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    AFTER_VERSION_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    table: str
    incarnation: int
    key: bytes
    prefix: bytes
    current: bool
    after_version: str
    cursor: str
    wait: _duration_pb2.Duration
    def __init__(self, table: _Optional[str] = ..., incarnation: _Optional[int] = ..., key: _Optional[bytes] = ..., prefix: _Optional[bytes] = ..., current: bool = ..., after_version: _Optional[str] = ..., cursor: _Optional[str] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class TableEvent(_message.Message):
    __slots__ = ("kind", "entry")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    kind: TableEventKind
    entry: TableEntry
    def __init__(self, kind: _Optional[_Union[TableEventKind, str]] = ..., entry: _Optional[_Union[TableEntry, _Mapping]] = ...) -> None: ...

class WatchKeysResponse(_message.Message):
    __slots__ = ("events", "cursor")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[TableEvent]
    cursor: str
    def __init__(self, events: _Optional[_Iterable[_Union[TableEvent, _Mapping]]] = ..., cursor: _Optional[str] = ...) -> None: ...
