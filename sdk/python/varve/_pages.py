"""Listings that arrive in pages."""

import functools
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, Concatenate, ParamSpec, TypeVar

A = TypeVar("A")
R = TypeVar("R")
P = ParamSpec("P")


def paged(pages: Callable[Concatenate[A, P], AsyncIterator[Iterable[R]]]) -> Callable[Concatenate[A, P], AsyncIterator[R]]:
    """Turns a method that yields pages into one that yields their items."""

    @functools.wraps(pages)
    async def items(self: A, /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[R]:
        async for page in pages(self, *args, **kwargs):
            for item in page:
                yield item

    return items


def pages_of(method: Callable[P, AsyncIterator[R]]) -> Callable[P, AsyncIterator[Iterable[R]]]:
    """Returns the method that `paged` was given."""
    decorated: Any = method
    pages: Callable[P, AsyncIterator[Iterable[R]]] = decorated.__wrapped__
    return pages
