"""Workers whose jobs are shorter than a request."""

import asyncio
import threading
import time
from collections import Counter

import pytest
from support import Faults, until, working

import varve
from varve.v1 import queue_pb2 as pb


def test_short_jobs_share_requests(client: varve.Client, address: str, name: str, stream: varve.Stream, faults: Faults) -> None:
    stream.append_many(map(varve.NewRecord, range(1000)))
    requests, runs, stop = Counter(), [], asyncio.Event()
    for method in "Receive", "Ack":
        faults[method] = lambda body, method=method: requests.update([method]) or body

    async def handle(job: varve.Job) -> None:
        runs.append(job.json())
        if len(runs) == 1000:
            stop.set()

    asyncio.run(varve.aio.connect(address).queue(name, "w").work(handle, stop=stop))
    assert runs == list(range(1000))
    assert client.queue(name, "w").info().backlog == 0
    assert requests["Receive"] < 1000 and requests["Ack"] < 1000


def test_slow_jobs_are_not_leased_ahead(client: varve.Client, name: str, stream: varve.Stream, faults: Faults) -> None:
    stream.append_many(map(varve.NewRecord, range(5)))
    queue, asked = client.queue(name, "w"), set()
    faults["Receive"] = lambda body: asked.add(pb.ReceiveRequest.FromString(body).max_records) or body
    queue.configure()
    with working(queue, lambda _: time.sleep(0.03)):
        until(lambda: queue.info().backlog == 0)
    assert asked == {1}


@pytest.mark.parametrize("stopped", [False, True])
def test_jobs_behind_a_slow_one_go_back_and_lose_no_attempt(
    client: varve.Client, name: str, stream: varve.Stream, stopped: bool
) -> None:
    stream.append_many(map(varve.NewRecord, range(300)))
    queue, blocked, finished, attempts = client.queue(name, "w"), threading.Event(), threading.Event(), {}
    queue.configure(lease=600)

    def handle(job: varve.Job) -> None:
        attempts[job.json()] = job.attempt
        if job.json() == 100:
            blocked.set()
            finished.wait(0 if stopped else 60)

    with working(queue, handle):
        assert blocked.wait(60)
        if not stopped:
            with working(queue, handle):
                until(lambda: len(attempts) == 300)
            finished.set()
    with working(queue, handle):
        until(lambda: queue.info().backlog == 0)
    assert attempts == dict.fromkeys(range(300), 1)


def test_a_receipt_that_its_batch_refuses_is_sent_again(
    client: varve.Client, name: str, stream: varve.Stream, faults: Faults
) -> None:
    stream.append_many(map(varve.NewRecord, range(200)))
    queue, runs, damaged = client.queue(name, "w"), [], []
    queue.configure(lease=600)

    def damage(body: bytes) -> bytes:
        request = pb.AckRequest.FromString(body)
        if len(request.receipts) > 1:
            damaged.append(request.receipts[1])
            request.receipts[1] = "damaged"
        return request.SerializeToString()

    faults["Ack"] = damage
    with working(queue, lambda job: runs.append(job.json()), concurrency=16):
        until(lambda: queue.info().backlog == 0)
    assert damaged and sorted(runs) == list(range(200))


def test_a_queue_with_one_attempt_is_not_leased_ahead(
    client: varve.Client, name: str, stream: varve.Stream, faults: Faults
) -> None:
    stream.append_many(map(varve.NewRecord, range(50)))
    queue, asked = client.queue(name, "w"), set()
    faults["Receive"] = lambda body: asked.add(pb.ReceiveRequest.FromString(body).max_records) or body
    queue.configure(max_attempts=1)
    with working(queue, lambda _: None):
        until(lambda: queue.info().backlog == 0)
    assert asked == {1}


@pytest.mark.parametrize("cancelled_by", ["the application", "the end of the loop"])
@pytest.mark.parametrize("last", [40, 41, 57])
def test_a_cancelled_worker_settles_its_jobs(
    client: varve.Client, address: str, name: str, stream: varve.Stream, cancelled_by: str, last: int
) -> None:
    stream.append_many(map(varve.NewRecord, range(200)))
    queue, runs = client.queue(name, "w"), []
    queue.configure(lease=600)

    async def main() -> None:
        reached = asyncio.Event()

        async def handle(job: varve.Job) -> None:
            runs.append(job.json())
            if len(runs) == last:
                reached.set()

        worker = asyncio.create_task(varve.aio.connect(address).queue(name, "w").work(handle, concurrency=4))
        await reached.wait()
        if cancelled_by == "the application":
            worker.cancel()
            await asyncio.wait([worker])

    asyncio.run(main())
    assert queue.info().backlog == 200 - len(runs)
    if cancelled_by == "the application":  # The end of the loop also cancels a Receive, whose leases must then expire.
        with working(queue, lambda job: runs.append(job.json())):
            until(lambda: queue.info().backlog == 0)
        assert sorted(runs) == list(range(200))
