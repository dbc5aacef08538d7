# SPDX-License-Identifier: Apache-2.0
"""Turns calls into requests, and decides on retries. It performs no I/O."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Generic, TypeVar
from urllib.parse import quote

from ._config import Config, check_token, named_gateways
from ._errors import MargayError, from_network, from_response
from ._http import Address, NetworkError, Request, Response

T = TypeVar("T")

Query = Sequence[tuple[str, str | bytes | int | None]]

FAILURES = (MargayError, NetworkError)
"""What an attempt may raise."""

_MAX_TARGET = 96 << 10  # bytes; the largest valid key, shard key and headers take 72 KiB


def check(response: Response) -> Response:
    if not response.is_success:
        raise from_response(response)
    return response


@dataclass
class Write:
    """What makes a call safe to repeat."""

    log: str  # its path
    key: str | None  # the user's idempotency key
    line: bytes = b""  # the record as NDJSON, if it may share a request
    refused: bool = False  # the key repeats a write that has only been refused so far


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
    token: str | None = None  # instead of the client's
    # The gateway that issued the receipts or the holder in the call. It is used while it is up.
    address: Address | None = None
    write: Write | None = None
    # Returns each attempt's query instead, given whether an earlier one may have been applied.
    query_of: Callable[[bool], Query] | None = None
    then: Call[T] | None = None  # is sent next, and gives the result instead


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

    def add_spare(self) -> None:
        """Adds the loopback address of a joined node whose release has a gateway only there."""
        if not self._directed:
            self.addresses = self.config.addresses + self.config.spare

    def direct(self, gateways: list[Address]) -> None:
        """Replaces the control plane's addresses with the gateways that it names, once."""
        if gateways and not self._directed:
            self.addresses = gateways
            self.address = gateways[0]
            self.reached = False
            self._directed = True


class Attempts:
    """The attempts of one call, or of one connection of a feed."""

    def __init__(
        self,
        session: Session,
        now: float,
        retry_for: float | None = None,
        connected_to: Address | None = None,
    ) -> None:
        self._session = session
        self._end = now + (session.config.retry_for if retry_for is None else retry_for)
        self._failures = 0
        self._in_doubt = False
        self._renewed = False
        self._address = connected_to or session.address
        self._failed: set[Address] = set()
        self._misfits: set[Address] = set()
        self._lasting = ""  # the latest failure that no retry cures, such as a refused certificate
        self._pin: Address | None = None  # the call's own address, until that is found down
        self._key: str | None = None
        self._writes = False
        self._repeatable = True

    def request(self, call: Call[T]) -> Request:
        """Begins an attempt."""
        if not self._failures:
            self._pin = call.address
        self._address = self._pin or self._session.address
        self._key = call.headers.get("Idempotency-Key")
        self._writes = call.method != "GET"
        self._repeatable = call.repeatable
        given = call.query_of(self._in_doubt) if call.query_of else call.query
        query = "&".join([f"{n}={_escape(value)}" for n, value in given if value is not None])
        if len(query) > _MAX_TARGET:  # a server would close the connection without a reason
            raise MargayError("too_large", "the key or the headers exceed a record's limits")
        headers = {"Authorization": f"Bearer {call.token or self._session.token()}", **call.headers}
        target = call.path + (query and "?" + query)
        return Request(self._address, call.method, target, headers, call.body or b"")

    def read(self, call: Call[T], response: Response) -> T:
        self._session.reached = True
        try:
            return call.read(response)
        except (KeyError, ValueError) as e:  # a missing header, or a body that is not JSON
            message = f"{response.address.url} did not respond as a gateway"
            raise MargayError("protocol", message, may_have_happened=True) from e

    def pause(self, failure: MargayError | NetworkError, now: float) -> float:
        """Returns the time to wait before the next attempt, or raises the call's error."""
        self._failures += 1
        if isinstance(failure, MargayError):
            error = failure
        else:
            # A dead address must not hide that the live ones have another CA.
            error = from_network(failure, self._address.url, self._lasting)
            if failure.lasting:
                self._lasting = error.message
        # A later refusal does not undo an earlier attempt.
        refused = not error.may_have_happened
        self._in_doubt = self._writes and (self._in_doubt or not refused)
        error.may_have_happened = self._in_doubt
        error.idempotency_key = self._key
        untried = self._move_on(error, isinstance(failure, NetworkError) and refused)
        if self._in_doubt and not self._repeatable:
            raise error
        if untried and refused and error.retryable:
            return 0  # however short the call's time is, one dead address must not fail it
        pause = max(0 if untried else error.retry_after, backoff(self._failures))
        if not self._may_retry(error) or now + pause > self._end:
            raise error
        return pause

    def _move_on(self, error: MargayError, unreachable: bool) -> bool:
        """Leaves a gateway that may be at fault. Reports whether the next is new to this call."""
        if not error._local and not error._misfit:
            return False
        session = self._session
        self._failed.add(self._address)
        if error._misfit:
            self._misfits.add(self._address)
            if not unreachable:  # a member has responded, and has no gateway at this port
                session.add_spare()
            if self._address.tls:  # only a verified server may decide where the key goes
                session.direct(named_gateways(error._gateways))
            error.retryable = not self._misfits.issuperset(session.addresses)
        if unreachable or error.code == "shutting_down":
            self._pin = None
        session.leave(self._address)
        return (self._pin or session.address) not in self._failed

    def _may_retry(self, error: MargayError) -> bool:
        session = self._session
        if error.code == "unauthenticated" and callable(session.config.token) and not self._renewed:
            self._renewed = True  # the token may have expired in flight
            return True
        if error.code == "unavailable" and not session.reached:
            # A wrong address must not take a minute to show.
            return not self._failed.issuperset(session.addresses)
        return error.retryable


def _escape(value: str | bytes | int) -> str:
    return quote(value if isinstance(value, bytes) else str(value), safe="")


def backoff(failures: int) -> float:
    return min(0.05 * 2.0 ** min(failures, 6), 2) * random.uniform(0.5, 1)
