# SPDX-License-Identifier: Apache-2.0
"""Calls, and what a client's calls share. It performs no I/O."""

from __future__ import annotations

import secrets
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Generic, TypeVar
from urllib.parse import quote

from ._config import Config, check_token
from ._errors import duration, from_response
from ._gateway import Gateway
from ._http import Address, Response
from ._types import Json, ack_of

T = TypeVar("T")

Query = Sequence[tuple[str, str | bytes | int | None]]


def check(response: Response) -> Response:
    if not response.is_success:
        raise from_response(response)
    return response


class Countdown:
    """A caller's deadline, of which each attempt sends what remains."""

    def __init__(self, total: float, delay: float) -> None:
        self._end = time.monotonic() + total
        # The gateway refuses a time within the delay. That is right only if the whole time is.
        self._least = min(total, delay + 1e-5)

    def remaining(self) -> str:
        return duration(max(self._end - time.monotonic(), self._least))


@dataclass
class Write:
    """What makes a call safe to repeat."""

    log: str  # its path
    key: str | None  # the user's idempotency key
    line: bytes = b""  # the record as NDJSON, if it may share a request
    route: str = ""  # the path of that request
    refused: bool = False  # the key repeats a write that has only been refused so far
    in_doubt: bool = True  # the write that the key repeats may have been applied
    read_line: Callable[[Json], Any] = ack_of  # converts the line's result to the call's


@dataclass
class Call(Generic[T]):
    """A request, and the function that reads its response or raises MargayError."""

    method: str
    path: str
    read: Callable[[Response], T]
    query: Query = ()  # parameters that are None are left out
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    repeatable: bool = True  # even after an unknown outcome
    retry_for: float | None = None  # instead of the client's
    timeout: float | None = None  # if it is shorter than the client's
    token: str | None = None  # instead of the client's
    # The gateway that issued the receipts or the holder in the call. It is used while it is up.
    address: Address | None = None
    write: Write | None = None
    lookup: tuple[str, bytes] | None = None  # a get's cache, by its path, and key
    reply_within: Countdown | None = None  # is added to the query, or to the write's line
    # Updates the call before each attempt, given whether an earlier one may have been applied.
    prepare: Callable[[bool], None] | None = None
    in_doubt: bool = False  # an earlier attempt may have been applied
    command: bool = False  # servers recognize its repeats by its key
    outages_only: bool = False  # other failures are not retried
    then: Call[T] | None = None  # is sent next, and gives the result instead


def command(call: Call[T]) -> Call[T]:
    """Gives a call an id, so that a repeat or a late copy only returns the first result."""
    headers = {**call.headers, "Idempotency-Key": secrets.token_hex(16)}
    return replace(call, headers=headers, command=True)


def segment(name: str) -> str:
    """Returns a name as one segment of a path."""
    if name in ("", ".", ".."):  # a server would resolve these to another route
        raise ValueError(f"{name!r} is not a name")
    return quote(name, safe="")


class Session:
    """What a client's requests share. Threads may race on it harmlessly."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.addresses = config.addresses
        self.address = config.addresses[0]  # the one in use
        self.gateways: defaultdict[str, Gateway] = defaultdict(Gateway)  # by URL
        self.reached = False  # a gateway has responded
        self._directed = False  # a control plane has replaced the addresses

    def token(self) -> str:
        token = self.config.token
        return token if isinstance(token, str) else check_token(token())

    def leave(self, address: Address) -> None:
        """Moves on from a gateway that failed, unless another request has done so."""
        if address is self.address:
            addresses = self.addresses  # another thread may have replaced them
            index = addresses.index(address) if address in addresses else -1
            self.address = addresses[(index + 1) % len(addresses)]

    def direct(self, gateways: list[Address]) -> None:
        """Replaces the control plane's addresses with the gateways that it names, once."""
        if gateways and not self._directed:
            self.addresses = gateways
            self.address = gateways[0]
            self.reached = False
            self._directed = True
