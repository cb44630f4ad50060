"""The unfinished jobs of a queue, and its filter."""

import asyncio
import json
import threading
import urllib.request
from collections.abc import Callable
from typing import Any

import pytest
from support import until

import varve
from varve._transport import Connection
from varve.v1 import job_pb2


def work_until(queue: varve.Queue, handler: Callable[[varve.Job], object], holds: Callable[[], object]) -> None:
    stop = threading.Event()
    worker = threading.Thread(target=queue.work, args=[handler], kwargs={"stop": stop})
    worker.start()
    try:
        until(holds)
    finally:
        stop.set()
        worker.join()


def fail(job: varve.Job) -> None:
    raise varve.RetryAfter(3600, "busy")


def test_listed_jobs_can_be_retried_and_cancelled(client: varve.Client, name: str, stream: varve.Stream) -> None:
    queue = client.queue(name, "w")
    queue.configure(ordered=True)
    first, second, later = stream.append(1, key="a"), stream.append(2, key="a"), stream.append(3, delay=3600)
    work_until(queue, fail, lambda: queue.status(first).state == "retrying")

    failed, blocked = queue.jobs()
    assert (failed.position, failed.key, failed.state, failed.failures, failed.reason) == (first, b"a", "retrying", 1, "busy")
    assert (blocked.position, blocked.state, blocked.position.incarnation) == (second, "blocked", second.incarnation)
    assert failed.append_time == next(stream.read()).append_time < failed.due_time
    assert [(job.position, job.key) for job in queue.jobs(all=True)] == [(first, b"a"), (second, b"a"), (later, None)]
    assert [job.position for job in queue.jobs(key="a")] == [first, second]
    assert list(queue.jobs(key=b"b")) == []
    with pytest.raises(ValueError, match="key is empty"):
        next(queue.jobs(key=""))

    assert queue.cancel(blocked.position)
    assert queue.retry_now(blocked.position).state == "cancelled"
    assert queue.retry_now(failed.position).state == "waiting"
    work_until(queue, lambda job: None, lambda: queue.status(first).state == "done")
    assert list(queue.jobs()) == []


def test_the_list_goes_on_after_an_empty_page(
    address: str, name: str, stream: varve.Stream, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream.append_many(map(varve.NewRecord, range(1100)))
    post, seen = Connection.post, set()

    async def with_empty_pages(self: Connection, method: str, body: bytes, *args: Any) -> bytes:
        if method == "BacklogService/ListJobs":
            request = job_pb2.ListJobsRequest.FromString(body)
            if request.page_token and request.page_token not in seen:
                seen.add(request.page_token)
                empty = job_pb2.ListJobsResponse(next_page_token=request.page_token, incarnation=request.incarnation)
                return empty.SerializeToString()
        return await post(self, method, body, *args)

    async def offsets() -> list[int]:
        async with varve.aio.connect(address) as client:
            await client.queue(name, "w").configure()
            return [job.position.offset async for job in client.queue(name, "w").jobs(all=True)]

    monkeypatch.setattr(Connection, "post", with_empty_pages)
    assert asyncio.run(offsets()) == list(range(1100))
    assert seen


def test_a_job_of_a_feed_is_named_by_its_source(client: varve.Client, name: str) -> None:
    source = name.removeprefix("default/") + "-source"
    client.stream(name).create_feed(source)
    queue = client.queue(name, "w")
    queue.configure()
    position = client.stream(source).append(1)
    work_until(queue, fail, lambda: [job.state for job in queue.jobs(key=f"default/{source}")] == ["retrying"])

    assert queue.status(position, source=source).state == "retrying"
    assert queue.status(varve.source_of(next(client.stream(name).read())), source=f"default/{source}").state == "retrying"
    for call in queue.status, queue.cancel, queue.retry_now:
        with pytest.raises(varve.Error):
            call(position, source="another")
        for incomplete in varve.Position(0, 0), varve.Position(0, 0, 0):
            with pytest.raises(ValueError, match="needs its incarnation"):
                call(incomplete, source=source)
    assert queue.retry_now(position, source=source).state == "waiting"
    assert queue.cancel(position, source=source)


def test_a_filter_is_set_and_removed(client: varve.Client, name: str, stream: varve.Stream) -> None:
    queue, handled = client.queue(name, "w"), []
    queue.configure(filter="role=user")
    queue.configure(max_attempts=3)
    assert queue.info().filter == "role=user"
    for role in "bot", "user":
        stream.append(role, headers={"role": role})
    work_until(queue, lambda job: handled.append(job.text), lambda: queue.info().backlog == 0)
    assert handled == ["user"]

    queue.configure(filter="")
    assert queue.info().filter == ""
    stream.append("bot", headers={"role": "bot"})
    work_until(queue, lambda job: handled.append(job.text), lambda: queue.info().backlog == 0)
    assert handled == ["user", "bot"]


def test_ensure_never_changes_a_queue(client: varve.Client, name: str, stream: varve.Stream) -> None:
    queue = client.queue(name, "w")
    queue.ensure(filter="role=user")
    queue.ensure(filter="role=user", outage_grace=900)
    with pytest.raises(varve.AlreadyExists, match="varve queue configure"):
        queue.ensure(filter="role=bot")
    assert queue.info().filter == "role=user"


def test_a_worker_ends_when_its_queue_is_deleted(client: varve.Client, name: str, stream: varve.Stream, address: str) -> None:
    def delete_queue(job: varve.Job) -> None:
        handled.append(job.text)
        body = json.dumps({"stream": name, "group": "w"}).encode()
        url = f"http://{address.removeprefix('http://')}/varve.v1.QueueService/DeleteQueue"
        urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"})).close()

    handled: list[str] = []
    stream.append("job")
    with pytest.raises(varve.NotFound):
        client.queue(name, "w").work(delete_queue)
    assert handled == ["job"]
