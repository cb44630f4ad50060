"""Single jobs, and their leases through faults."""

import asyncio
import dataclasses
import json
import os
import socket
import time

import pytest
from support import Faults, until, working

import varve
from varve.v1 import queue_pb2 as pb


def test_positions(client: varve.Client, name: str, stream: varve.Stream) -> None:
    position, queue = stream.append(1, delay=3600), client.queue(name, "w")
    queue.configure()
    assert {position} == {varve.Position(0, 0)} and queue.info() == varve.QueueInfo(1, 0, 1, 0)
    saved = json.loads(json.dumps(dataclasses.asdict(position)))
    for form in position, saved, varve.Position(**saved), {k: str(v) for k, v in saved.items()}, next(stream.read()):
        assert queue.status(form).due_time.timestamp() > time.time()
    for bad in None, 0, {}, json.dumps(saved), {"shard": 0}, {"shard": 0, "offset": -1}, {"shard": 1 << 32, "offset": 0}:
        with pytest.raises(ValueError, match="what append returned"):
            queue.cancel(bad)
    with pytest.raises(varve.Rewound):
        queue.cancel({**saved, "lineage": saved["lineage"] + 1})


def test_retry_has_the_same_id(client: varve.Client, name: str, stream: varve.Stream) -> None:
    position, queue, ids = stream.append(1), client.queue(name, "w"), []
    queue.configure(retry_delay=0.01)

    def handle(job: varve.Job) -> None:
        ids.append(job.id)
        if job.attempt == 1:
            raise ConnectionError

    with working(queue, handle):
        until(lambda: queue.status(position).state == "done")
    assert ids[0].startswith("msg_") and ids == [ids[0]] * 2


def test_bad_arguments(stream: varve.Stream) -> None:
    with pytest.raises(ValueError, match="7 days"):
        varve.Postpone(-1)
    with pytest.raises(ValueError, match="zstd"):
        stream.producer(compression="gzip")


def test_ack_passes_a_hung_broker(client: varve.Client, name: str, stream: varve.Stream, faults: Faults) -> None:
    position, queue, attempts = stream.append(1), client.queue(name, "w"), []
    queue.configure(lease=9)
    faults["Ack"] = lambda _: faults.pop("Ack") and None
    faults["Extend"] = lambda _: None
    with working(queue, lambda job: attempts.append(job.attempt)):
        until(lambda: queue.status(position).state == "done")
    assert attempts == [1]


def test_job_given_up_loses_no_attempt(client: varve.Client, name: str, stream: varve.Stream, faults: Faults) -> None:
    position, queue, attempts, workers = stream.append(1), client.queue(name, "w"), [], []
    queue.configure(lease=600)

    def handle(job: varve.Job) -> None:
        attempts.append(job.attempt)
        if len(attempts) == 1:
            raise ConnectionError(job.cancelled.wait(60))

    faults["Extend"] = lambda body: workers.append(pb.ExtendRequest.FromString(body).worker)
    with pytest.MonkeyPatch.context() as patch:  # The lease lasts longer than the worker knows, as under a new leader.
        patch.setattr("varve.aio.lease.to_seconds", lambda duration: duration.seconds / 300)
        with working(queue, handle):
            until(lambda: queue.status(position).state == "done")
    assert attempts == [1, 1]
    assert workers[0].startswith(f"{socket.gethostname()}-{os.getpid()}-")


def test_jobs_that_block_the_loop_run_once(address: str, name: str, stream: varve.Stream) -> None:
    stream.append_many(map(varve.NewRecord, range(10)))
    queue, stop, runs = varve.aio.connect(address).queue(name, "w"), asyncio.Event(), []

    async def block(job: varve.Job) -> None:
        runs.append(job.json())
        time.sleep(0.5)
        if len(runs) == 10:
            stop.set()

    asyncio.run(queue.configure(lease=4))
    asyncio.run(queue.work(block, concurrency=10, stop=stop))
    assert sorted(runs) == list(range(10)) and asyncio.run(queue.info()).backlog == 0
