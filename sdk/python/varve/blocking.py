"""The blocking client. `varve.aio` documents its classes. All but readers and groups may be shared among threads."""

import asyncio
import inspect
import signal
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import datetime

from typing_extensions import Unpack

from varve import aio
from varve._loop import Loop, Wrapper, blocking, iterating, wrapping
from varve._threads import JobThreads
from varve._transport import Authorities, Token, cancel, ignore_result
from varve.aio.job import Job, check_handler, check_result
from varve.aio.producer import AppendOptions
from varve.records import Headers, Key, NewRecord, Position, Record, Seconds, Serializer


def _records(source: aio.Reader | aio.Group, loop: Loop) -> Iterator[Record]:
    aiter(source)
    while True:
        while record := source._take():
            yield record
        if not loop.run(source._fill()):
            return


class Reader(Wrapper[aio.Reader]):
    open = blocking(aio.Reader.open)

    @property
    def cursor(self) -> str | None:
        """The position after the last record that was returned. Store it to continue later."""
        return self._inner.cursor

    def __iter__(self) -> Iterator[Record]:
        return _records(self._inner, self._loop)

    def __next__(self) -> Record:
        return next(iter(self))


class Group(Wrapper[aio.Group]):
    commit = blocking(aio.Group.commit)
    close = blocking(aio.Group.close)

    def stop(self) -> None:
        """Ends the loop after its current record. Any thread or signal handler may call it."""
        self._inner._stopped = True
        if self._loop.loop:
            self._loop.loop.call_soon_threadsafe(self._inner.stop)

    def __iter__(self) -> Iterator[Record]:
        return _records(self._inner, self._loop)

    def __enter__(self) -> "Group":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Producer(Wrapper[aio.Producer]):
    flush = blocking(aio.Producer.flush)
    close = blocking(aio.Producer.close)

    @property
    def failed(self) -> list[NewRecord]:
        """After a failure, the accepted records that were not acknowledged, in order. The first of them may be stored."""
        return self._inner.failed

    def send(
        self, value: object, *, key: Key | None = None, headers: Headers | None = None, delay: Seconds | datetime | None = None
    ) -> None:
        """Queues a record, and then waits while the buffer is full."""
        if (needed := self._inner._add(value, key, headers, delay, self._loop.get())) > self._inner._stored:
            self._loop.run(self._inner._await_stored(needed))

    def __enter__(self) -> "Producer":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Stream(Wrapper[aio.Stream]):
    append = blocking(aio.Stream.append)
    producer = wrapping(aio.Stream.producer, Producer)
    read = wrapping(aio.Stream.read, Reader)
    read_backwards = blocking(aio.Stream.read_backwards)
    tail = blocking(aio.Stream.tail)
    fence = blocking(aio.Stream.fence)
    trim = blocking(aio.Stream.trim)
    create = blocking(aio.Stream.create)
    create_feed = blocking(aio.Stream.create_feed)
    set_feed_patterns = blocking(aio.Stream.set_feed_patterns)
    feed_info = blocking(aio.Stream.feed_info)
    info = blocking(aio.Stream.info)
    update = blocking(aio.Stream.update)
    grow = blocking(aio.Stream.grow)
    close_stream = blocking(aio.Stream.close_stream)
    delete = blocking(aio.Stream.delete)
    purge = blocking(aio.Stream.purge)

    def append_many(
        self, records: Iterable[NewRecord | Record], *, expected_offset: int | None = None, **options: Unpack[AppendOptions]
    ) -> list[Position]:
        """Stores up to 4 MiB of records. Those of one shard are stored together or not at all."""
        # The records may come from a reader, which would deadlock on the loop's thread.
        return self._loop.run(self._inner.append_many(list(records), expected_offset=expected_offset, **options))


class Table(Wrapper[aio.Table]):
    create = blocking(aio.Table.create)
    get = blocking(aio.Table.get)
    put = blocking(aio.Table.put)
    add = blocking(aio.Table.add)
    delete = blocking(aio.Table.delete)
    entries = iterating(aio.Table.entries)
    watch = iterating(aio.Table.watch)


