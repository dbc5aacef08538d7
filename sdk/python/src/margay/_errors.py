# SPDX-License-Identifier: Apache-2.0
"""The exceptions, and their translation from problem documents and httpx."""

from __future__ import annotations

import json
import ssl
from datetime import timedelta
from typing import Any

import httpx

Seconds = float | timedelta

_MAX_SECONDS = 9e9  # the gateway's limit, about 285 years


class MargayError(Exception):
    """A request failed, after any retries.

    Attributes:
        code: The stable name of the error, such as "not_found" or "conflict".
        may_have_happened: Whether the write may have been applied, in whole or in part. If it is
            false, nothing was changed.
        retryable: Whether the same request may succeed later.
        idempotency_key: Pass it to a repeat of the write, so that it is stored once.
        details: The failed parts of a batch or the invalid fields, as {path: message}.
    """

    def __init__(
        self, code: str, message: str, may_have_happened: bool = False, retryable: bool = False
    ) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.may_have_happened = may_have_happened
        self.retryable = retryable
        self.idempotency_key: str | None = None
        self.details: dict[str, str] = {}
        self.retry_after = 0.0

    def __str__(self) -> str:
        doubt = " (the write may have happened)" if self.may_have_happened else ""
        return f"{self.code}: {self.message}{doubt}"


class ConfigError(ValueError):
    """The context file, the environment or an argument does not describe a usable connection."""


class Retry(Exception):
    """Raise it in a handler to have the message redelivered after `delay`. It counts an attempt."""

    def __init__(self, delay: Seconds, reason: str = "") -> None:
        super().__init__(delay, reason)
        self.delay = duration(delay)
        self.reason = reason


class Reject(Exception):
    """Raise it in a handler to make the message a dead letter at once, with the given reason."""


def seconds(value: Seconds) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else value


def duration(value: Seconds) -> str:
    """Formats a duration for the gateway."""
    # The gateway refuses a whole batch of settlements for one delay out of range.
    if not 0 <= seconds(value) <= _MAX_SECONDS:
        raise ValueError(f"duration {value!r}: want 0 to {_MAX_SECONDS:.0f} seconds")
    return f"{seconds(value):.6f}s"


def from_problem(problem: dict[str, Any]) -> MargayError:
    unknown = problem["class"] == "unknown"
    # A batch that was partly stored is unknown, even if the rest can never succeed.
    transient = problem["status"] >= 500 or problem["status"] == 429
    retryable = problem["class"] == "refused" or (unknown and transient)
    error = MargayError(problem["code"], problem["detail"], unknown, retryable)
    error.details = {e["path"]: e["message"] for e in problem.get("errors", ())}
    if error.message.startswith("no such path"):
        error.message += "; the address may be a control plane's rather than a gateway's"
    return error


def from_response(response: httpx.Response) -> MargayError:
    status = response.status_code
    try:
        error = from_problem(json.loads(response.content))
    except (ValueError, KeyError, TypeError):
        # A proxy responded. It may have passed the request on before it failed.
        message = f"status {status} from {response.url.netloc.decode()}: {response.text[:200]!r}"
        retryable = status >= 500 or status in (408, 429)
        code = "unavailable" if retryable else "protocol"
        error = MargayError(code, message, status >= 500, retryable)
    if (wait := response.headers.get("Retry-After", "")).isdecimal():
        error.retry_after = int(wait)
    return error


def from_httpx(failure: httpx.RequestError, url: str) -> MargayError:
    unsent = isinstance(failure, httpx.ConnectError | httpx.ConnectTimeout | httpx.PoolTimeout)
    message = f"request to {url}: {str(failure) or type(failure).__name__}"
    error = MargayError("unavailable" if unsent else "outcome_unknown", message, not unsent, True)
    error.__cause__ = failure
    cause: BaseException | None = failure
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            error.retryable = False
        cause = cause.__cause__ or cause.__context__
    return error
