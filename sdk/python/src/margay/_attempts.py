# SPDX-License-Identifier: Apache-2.0
"""Turns a call into requests, and decides on retries. It performs no I/O."""

from __future__ import annotations

import random
from typing import Generic
from urllib.parse import quote

from ._config import named_gateways
from ._errors import MargayError, blame_route, from_network, from_response, is_outage
from ._gateway import is_gateway
from ._http import Address, NetworkError, Request, Response
from ._session import Call, Session, T, check

FAILURES = (MargayError, NetworkError)
"""What an attempt may raise."""

_MAX_TARGET = 96 << 10  # bytes; the largest valid key, shard key and headers take 72 KiB
COMMAND_MEMORY = 60.0  # seconds for which even a busy server recognizes a command's repeat


class Asked(MargayError):
    """Ends an attempt before a question about whether the server has the route."""


class Attempts(Generic[T]):
    """The attempts of one call, or of one connection of a feed.

    An attempt whose outcome is unknown puts the call in doubt. It may still arrive, so a later
    refusal ends the doubt only in the cases that `_resolves_doubt` lists.
    """

    def __init__(
        self, session: Session, call: Call[T], now: float, connected_to: Address | None = None
    ) -> None:
        self._session = session
        self._call = call
        self.end = now + (session.config.retry_for if call.retry_for is None else call.retry_for)
        self._began = now  # the current attempt did not begin earlier
        self._failures = 0
        self._in_doubt = call.in_doubt
        self._renewed = self._redated = False
        # A "not_found" that may concern the route. The next attempt only asks whether that exists.
        self._unexplained: MargayError | None = None
        self._address = connected_to or session.address
        self._failed: set[Address] = set()
        self._misfits: set[Address] = set()
        self._lasting = ""  # the latest failure that no retry cures, such as a refused certificate
        self._pin = call.address  # until that is found down

    @property
    def next_address(self) -> Address:
        return self._address if self._unexplained else self._pin or self._session.address

    def request(self) -> Request:
        """Begins an attempt."""
        call, address = self._call, self.next_address
        self._address = address
        if self._unexplained:
            return Request(address, "OPTIONS", call.path, {}, b"")
        gateway = self._session.gateways[address.url]
        headers = {"Authorization": f"Bearer {call.token or self._session.token()}"}
        if call.prepare:
            call.prepare(self._in_doubt)
        given = call.query
        if call.reply_within:
            given = [*given, ("reply_within", call.reply_within.remaining())]
        query = "&".join([f"{n}={_escape(value)}" for n, value in given if value is not None])
        if len(query) > _MAX_TARGET:  # a server would close the connection without a reason
            raise MargayError("too_large", "the key or the headers exceed a record's limits")
        target = call.path + (query and "?" + query)
        request = Request(address, call.method, target, headers | call.headers, call.body or b"")
        request.timeout = call.timeout
        if call.method != "GET":
            request.clock = gateway.now_ms
        return request

    def read(self, response: Response) -> T:
        self._session.reached = True
        if self._unexplained:
            # A server refuses OPTIONS with 404 only if it does not serve the path at all.
            if response.status_code == 404 and _is_problem(response):
                blame_route(self._unexplained)
            raise self._unexplained
        self._session.gateways[response.address.url].learn(response)
        if self._in_doubt and not response.is_success:
            self._in_doubt = not self._resolves_doubt(response)
        if self._in_doubt and self._call.write and response.status_code == 412:
            check(response)  # "not set" would be wrong if an earlier attempt still arrives
        try:
            return self._call.read(response)
        except MargayError as error:
            if not _may_lack_route(response):
                raise
            if error._gateways:  # only a control plane names them
                blame_route(error)
                raise
            self._unexplained = error
            raise Asked("", "") from None
        except (KeyError, ValueError) as e:  # a missing header, or a body that is not JSON
            message = f"{response.address.url} did not respond as a gateway"
            raise MargayError("protocol", message, may_have_happened=True) from e

    def _resolves_doubt(self, refusal: Response) -> bool:
        error = from_response(refusal)
        if error._fenced:
            return True
        # This is the result of the command's first attempt. Another server may lack the route.
        remembered = error.code in ("not_found", "conflict") and is_gateway(refusal)
        return self._call.command and remembered

    def pause(self, failure: MargayError | NetworkError, now: float) -> float:
        """Returns the time to wait before the next attempt, or raises the call's error."""
        if isinstance(failure, Asked):
            return 0
        # If the question about the route has failed, the call's own error stands.
        failure, self._unexplained = self._unexplained or failure, None
        self._failures += 1
        error = self._error_of(failure)
        refused = not error.may_have_happened
        self._record_doubt(error)
        self._began = now
        untried = self._move_on(error, isinstance(failure, NetworkError) and refused)
        if self._in_doubt and not self._call.repeatable:
            raise error
        # However short the call's time is, neither a dead address nor a wrong clock may fail it.
        forgotten = self._call.command and self._in_doubt and now > self.end
        if untried and refused and error.retryable and not forgotten:
            return 0
        if error._expired and not self._redated and not forgotten:
            self._redated = True
            return 0
        pause = max(0 if untried else error.retry_after, backoff(self._failures))
        if not self._may_retry(error) or now + pause > self.end:
            raise error
        return pause

    def _error_of(self, failure: MargayError | NetworkError) -> MargayError:
        if isinstance(failure, MargayError):
            return failure
        # A dead address must not hide that the live ones have another CA.
        error = from_network(failure, self._address.url, self._lasting)
        if failure.lasting:
            self._lasting = error.message
        return error

    def _record_doubt(self, error: MargayError) -> None:
        """Notes an attempt's outcome, and makes its error describe the whole call."""
        call = self._call
        if error.may_have_happened and call.method != "GET":
            self._in_doubt = True
            if call.command:
                self.end = min(self.end, self._began + COMMAND_MEMORY)
        error.may_have_happened = self._in_doubt
        if not call.command:
            error.idempotency_key = call.headers.get("Idempotency-Key")

    def _move_on(self, error: MargayError, unreachable: bool) -> bool:
        """Leaves a gateway that may be at fault. Reports whether the next is new to this call."""
        if not error._local and not error._misfit:
            return False
        session = self._session
        self._failed.add(self._address)
        if error._misfit:
            self._misfits.add(self._address)
            if self._address.tls:  # only a verified server may decide where the key goes
                session.direct(named_gateways(error._gateways))
            error.retryable = not self._misfits.issuperset(session.addresses)
        if unreachable or error.code == "shutting_down":
            self._pin = None
        session.leave(self._address)
        return self.next_address not in self._failed

    def _may_retry(self, error: MargayError) -> bool:
        session = self._session
        if self._call.outages_only and not is_outage(error):
            return False
        if error.code == "unauthenticated" and callable(session.config.token) and not self._renewed:
            self._renewed = True  # the token may have expired in flight
            return True
        if error.code == "unavailable" and not session.reached:
            # A wrong address must not take a minute to show.
            return not self._failed.issuperset(session.addresses)
        return error.retryable


def _is_problem(response: Response) -> bool:
    """Reports whether an error is from Margay, and not from a proxy."""
    return response.headers.get("Content-Type", "").startswith("application/problem+json")


def _may_lack_route(response: Response) -> bool:
    """Reports whether a 404 is from a control plane, which lacks a gateway's routes."""
    if is_gateway(response) or "Margay-Version" in response.headers:  # the latter: a missing key
        return False
    return response.status_code == 404 and _is_problem(response)


def _escape(value: str | bytes | int) -> str:
    return quote(value if isinstance(value, bytes) else str(value), safe="")


def backoff(failures: int) -> float:
    return min(0.05 * 2.0 ** min(failures, 6), 2) * random.uniform(0.5, 1)
