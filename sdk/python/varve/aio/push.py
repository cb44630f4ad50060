"""The state and the secret of a push."""

import base64
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from varve.records import to_datetime
from varve.v1.push_pb2 import DescribePushResponse, PushHeaders


@dataclass(frozen=True)
class PushInfo:
    """The settings of a push, and its newest results, which brokers keep only in memory."""

    url: str = field(repr=False)  # It may have a password.
    concurrency: int
    call_timeout: timedelta
    paused_by_restore: bool
    """A restore or an undelete has paused the queue. `configure(paused=False)` resumes it."""
    overlap_end_time: datetime | None
    """Until when calls are also signed with the previous secret."""
    last_error: str
    last_error_time: datetime | None
    last_success_time: datetime | None
    content_type: str = ""
    """The Content-Type of every call. If it is empty, the broker chooses one from each value."""
    header_names: tuple[str, ...] = ()
    """The names of the push's own headers. Their values are never returned."""
    warnings: tuple[str, ...] = field(default=(), compare=False)
    """Sentences for the user, for example that the push is deleted when its stream expires."""


def push_info(r: DescribePushResponse) -> PushInfo:
    return PushInfo(
        url=r.push.url,
        concurrency=r.push.concurrency,
        call_timeout=r.push.timeout.ToTimedelta(),
        paused_by_restore=r.paused_by_restore,
        overlap_end_time=to_datetime(r.overlap_end_time),
        last_error=r.last_error,
        last_error_time=to_datetime(r.last_error_time),
        last_success_time=to_datetime(r.last_success_time),
        content_type=r.push.content_type,
        header_names=tuple(r.push.header_names),
        warnings=tuple(r.warnings),
    )


def push_headers(headers: Mapping[str, str] | None) -> PushHeaders | None:
    """Checks the types itself, because the errors of protobuf would show the values, which may be credentials."""
    if headers is None:
        return None
    if not isinstance(headers, Mapping):
        raise TypeError("the headers of a push must be a dict of names and values")
    for text in *headers.keys(), *headers.values():
        if not isinstance(text, str):
            raise TypeError(f"a header of the push has a name or value of type {type(text).__name__}: use str")
        if not text.isascii():
            raise ValueError("a header of the push has a name or value that is not ASCII: encode it, for example in base64")
    return PushHeaders(values=dict(headers))


def choose_secret(given: str | None) -> str:
    """The client makes the secret, because one that the server has made would be lost with its response."""
    if given == "":
        raise ValueError("the secret is empty: leave it out to get a random one")
    return given or "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()
