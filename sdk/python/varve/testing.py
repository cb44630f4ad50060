"""A real server for the tests of an application."""

import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

_START_TIME = 60


class Server:
    """Runs a server on a free loopback port during a `with` block, and then deletes its data.

    The first append creates a stream, and queues may push to loopback.
    The program is `binary`, or else $VARVE_BINARY, or else "varve" on the PATH.
    `flags` are further flags of "varve server".
    """

    def __init__(self, *flags: str, binary: str | os.PathLike[str] | None = None) -> None:
        name = os.fspath(binary or os.environ.get("VARVE_BINARY") or "varve")
        if not (program := shutil.which(name)):
            raise FileNotFoundError(f"the program {name} was not found: set VARVE_BINARY to the path of the varve binary")
        self._program, self._flags = os.path.abspath(program), flags
        self._process: subprocess.Popen[bytes] | None = None
        self.address = "127.0.0.1:0"

    def start(self) -> None:
        """Starts the server again after `stop`, with the same address and data."""
        self.stop()
        command = [self._program, "server", "--auto-create", "--wal-budget=64MiB", f"--listen={self.address}"]
        command += [f"--data={self._folder}/data", f"--objects=dir://{self._folder}/bucket", *self._flags]
        # The server would take these variables as flags, and they may describe a real cluster.
        env = {name: value for name, value in os.environ.items() if not name.startswith("VARVE_")}
        env["VARVE_PUSH_ALLOW"] = "localhost,127.0.0.0/8,::1"  # A flag of the caller replaces it.
        log, deadline = self._folder / "log", time.monotonic() + _START_TIME
        with log.open("wb") as output:
            self._process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        while not (serving := re.search(rb"msg=serving address=(\S+) ", log.read_bytes())):
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the server did not start:\n{log.read_text(errors='replace')}")
            time.sleep(0.02)
        self.address = serving[1].decode()

    def stop(self) -> None:
        """Kills the server, which simulates an outage."""
        if self._process:
            self._process.kill()
            self._process.wait()

    def __enter__(self) -> "Server":
        self._folder = Path(tempfile.mkdtemp(prefix="varve-test-"))
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        shutil.rmtree(self._folder)
