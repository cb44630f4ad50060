"""Finds out whether a broker answers at the address that it advertises."""

import asyncio
import re
import time
from collections.abc import Callable, Sequence

import aiohttp

from varve import errors

_PROBE_WAIT = 0.5  # How long a read waits for a probe.
_PROBE_TIME = 2.0
_LOOPBACK = re.compile(r"http://(localhost|127(\.\d+){3}|\[::1\])([:/]|$)", re.IGNORECASE)
_SUCCESS_VALID, _FAILURE_VALID = 1.0, 30.0


def broker_url(address: str, servers: Sequence[str]) -> str | None:
    """Returns the URL of an advertised address. A client that has a server with TLS uses TLS for every broker."""
    match = re.fullmatch(r"(?:https?://)?([\w.:\[\]-]+)/?", address)
    secure = any(url.lower().startswith("https:") for url in [address, *servers])
    if not match:
        return None
    url = ("https://" if secure else "http://") + match[1]
    # A server on loopback may be a tunnel, which the token must not leave as plain text.
    return url if secure or _LOOPBACK.match(url) or not all(map(_LOOPBACK.match, servers)) else None


class Leader:
    """A broker that another one has relayed a read to."""

    def __init__(self, session: Callable[[], aiohttp.ClientSession], url: str, cluster: str, broker: str) -> None:
        self._session, self.url, self.cluster, self._broker = session, url, cluster, broker
        self._answers, self._valid_until = True, 0.0
        self.probe: asyncio.Task[None] | None = None

    async def reachable(self) -> bool:
        """Reports whether the broker has just answered at its URL. After a failure, it does not wait for probes."""
        if not self.probe and time.monotonic() >= self._valid_until:
            self.probe = asyncio.create_task(self._identify())
        if self.probe and self._answers:
            await asyncio.wait([self.probe], timeout=_PROBE_WAIT)
        self._answers = self._answers and not self.probe
        return self._answers

    def note(self, answers: bool) -> None:
        self._answers, self._valid_until = answers, time.monotonic() + (_SUCCESS_VALID if answers else _FAILURE_VALID)

    async def _identify(self) -> None:
        """Sends no token, because another program may have the address."""
        answer, timeout = None, aiohttp.ClientTimeout(total=_PROBE_TIME)
        try:
            async with self._session().get(f"{self.url}/brokers", allow_redirects=False, timeout=timeout) as r:
                answer = r.status, r.headers.get("Varve-Cluster"), r.headers.get("Varve-Broker")
        except (aiohttp.ClientError, OSError, ValueError, asyncio.TimeoutError, errors.Error):
            pass
        finally:
            self.note(answer == (204, self.cluster, self._broker))
            self.probe = None
