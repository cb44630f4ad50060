"""Deletes the streams whose names begin with a prefix."""

from dataclasses import dataclass
from datetime import datetime

from varve import errors
from varve._transport import Transport
from varve.aio.stream import PurgeResult
from varve.records import to_datetime
from varve.v1.prefix_pb2 import DeleteStreamsRequest, DeleteStreamsResponse


@dataclass(frozen=True)
class DeletedStream:
    """A stream that a call has deleted or purged."""

    name: str
    incarnation: int
    deleted_before: bool
    """It was deleted already, so the call only purges it."""


@dataclass(frozen=True)
class DeleteResult(PurgeResult):
    """The streams of a prefix. Of the other fields, only `safe` is set without a purge."""

    streams: tuple[DeletedStream, ...] = ()


async def delete_streams(transport: Transport, prefix: str, purge: bool, dry_run: bool) -> DeleteResult:
    request = DeleteStreamsRequest(prefix=prefix, purge=purge, dry_run=dry_run)
    pages: list[DeleteStreamsResponse] = []
    while True:
        try:
            page = await transport.call(
                "PrefixService/DeleteStreams", request, DeleteStreamsResponse, "reads" if dry_run else "idempotent"
            )
        except errors.Error as error:
            if pages and not dry_run:  # The streams of the earlier pages are deleted.
                error.may_have_applied = True
            raise
        pages.append(page)
        if not dry_run:
            for stream in page.streams:
                transport.connection.forget(stream.name)
        if not page.next_page_token:
            return _merge(pages)
        request.page_token = page.next_page_token


def _merge(pages: list[DeleteStreamsResponse]) -> DeleteResult:
    return DeleteResult(
        streams=tuple(DeletedStream(s.name, s.incarnation, s.deleted_before) for page in pages for s in page.streams),
        feeds=tuple(sorted({feed for page in pages for feed in page.feeds})),
        safe=all(page.safe for page in pages),
        old_versions_kept=any(page.old_versions_kept for page in pages),
        copies_gone_time=_copies_gone_time(pages),
        dead_letters_pending=any(page.dead_letters_pending for page in pages),
        undeleted_copies=tuple(sorted({name for page in pages for name in page.undeleted_copies})),
    )


def _copies_gone_time(pages: list[DeleteStreamsResponse]) -> datetime | None:
    """Returns the latest time of the pages that have copies, or None if one of them has no time."""
    times = [to_datetime(page.copies_gone_time) for page in pages if page.feeds]
    if None in times:
        return None
    return max(filter(None, times), default=None)
