"""Deletes and purges by prefix."""

from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

import varve
from varve._transport import Connection
from varve.aio.prefix import _merge
from varve.v1.prefix_pb2 import DeleteStreamsRequest, DeleteStreamsResponse


def create_two_pages(client: varve.Client, name: str) -> list[str]:
    return [client.stream(f"{name}/{i:03}").create().name for i in range(105)]


def test_all_pages_are_deleted(client: varve.Client, name: str, stream: varve.Stream) -> None:
    names = create_two_pages(client, name)
    client.stream(names[0]).append(1)
    planned = client.delete_streams(f"{name}/", dry_run=True)
    assert [s.name for s in planned.streams] == names
    assert client.delete_streams(f"{name}/") == planned
    assert [s.name for s in client.streams(prefix=name.removeprefix("default/"))] == [name]
    assert client.stream(names[0]).append(2).offset == 0
    for prefix in "", "default/", "users":
        with pytest.raises(varve.InvalidArgument, match="needs a namespace"):
            client.delete_streams(prefix)


def test_a_purge_says_where_copies_remain(client: varve.Client, name: str) -> None:
    client.stream(name).create_feed(name.removeprefix("default/") + "/*", retention_age=3600)
    a, b, _ = (client.stream(f"{name}/{suffix}").append(1) for suffix in ("x/a", "x/b", "y"))
    client.stream(f"{name}/x/a").delete()
    result = client.delete_streams(f"{name}/x/", purge=True)
    assert result.streams == (
        varve.DeletedStream(f"{name}/x/a", a.incarnation, deleted_before=True),
        varve.DeletedStream(f"{name}/x/b", b.incarnation, deleted_before=False),
    )
    for purged in result, client.stream(f"{name}/y").purge():
        assert (purged.feeds, purged.safe, purged.dead_letters_pending) == ((name,), True, False)
        assert purged.copies_gone_time > datetime.now(timezone.utc) + timedelta(minutes=55)


def test_a_failure_after_the_first_page_may_have_applied(
    client: varve.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    names, post = create_two_pages(client, name), Connection.post

    async def only_first_page(self: Connection, method: str, body: bytes, *args: Any) -> bytes:
        if DeleteStreamsRequest.FromString(body).page_token:
            raise varve.PermissionDenied("the token was revoked")
        return await post(self, method, body, *args)

    with monkeypatch.context() as patch, pytest.raises(varve.PermissionDenied) as failure:
        patch.setattr(Connection, "post", only_first_page)
        client.delete_streams(f"{name}/")
    assert failure.value.may_have_applied
    assert [s.name for s in client.delete_streams(f"{name}/").streams] == names[100:]


def test_pages_are_merged() -> None:
    early = DeleteStreamsResponse(feeds=["b"], copies_gone_time={"seconds": 1}, safe=True, old_versions_kept=True)
    late = DeleteStreamsResponse(feeds=["a", "b"], copies_gone_time={"seconds": 2}, dead_letters_pending=True)
    merged = _merge([late, DeleteStreamsResponse(safe=True), early])
    assert (merged.feeds, merged.safe, merged.old_versions_kept, merged.dead_letters_pending) == (("a", "b"), False, True, True)
    assert merged.copies_gone_time.timestamp() == 2
    assert _merge([early, DeleteStreamsResponse(feeds=["c"]), late]).copies_gone_time is None
