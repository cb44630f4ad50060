"""Runs the steps of sdk_scenarios_test.go with the Python SDK. sdk_driver_test.go describes the protocol."""

import dataclasses
import itertools
import json
import os
import re
import signal
import sys
import time
from pathlib import Path

import varve


def say(*parts):
    os.write(1, " ".join(map(str, parts)).encode() + b"\n")


def work(job):
    say("started", job.text, job.attempt)
    if job.text == "reject":
        raise varve.Reject("rejected")
    verb, _, file = job.text.partition(" ")
    if verb == "postpone" and not os.path.exists(file):
        raise varve.Postpone(0.1)
    if verb == "retry" and job.attempt == 1:
        raise varve.RetryAfter(0.001)
    if verb == "fail" and job.attempt == 1 or verb == "need" and not os.path.exists(file):
        raise ValueError("failed")
    while job.text.startswith("/") and not os.path.exists(job.text):
        if job.cancelled.wait(0.05):
            return say("cancelled")


def run(client, op, name, value="", key=None, number=0, expected=None, fence=None, cursor=None, follow=False, **more):
    stream, table, queue = client.stream(name), client.table(name), client.queue(name, "workers")
    compression = more.get("compression")
    match op:
        case "create":
            stream.create(shards=number)
        case "delete":
            stream.delete()
        case "grow":
            stream.grow(number)
        case "close":
            stream.close_stream()
        case "list":
            say(*(f"{s.name}:{s.shards}" for s in client.streams(*name.split("/", 1))))
        case "fence":
            stream.fence(fence)
        case "append":
            delay = number or None
            at = stream.append(
                value, key=key, expected_offset=expected, fence_token=fence, delay=delay, compression=compression
            )
            say(at.shard, at.offset)
        case "produce":
            with stream.producer(max_buffered=64 << 10, compression=compression) as producer:
                until_stopped = itertools.takewhile(lambda _: not os.path.exists(value), itertools.count())
                for i in range(number) if number else until_stopped:
                    producer.send(f"{i:<500}", key=f"ключ-{i % 17}")
                    time.sleep(0 if number else 0.002)
            say(i + 1)
        case "read":
            reader = stream.read(cursor=cursor, follow=follow)
            for r in itertools.islice(reader, number or None):
                say(r.shard, r.offset, (r.key or b"-").decode(), r.text.strip())
            say(reader.cursor)
        case "consume":
            with client.group(name, key, session_timeout=number) as group:
                signal.signal(signal.SIGTERM, lambda *_: group.stop())
                for r in group:
                    say(r.text.strip())
        case "work":
            queue.work(work, concurrency=4)
        case "configure":
            queue.configure(**more.get("settings", {}))
        case "enqueue":
            say(json.dumps(dataclasses.asdict(stream.append(value, key=key, delay=number or None))))
        case "status":
            job = queue.status(json.loads(cursor))
            say(job.state, job.failures)
        case "cancel":
            say(json.dumps(queue.cancel(json.loads(cursor))))
        case "info":
            i = queue.info()
            counts = {"ready": i.ready, "running": i.running, "delayed": i.delayed, "retrying": i.retrying}
            counts["dead"] = i.dead_letters
            for figure, count in dict(counts, aged=i.oldest_ready_age is not None, probing=i.probing).items():
                if count:
                    say(figure, int(count))
        case "dead":
            say(*(f"{letter.text}:{letter.reason}" for letter in queue.dead_letters()))
        case "table":
            table.create(shards=number)
        case "add":
            say(table.add(key, int(value)))
        case "put":
            say(table.put(key, value, if_absent=not cursor, if_version=cursor))
        case "get":
            say(entry.text if (entry := table.get(key)) else "absent")
        case "watch":
            for change in itertools.islice(table.watch(), number):
                say(f"{change.key.decode()}={change.text}")


token = Path(os.environ["VARVE_TOKEN_FILE"]).read_text
with varve.connect(os.environ["VARVE_SERVER"], token=token, ca=os.environ["VARVE_CA"] or None) as connected:
    for line in sys.stdin:
        step = json.loads(line)
        try:
            run(connected.with_timeout(step.get("timeout", 120)), **step)
            say("= ok")
        except varve.Error as error:
            print(repr(error), file=sys.stderr)
            say("=", re.sub("(?<=.)([A-Z])", r"_\1", type(error).__name__).lower(), *["maybe"] * error.may_have_applied)
