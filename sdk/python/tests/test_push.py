import queue
import threading
from collections.abc import Iterator
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
from standardwebhooks import Webhook, WebhookVerificationError
from support import until

import varve
from varve._transport import Connection


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        status = self.server.statuses.pop() if self.server.statuses else 204
        self.server.calls.put((self.rfile.read(int(self.headers["Content-Length"])), dict(self.headers)))
        self.send_response(status)
        self.end_headers()


class Receiver(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.calls, self.statuses = f"http://127.0.0.1:{self.server_port}/", queue.Queue(), []

    def next(self) -> tuple[bytes, dict[str, str]]:
        return self.calls.get(timeout=60)


@pytest.fixture
def receiver() -> Iterator[Receiver]:
    with Receiver() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture
def source(client: varve.Client, name: str) -> varve.Stream:
    return client.stream(f"{name}/source")


@pytest.fixture
def jobs(client: varve.Client, name: str, receiver: Receiver) -> Iterator[varve.Queue]:
    """A queue on a feed of `source`. It is deleted before the receiver ends."""
    client.stream(name).create_feed(name.removeprefix("default/") + "/*")
    yield client.queue(name, "function")
    client.stream(name).delete()


def test_a_retry_has_the_same_id(source: varve.Stream, jobs: varve.Queue, receiver: Receiver, name: str) -> None:
    receiver.statuses.append(500)
    webhook, key = Webhook(jobs.configure_push(receiver.url, ordered=True)), b"\xff a+b&c=%"
    p, _ = source.append_many([varve.NewRecord({"text": "é"}, key), varve.NewRecord([2])])
    calls = [receiver.next() for _ in range(3)]
    assert [webhook.verify(*call) for call in calls] == [{"text": "é"}, {"text": "é"}, [2]]
    first, retry, other = (headers for _, headers in calls)
    assert first["Webhook-Id"] == retry["Webhook-Id"] != other["Webhook-Id"]
    assert varve.source_of(retry) == varve.Source(f"{name}/source", 0, 0, p.incarnation, p.lineage, key, None)
    until(lambda: jobs.push_info().last_success_time)
    assert "500" in jobs.push_info().last_error


def test_rotation_with_lost_responses(
    source: varve.Stream, jobs: varve.Queue, receiver: Receiver, monkeypatch: pytest.MonkeyPatch
) -> None:
    post, to_lose = Connection.post, {"PushService/ConfigurePush", "PushService/RotatePushSecret"}

    async def lossy(self: Connection, method: str, *args: Any) -> bytes:
        response = await post(self, method, *args)
        if method in to_lose:
            to_lose.remove(method)
            raise varve.Unavailable("the response was lost", may_have_applied=True)
        return response

    monkeypatch.setattr(Connection, "post", lossy)
    old, new = jobs.configure_push(receiver.url), jobs.rotate_push_secret()
    assert old != new and not to_lose and jobs.push_info().overlap_end_time
    source.append([1])
    call = receiver.next()
    assert Webhook(old).verify(*call) == Webhook(new).verify(*call) == [1]

    newest = jobs.rotate_push_secret(overlap=0)
    source.append([2])
    call = receiver.next()
    assert Webhook(newest).verify(*call) == [2]
    for secret in old, new:
        with pytest.raises(WebhookVerificationError):
            Webhook(secret).verify(*call)


def test_bodies_that_are_not_json(source: varve.Stream, jobs: varve.Queue, receiver: Receiver) -> None:
    webhook = Webhook(jobs.configure_push(receiver.url))
    for value in b"text", b"\xff\x00\x80", None:
        source.append(value)
        body, headers = receiver.next()
        assert body == (value or b"")
        webhook.verify(body, headers, json_parse=False)
        with pytest.raises(ValueError):
            webhook.verify(body, headers)


def test_settings_and_removal(jobs: varve.Queue, receiver: Receiver) -> None:
    own, other = "whsec_" + "A" * 32, "whsec_" + "B" * 32
    assert jobs.configure_push(receiver.url, call_timeout=5, secret=own) == own
    assert jobs.configure_push(concurrency=3) is None
    assert jobs.push_info() == varve.PushInfo(receiver.url, 3, timedelta(seconds=5), False, None, "", None, None)
    with pytest.raises(varve.AlreadyExists, match="rotate_push_secret"):
        jobs.configure_push(secret=other)
    assert jobs.rotate_push_secret(secret=other) == jobs.configure_push(secret=other) == other
    with pytest.raises(ValueError, match="empty"):
        jobs.rotate_push_secret(secret="")
    jobs.remove_push()
    with pytest.raises(varve.NotFound):
        jobs.push_info()


def test_filter_headers_and_content_type(source: varve.Stream, jobs: varve.Queue, receiver: Receiver) -> None:
    jobs.configure_push(receiver.url, filter="role=user", headers={"Authorization": "Bearer hidden"}, content_type="text/csv")
    jobs.configure_push(concurrency=1)
    info = jobs.push_info()
    assert (info.header_names, info.content_type, info.warnings) == (("Authorization",), "text/csv", ())
    assert "hidden" not in repr(info)
    for role in "bot", "user":
        source.append(role, headers={"role": role})
    body, headers = receiver.next()
    assert (body, headers["Authorization"], headers["Content-Type"]) == (b"user", "Bearer hidden", "text/csv")

    jobs.configure_push(headers={"X-Key": "other"})
    assert jobs.push_info().header_names == ("X-Key",)
    jobs.configure_push(filter="", headers={}, content_type="")
    assert (jobs.push_info().header_names, jobs.push_info().content_type, jobs.info().filter) == ((), "", "")


def test_no_error_shows_a_header_value(jobs: varve.Queue, receiver: Receiver, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG")
    bad_values = [{"X-Key": value} for value in ("hidden\n.", "hidden\ud800", b"hidden\xff", ["hidden"], None)]
    for headers in *bad_values, {"Host": "hidden"}, {"X-Key: hidden": "1"}, "X-Key: hidden":
        with pytest.raises((TypeError, ValueError, varve.InvalidArgument), match="header") as failure:
            jobs.configure_push(receiver.url, headers=headers)
        assert "hidden" not in repr(failure.value) + repr(failure.value.__context__) + caplog.text


def test_warnings_are_logged(client: varve.Client, name: str, receiver: Receiver, caplog: pytest.LogCaptureFixture) -> None:
    client.stream(name).create(ttl=3600)
    client.queue(name, "function").configure(expire_jobs=True)
    client.queue(name, "function").configure_push(receiver.url)
    (warning,) = client.queue(name, "function").push_info().warnings
    assert "expires" in warning
    assert [(r.name, r.levelname) for r in caplog.records if warning in r.message] == [("varve", "WARNING")]
