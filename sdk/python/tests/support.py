import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterable
from typing import Any

import varve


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
