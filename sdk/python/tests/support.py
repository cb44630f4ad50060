import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import varve

Faults = dict[str, Callable[[bytes], bytes | None]]


def values(records: Iterable[varve.Record]) -> list[Any]:
    return [record.json() for record in records]


def until(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)


def run(program: str, address: str, name: str, first: str = "", status: int = 0) -> str:
    """Runs a program that must exit with a status, and returns its standard error. `first` precedes the import of varve."""
    head = f"import asyncio, atexit, os, sys, threading\n{first}\nimport varve\naddress, name = sys.argv[1:]\n"
    command = [sys.executable, "-Wignore::DeprecationWarning", "-c", head + textwrap.dedent(program), address, name]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert result.returncode == status, result.stderr
    return result.stderr


@contextmanager
def working(queue: varve.Queue, handler: Callable[[varve.Job], object], concurrency: int = 1) -> Iterator[None]:
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        worker = pool.submit(queue.work, handler, concurrency=concurrency, stop=stop)
        try:
            yield
        finally:
            stop.set()
        worker.result()
