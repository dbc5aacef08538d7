# SPDX-License-Identifier: Apache-2.0
"""Turns calls into requests, and decides on retries. It performs no I/O."""

from __future__ import annotations

import random
import re
import secrets
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Generic, TypeVar
from urllib.parse import quote, urlencode

import httpx

from ._config import Config, check_token
from ._errors import MargayError, from_httpx, from_response

T = TypeVar("T")

Query = Sequence[tuple[str, str | bytes | int | None]]

FAILURES = (MargayError, httpx.RequestError)
"""What an attempt may raise."""


def check(response: httpx.Response) -> httpx.Response:
    if not response.is_success:
        raise from_response(response)
    return response


@dataclass
class Call(Generic[T]):
    """A request, and the function that reads its response or raises MargayError."""

    method: str
    path: str
    read: Callable[[httpx.Response], T]
    query: Query = ()  # parameters that are None are left out
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    repeatable: bool = True  # even after an unknown outcome
    retry_for: float | None = None  # instead of the client's
    token: str | None = None  # instead of the client's


def segment(name: str) -> str:
    """Returns a name as one segment of a path."""
    if name in ("", ".", ".."):  # httpx would resolve these to another route
        raise ValueError(f"{name!r} is not a name")
    return quote(name, safe="")


class Session:
    """What a client's requests share. Threads may race on it harmlessly."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.url = config.urls[0]
        self.reached = False  # a gateway has responded

    def token(self) -> str:
        token = self.config.token
        return token if isinstance(token, str) else check_token(token())

    def idempotency(self, key: str | None) -> dict[str, str]:
        """Returns the headers that make a write safe to repeat, if it is to be."""
        if key is None:
            return {"Idempotency-Key": secrets.token_urlsafe()} if self.config.deduplicate else {}
        if not re.fullmatch(r"[!-~]([ -~]{0,253}[!-~])?", key):
            raise ValueError(f"idempotency key {key!r}: want 1 to 255 printable ASCII characters")
        return {"Idempotency-Key": key}

    def leave(self, url: str) -> None:
        """Moves on from a gateway that failed. Receipts are local, so all requests use one."""
        if url == self.url:
            urls = self.config.urls
            self.url = urls[(urls.index(url) + 1) % len(urls)]


class Attempts:
    """The attempts of one call, or of one connection of a feed."""

    def __init__(self, session: Session, now: float, retry_for: float | None = None) -> None:
        self._session = session
        self._end = now + (session.config.retry_for if retry_for is None else retry_for)
        self._failures = 0
        self._in_doubt = False
        self._renewed = False
        self._url = session.url
        self._key: str | None = None
        self._writes = False
        self._repeatable = True

    def request(self, call: Call[T]) -> httpx.Request:
        """Begins an attempt."""
        self._url = self._session.url
        self._key = call.headers.get("Idempotency-Key")
        self._writes = call.method != "GET"
        self._repeatable = call.repeatable
        query = urlencode([p for p in call.query if p[1] is not None], quote_via=quote)
        timeout = self._session.config.timeout
        return httpx.Request(
            call.method,
            self._url + call.path + (query and "?" + query),
            content=call.body,
            headers={"Authorization": f"Bearer {call.token or self._session.token()}"}
            | call.headers,
            extensions={"timeout": httpx.Timeout(timeout, connect=min(timeout, 5)).as_dict()},
        )

    def read(self, call: Call[T], response: httpx.Response) -> T:
        self._session.reached = True
        return call.read(response)

    def pause(self, failure: MargayError | httpx.RequestError, now: float) -> float:
        """Returns the time to wait before the next attempt, or raises the call's error."""
        self._failures += 1
        if isinstance(failure, MargayError):
            error = failure
        else:
            error = from_httpx(failure, self._url)
            self._session.leave(self._url)
        # A later refusal does not undo an earlier attempt.
        self._in_doubt = self._writes and (self._in_doubt or error.may_have_happened)
        error.may_have_happened = self._in_doubt
        error.idempotency_key = self._key
        pause = max(error.retry_after, backoff(self._failures))
        if not self._may_retry(error) or now + pause > self._end:
            raise error
        return pause

    def _may_retry(self, error: MargayError) -> bool:
        config = self._session.config
        if self._in_doubt and not self._repeatable:
            return False
        if error.code == "unauthenticated" and callable(config.token) and not self._renewed:
            self._renewed = True  # the token may have expired in flight
            return True
        if error.code == "unavailable" and not self._session.reached:
            # A wrong address must not take a minute to show.
            return error.retryable and self._failures < len(config.urls)
        return error.retryable


def backoff(failures: int) -> float:
    return min(0.05 * 2.0 ** min(failures, 6), 2) * random.uniform(0.5, 1)