@contextmanager
def _stop_signal(given: threading.Event | None) -> Iterator[threading.Event]:
    """Returns the given event, or one that the first SIGINT or SIGTERM sets."""
    stop = given or threading.Event()
    numbers = [] if given or threading.current_thread() is not threading.main_thread() else [signal.SIGINT, signal.SIGTERM]
    previous = {number: signal.getsignal(number) for number in numbers}

    def restore(*_: object) -> None:
        for number, handler in previous.items():
            signal.signal(number, handler)
            stop.set()

    for number in numbers:
        signal.signal(number, restore)
    try:
        yield stop
    finally:
        restore()


class Queue(Wrapper[aio.Queue]):
    configure = blocking(aio.Queue.configure)
    ensure = blocking(aio.Queue.ensure)
    info = blocking(aio.Queue.info)
    status = blocking(aio.Queue.status)
    cancel = blocking(aio.Queue.cancel)
    retry_now = blocking(aio.Queue.retry_now)
    jobs = iterating(aio.Queue.jobs)
    dead_letters = iterating(aio.Queue.dead_letters)
    redrive = blocking(aio.Queue.redrive)
    discard = blocking(aio.Queue.discard)
    configure_push = blocking(aio.Queue.configure_push)
    rotate_push_secret = blocking(aio.Queue.rotate_push_secret)
    push_info = blocking(aio.Queue.push_info)
    remove_push = blocking(aio.Queue.remove_push)

    def work(
        self, handler: Callable[[Job], object], *, concurrency: int = 1, stop: threading.Event | None = None, name: str = ""
    ) -> None:
        """Runs a handler on a thread for each job, and extends its lease meanwhile.

        A job is done when its handler returns, and is retried with a growing delay if it raises. After `stop` is set,
        the running jobs finish. Without `stop`, SIGINT and SIGTERM do the same to a worker on the main thread.
        """
        check_handler(handler)
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is asynchronous: use varve.aio")

        def run(job: Job) -> None:
            try:
                result = handler(job)
                if inspect.isawaitable(result):
                    raise TypeError("the handler is asynchronous: use varve.aio")
                check_result(result)
            except (SystemExit, KeyboardInterrupt, StopIteration) as error:  # The event loop cannot carry these.
                raise RuntimeError(f"the handler raised {error!r}") from error

        async def handle(job: Job) -> None:
            thread = asyncio.wrap_future(threads.submit(job))
            thread.add_done_callback(ignore_result)
            try:
                await asyncio.shield(thread)
            finally:  # A thread cannot be cancelled, so this task lasts as long as the handler.
                await asyncio.wait([thread])

        async def work() -> None:
            stopping = asyncio.Event()
            task = asyncio.create_task(self._inner.work(handle, concurrency=concurrency, stop=stopping, name=name))
            try:
                while not task.done() and not stopped.is_set():
                    await asyncio.wait([task], timeout=0.1)
                stopping.set()
                await task
            finally:
                await cancel(task)

        with closing(JobThreads(run)) as threads, _stop_signal(stop) as stopped:
            self._loop.run(work())


class Client(Wrapper[aio.Client]):
    stream = wrapping(aio.Client.stream, Stream)
    table = wrapping(aio.Client.table, Table)
    queue = wrapping(aio.Client.queue, Queue)
    group = wrapping(aio.Client.group, Group)
    streams = iterating(aio.Client.streams)
    list_folder = iterating(aio.Client.list_folder)
    delete_streams = blocking(aio.Client.delete_streams)
    create_namespace = blocking(aio.Client.create_namespace)
    issue_jwt = blocking(aio.Client.issue_jwt)

    def with_timeout(self, timeout: float) -> "Client":
        """Returns a view of this client with another time limit."""
        return Client(self._inner.with_timeout(timeout), self._loop)

    def close(self) -> None:
        """Cancels the calls of all threads, flushes the producers, and closes the connections. Close groups first."""
        self._loop.close(self._inner.close)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def connect(
    servers: str | Sequence[str],
    *,
    token: Token = None,
    ca: Authorities = None,
    timeout: float = 30,
    serializer: Serializer | None = None,
) -> Client:
    """Returns a client, which connects at its first call. `varve.aio.connect` describes the arguments."""
    return Client(aio.connect(servers, token=token, ca=ca, timeout=timeout, serializer=serializer), Loop())
