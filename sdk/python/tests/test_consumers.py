"""Workers and groups."""

import asyncio
import itertools
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import run, until, values

import varve


def test_hanging_thread_blocks_neither_jobs_nor_exit(address: str, name: str, stream: varve.Stream) -> None:
    stream.append_many([varve.NewRecord("hang"), varve.NewRecord("good")])
    program = """
        stop = threading.Event()
        with varve.connect(address) as client:
            queue = client.queue(name, "w")
            queue.configure(job_timeout=0.2, max_attempts=1)
            queue.work(lambda job: threading.Event().wait() if job.text == "hang" else stop.set(), stop=stop)
    """
    assert "offset 0 in shard 0 hangs" in run(program, address, name)


def test_worker_ends_if_too_many_hang(address: str, name: str, stream: varve.Stream, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("varve.aio.lease._GRACE", 0.05)
    monkeypatch.setattr("varve.aio.worker._MAX_ABANDONED", 1)
    stream.append(1)

    async def hang(job: varve.Job) -> None:
        try:
            await asyncio.sleep(60)
        finally:
            await asyncio.sleep(60)

    queue = varve.aio.connect(address).queue(name, "w")
    asyncio.run(queue.configure(job_timeout=0.1))
    with pytest.raises(varve.Error, match="2 handlers"):
        asyncio.run(asyncio.wait_for(queue.work(hang), 60))


def test_consumers_start_before_their_stream(client: varve.Client, caplog: pytest.LogCaptureFixture) -> None:
    stop, name = threading.Event(), "new-namespace/jobs"
    with ThreadPoolExecutor() as pool, client, client.group(name, "g") as group:
        worker = pool.submit(client.queue(name, "w").work, lambda _: stop.set(), stop=stop)
        member = pool.submit(next, iter(group))
        until(lambda: caplog.text.count("waits until") == 2 or worker.done() or member.done())
        client.stream(name).append(1)
        worker.result(60)
        assert member.result(60).json() == 1


@pytest.mark.parametrize(("message", "depth"), [("no stock", 0), ("é" * 2000, 30)], ids=["short", "long"])
def test_traceback(client: varve.Client, name: str, stream: varve.Stream, message: str, depth: int) -> None:
    def reserve(depth: int) -> None:
        if not depth:
            raise ValueError(message) from KeyError("sku")
        (lambda: reserve(depth - 1))()

    def ship(job: varve.Job) -> None:
        stop.set()
        reserve(depth)

    stop, queue = threading.Event(), client.queue(name, "w")
    queue.configure(max_attempts=1)
    stream.append(1)
    queue.work(ship, stop=stop)
    until(lambda: list(queue.dead_letters()))
    (letter,) = queue.dead_letters()
    assert letter.reason[:100] == repr(ValueError(message))[:100]
    for part in "in ship", "in reserve", "KeyError('sku')":
        assert part in letter.traceback


def test_group_over_several_streams(client: varve.Client, name: str) -> None:
    a, b, idle = names = [f"{name}-{i}" for i in range(3)]
    for each in names:
        client.stream(each).create(shards=2)
    for i in range(2):  # The second member continues at the commits of the first.
        client.stream(a).append(i, shard=0)
        client.stream(b).append_many([varve.NewRecord(i)] * 2, shard=0)
        with client.group(names, "several") as group:
            records = iter(group)
            assert sorted((r.stream, r.json()) for r in itertools.islice(records, 3)) == [(a, i), (b, i), (b, i)]
            client.stream(a).append(9, shard=1)
            assert next(records).json() == 9
            group.commit()
    client.stream(b).append(2)
    with client.group(names, "several") as group, pytest.raises(varve.StreamDeleted):
        for _ in group:
            client.stream(idle).delete()
    client.stream(b).append(3)
    with client.group(b, "several") as group:
        assert values(itertools.islice(group, 1)) == [3]
    with pytest.raises(ValueError, match="same namespace"):
        client.group(["a/x", "b/x"], "g")


def test_members_share_several_streams(client: varve.Client, name: str) -> None:
    names = [f"{name}-{i}" for i in range(2)]
    for each in names:
        client.stream(each).create(shards=2)
    groups = [client.group(names, "shared") for _ in range(2)]
    got: list[list[int]] = [[], []]
    numbers = itertools.count()

    def consume(i: int) -> None:
        with groups[i] as group:
            for record in group:
                got[i].append(record.json())

    def feed(i: int) -> bool:
        for each, shard in itertools.product(names, range(2)):
            client.stream(each).append(next(numbers), shard=shard)
        return bool(got[i])

    with ThreadPoolExecutor() as pool, client:
        first = pool.submit(consume, 0)
        until(lambda: feed(0))
        second = pool.submit(consume, 1)
        until(lambda: feed(1))
        groups[0].stop()
        first.result(60)
        feed(1)
        count = next(numbers)
        until(lambda: len(got[0] + got[1]) >= count)
        groups[1].stop()
        second.result(60)
    assert sorted(got[0] + got[1]) == list(range(count))


def test_group_fails_at_trimmed_records(client: varve.Client, name: str, stream: varve.Stream) -> None:
    stream.append_many([varve.NewRecord(number) for number in range(3)])
    with client.group(name, "readers") as group:
        next(iter(group))
    stream.trim(2)
    with pytest.raises(varve.OutOfRange, match="skip_trimmed"), client.group(name, "readers") as group:
        next(iter(group))
    with client.group(name, "readers", skip_trimmed=True) as group:
        assert next(iter(group)).offset == 2


def test_group_keeps_keys_in_order_across_added_shards(client: varve.Client, name: str, address: str) -> None:
    stream = client.stream(name)
    stream.create(shards=2)
    for number in range(4):
        if number == 2:
            program = os.environ.get("VARVE_BINARY") or "varve"
            command = [program, "stream", "update", name, "--shards", "3", "--server", address]
            subprocess.run(command, env={"PATH": os.environ["PATH"]}, check=True, timeout=120)
        stream.append_many([varve.NewRecord(number, f"key-{key}") for key in range(20)])
    numbers: dict[bytes | None, list[int]] = {}
    with client.group(name, "readers", auto_commit=False) as group:
        for _, record in zip(range(80), group, strict=False):
            numbers.setdefault(record.key, []).append(record.json())
    assert list(numbers.values()) == [[0, 1, 2, 3]] * 20
