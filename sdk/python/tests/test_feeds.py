import asyncio
import json
import os
import subprocess

import pytest
from support import until

import varve
from varve.testing import Server


def test_a_copy_names_its_source(client: varve.Client, name: str) -> None:
    feed, source, pattern = client.stream(name), client.stream(f"{name}/a"), name.removeprefix("default/") + "/*"
    created = feed.create_feed(pattern, shards=2, retention_age=3600)
    assert (created.is_feed, created.shards, created.settings.retention_age.seconds) == (True, 2, 3600)
    assert not source.create(shards=3).is_feed
    keys = [None, b"", b"\xff"]
    positions = [source.append(1, key=key, shard=2) for key in keys]
    for copy, p, key in zip(feed.read(follow=True, limit=3), positions, keys, strict=True):
        assert varve.source_of(copy) == varve.Source(f"{name}/a", 2, p.offset, p.incarnation, p.lineage, key, None)
    until(lambda: feed.feed_info() == varve.FeedInfo((pattern,), True, 0, 0, None, "", 0, 0, "", None, False))
    source.delete()
    assert source.purge() == varve.PurgeResult((name,), safe=True, old_versions_kept=False)


def test_a_worker_reads_a_feed_without_values(address: str, name: str) -> None:
    async def main() -> list[varve.Job]:
        jobs, stop = [], asyncio.Event()

        async def handle(job: varve.Job) -> None:
            jobs.append(job)
            stop.set()

        async with varve.aio.connect(address) as client:
            await client.stream(name).create_feed(name.removeprefix("default/") + "/*", values=False)
            await client.stream(f"{name}/a").append("private")
            await client.queue(name, "workers").work(handle, stop=stop)
        return jobs

    assert [(job.value, varve.source_of(job).omitted) for job in asyncio.run(main())] == [(None, "setting")]


def test_only_the_same_feed_may_exist(client: varve.Client, stream: varve.Stream, name: str) -> None:
    feed = client.stream(f"{name}-feed")
    assert feed.create_feed(["y", "x"]) == feed.create_feed(["x", "y"], exist_ok=True)
    for existing, patterns, values in (feed, "x", True), (feed, ["x", "y"], False), (stream, "x", True):
        with pytest.raises(varve.AlreadyExists, match="not a feed with these"):
            existing.create_feed(patterns, values=values, exist_ok=True)
    with pytest.raises(varve.AlreadyExists):
        feed.create_feed(["x", "y"])
    with pytest.raises(varve.InvalidArgument, match="pattern"):
        stream.create_feed([], exist_ok=True)


def test_other_records_have_no_source() -> None:
    for offset in None, "", "-1", b"\xff", "9" * 5000:
        headers = {f"varve-source-{part}": "1" for part in ("shard", "incarnation", "lineage")} | {"varve-source-offset": offset}
        assert varve.source_of(varve.Job.of(1, key="default/a", headers=headers)) is None
    assert varve.source_of({}) is None
    assert varve.source_of({"Varve-Key": "%", "Varve-Headers": "&=%f&x"}) is None


def test_patterns_are_replaced(client: varve.Client, name: str) -> None:
    feed, short = client.stream(name), name.removeprefix("default/")
    feed.create_feed(f"{short}/a")
    assert feed.set_feed_patterns([f"{short}/b", f"{short}/c"]).is_feed
    assert feed.feed_info().patterns == (f"{short}/b", f"{short}/c")
    feed.set_feed_patterns(f"{short}/b")
    for suffix in "abc":
        client.stream(f"{name}/{suffix}").append(suffix)
    assert next(feed.read(follow=True)).text == "b"
    with pytest.raises(varve.InvalidArgument, match="pattern"):
        feed.set_feed_patterns([])


def test_a_copy_says_that_it_was_recovered() -> None:
    with Server() as server, varve.connect(server.address) as client:

        def cli(*args: str) -> str:
            command = [os.environ.get("VARVE_BINARY") or "varve", *args, "--json", "--server", server.address]
            return subprocess.check_output(command, env={"PATH": os.environ["PATH"]}, text=True, timeout=120)

        client.stream("feed").create_feed("recovered")
        client.stream("original").append(1)
        snapshot = json.loads(cli("snapshot", "create"))
        cli("stream", "undelete", "original", "--as", "recovered", "--snapshot", snapshot["id"])
        client.stream("recovered").append(2)
        assert [varve.source_of(copy).recovered for copy in client.stream("feed").read(follow=True, limit=2)] == [True, False]
