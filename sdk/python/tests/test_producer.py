import asyncio
from typing import Any

import pytest
from support import run, until, values

import varve
from varve._transport import Connection
from varve.testing import Server


def test_outage_longer_than_the_timeout(varve_server: Server, varve_client: varve.Client) -> None:
    stream = varve_client.stream("events")
    stream.create()
    producer = varve_client.with_timeout(1).stream("events").producer(max_buffered=100)
    varve_server.stop()
    producer.send(0)
    with pytest.raises(varve.DeadlineExceeded, match="stay queued"):
        producer.send(1)
    with pytest.raises(varve.DeadlineExceeded, match="not accepted") as refused:
        producer.send(2)
    assert not refused.value.may_have_applied
    varve_server.start()
    until(lambda: stream.tail() == 2)
    assert values(stream.read()) == [0, 1]
    assert producer.failed == []


def test_close_and_exit_give_up_in_an_outage(varve_server: Server, varve_client: varve.Client) -> None:
    varve_server.stop()
    with pytest.raises(varve.DeadlineExceeded), varve_client.with_timeout(0.2).stream("events").producer() as producer:
        producer.send("a")
    assert [record.value for record in producer.failed] == [b"a"]
    said = run("varve.connect(address, timeout=0.2).stream(name).producer().send(1)", varve_server.address, "events", status=1)
    assert "default/events has dropped its last 1 records" in said
    with pytest.raises(varve.DeadlineExceeded), varve.connect(varve_server.address, timeout=0.2) as client:
        client.stream("events").producer().send(1)


def test_exit_status_tells_of_a_failure_that_nobody_saw(address: str, name: str, stream: varve.Stream) -> None:
    stream.fence("new")
    program = "producer = varve.connect(address).stream(name).producer(fence_token='old')\nproducer.send(1)\n"
    assert "were lost" in run(program, address, name, status=1)
    run(program + "try: producer.flush()\nexcept varve.Fenced: pass", address, name)


@pytest.mark.parametrize("cause", ["deadline", "end of the loop"])
def test_lost_answer(address: str, name: str, stream: varve.Stream, monkeypatch: pytest.MonkeyPatch, cause: str) -> None:
    post, lost = Connection.post, asyncio.Event()
    attempts: list[bytes] = []

    async def lose_first(self: Connection, method: str, body: bytes, *rest: Any) -> bytes:
        answer = await post(self, method, body, *rest)
        if b"first" in body:
            attempts.append(body)
            if not lost.is_set():
                lost.set()
                if cause == "deadline":
                    raise varve.DeadlineExceeded("lost", may_have_applied=True)
                await asyncio.Event().wait()
        return answer

    async def main() -> None:
        producer = varve.aio.connect(address).stream(name).producer()
        await producer.send("first")
        await lost.wait()
        await producer.send("second")
        if cause == "deadline":
            await producer.flush()

    monkeypatch.setattr(Connection, "post", lose_first)
    asyncio.run(main())
    assert [record.text for record in stream.read()] == ["first", "second"]
    assert attempts[0] == attempts[1]


def test_failed_records_can_be_appended(stream: varve.Stream) -> None:
    stream.fence("old")
    with pytest.raises(varve.Fenced), stream.producer(fence_token="old") as producer:
        producer.send(0)
        producer.flush()
        stream.fence("new")
        producer.send(1, key="k", headers={"h": None})
    stream.append_many(producer.failed)
    assert [(r.json(), r.key, r.headers) for r in stream.read()] == [(0, None, []), (1, b"k", [("h", None)])]


def test_append_to_one_incarnation(stream: varve.Stream) -> None:
    first = stream.append("question").incarnation
    assert stream.append("answer", incarnation=first).offset == 1
    stream.delete()
    for _ in range(2):  # The second call has no producer yet.
        with pytest.raises(varve.NotFound):
            stream.append("late", incarnation=first)
    with pytest.raises(varve.NotFound):
        stream.info()
    stream.create()
    stream.append("new")
    with pytest.raises(varve.NotFound):
        stream.append("late", incarnation=first)
    with pytest.raises(varve.NotFound), stream.producer(incarnation=first) as producer:
        producer.send("late")
    assert stream.tail() == 1
    with pytest.raises(ValueError, match="incarnation is 0"):
        stream.append("late", incarnation=0)
