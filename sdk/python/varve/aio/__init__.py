"""The client for asyncio. Cancelling a task cancels its call, which may then have been applied or not."""

from varve.aio.client import Client, connect
from varve.aio.group import Group
from varve.aio.producer import Producer
from varve.aio.queue import Queue
from varve.aio.reader import Reader
from varve.aio.stream import Stream
from varve.aio.table import Table

__all__ = ["Client", "Group", "Producer", "Queue", "Reader", "Stream", "Table", "connect"]
