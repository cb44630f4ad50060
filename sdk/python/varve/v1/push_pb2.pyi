from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import queue_pb2 as _queue_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PushSettings(_message.Message):
    __slots__ = ("url", "concurrency", "timeout", "content_type", "header_names")
    URL_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_TYPE_FIELD_NUMBER: _ClassVar[int]
    HEADER_NAMES_FIELD_NUMBER: _ClassVar[int]
    url: str
    concurrency: int
    timeout: _duration_pb2.Duration
    content_type: str
    header_names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, url: _Optional[str] = ..., concurrency: _Optional[int] = ..., timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., content_type: _Optional[str] = ..., header_names: _Optional[_Iterable[str]] = ...) -> None: ...

class PushHeaders(_message.Message):
    __slots__ = ("values",)
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.ScalarMap[str, str]
    def __init__(self, values: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ConfigurePushRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "push", "settings", "secret", "headers", "confirm")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PUSH_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    push: PushSettings
    settings: _queue_pb2.QueueSettings
    secret: str
    headers: PushHeaders
    confirm: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., push: _Optional[_Union[PushSettings, _Mapping]] = ..., settings: _Optional[_Union[_queue_pb2.QueueSettings, _Mapping]] = ..., secret: _Optional[str] = ..., headers: _Optional[_Union[PushHeaders, _Mapping]] = ..., confirm: bool = ...) -> None: ...

class ConfigurePushResponse(_message.Message):
    __slots__ = ("push", "settings", "secret", "warnings")
    PUSH_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    push: PushSettings
    settings: _queue_pb2.QueueSettings
    secret: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, push: _Optional[_Union[PushSettings, _Mapping]] = ..., settings: _Optional[_Union[_queue_pb2.QueueSettings, _Mapping]] = ..., secret: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class RotatePushSecretRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group", "overlap", "secret")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OVERLAP_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    overlap: _duration_pb2.Duration
    secret: str
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ..., overlap: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., secret: _Optional[str] = ...) -> None: ...

class RotatePushSecretResponse(_message.Message):
    __slots__ = ("secret",)
    SECRET_FIELD_NUMBER: _ClassVar[int]
    secret: str
    def __init__(self, secret: _Optional[str] = ...) -> None: ...

class DescribePushRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ...) -> None: ...

class DescribePushResponse(_message.Message):
    __slots__ = ("push", "paused_by_restore", "overlap_end_time", "last_error", "last_error_time", "last_success_time", "warnings")
    PUSH_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_RESTORE_FIELD_NUMBER: _ClassVar[int]
    OVERLAP_END_TIME_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_TIME_FIELD_NUMBER: _ClassVar[int]
    LAST_SUCCESS_TIME_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    push: PushSettings
    paused_by_restore: bool
    overlap_end_time: _timestamp_pb2.Timestamp
    last_error: str
    last_error_time: _timestamp_pb2.Timestamp
    last_success_time: _timestamp_pb2.Timestamp
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, push: _Optional[_Union[PushSettings, _Mapping]] = ..., paused_by_restore: bool = ..., overlap_end_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_error: _Optional[str] = ..., last_error_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_success_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class DeletePushRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "group")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    group: str
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., group: _Optional[str] = ...) -> None: ...

class DeletePushResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
