# SPDX-License-Identifier: Apache-2.0
"""The exceptions, and their translation from problem documents and network failures."""

from __future__ import annotations

import json
from datetime import datetime, timedelta, timezone
from typing import Any, Literal

from ._http import NetworkError, Response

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
        self._local = False  # the cause may lie with this gateway, so that another may succeed
        self._misfit = False  # the address is not that of a usable gateway
        self._gateways = ""  # the URLs to which a control plane directs its clients
        self._expired = False  # the gateway refused the request's date, and has reported its clock
        self._fenced = False  # no attempt so far was applied, or ever will be
        self._applied = False  # the write was applied earlier, and only its result is lost

    def __str__(self) -> str:
        doubt = " (the write may have happened)" if self.may_have_happened else ""
        return f"{self.code}: {self.message}{doubt}"

    def __repr__(self) -> str:  # `args` misses later corrections of the message
        return f"{type(self).__name__}({self.code!r}, {self.message!r})"


CallState = Literal["pending", "error", "rejected", "failed", "expired", "cancelled", "lost"]


class CallError(MargayError):
    """A call is stored, and has no reply.

    Attributes:
        id: The message's id.
        ticket: Pass it to `Queue.reply` to wait again for a pending call.
        state: All but "pending" are final. A "failed" call has used its last attempt. With "error",
            the worker has raised `ErrorReply`.
        reason: That error's message, or else why there is no reply, such as the error of the last
            attempt. It may be empty.
        error_type: That error's type, or "" in any other state.
    """

    def __init__(
        self,
        code: str,
        message: str,
        ticket: str = "",
        state: CallState = "pending",
        reason: str = "",
        error_type: str = "",
    ) -> None:
        super().__init__(code, message, may_have_happened=state == "pending")
        self.id = ticket.partition("@")[0]
        self.ticket = ticket
        self.state = state
        self.reason = reason
        self.error_type = error_type

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class ConfigError(ValueError):
    """The context file, the environment or an argument does not describe a usable connection."""


class Retry(Exception):
    """Raise it in a handler to have the message redelivered after `delay`. It counts an attempt."""

    def __init__(self, delay: Seconds, reason: str = "") -> None:
        super().__init__(delay, reason)
        self.delay = duration(delay)
        self.reason = reason


class Postpone(Exception):
    """Raise it in a handler to have the message redelivered after `delay`, as the same attempt."""

    def __init__(self, delay: Seconds) -> None:
        super().__init__(delay)
        self.delay = duration(delay)


class Reject(Exception):
    """Raise it in a handler to make the message a dead letter at once, with the given reason."""


class ErrorReply(Exception):
    """Raise it in a handler to end a call with an error, without a retry or a dead letter.

    The caller gets a `CallError` with the state "error". If no caller awaits this group's reply,
    the message becomes a dead letter, so that the failure is seen.

    Attributes:
        type: What callers distinguish errors by, such as "not_found". It has at most 128 bytes and
            no control characters; otherwise the message is rejected.
        message: Text for people. The first 4 KiB are kept.
    """

    def __init__(self, type: str, message: str = "") -> None:
        super().__init__(type, message)
        self.type = type
        self.message = message

    def __str__(self) -> str:
        return error_text(self.type, self.message)


def error_text(type: str, message: str) -> str:
    """Joins the parts of an error reply."""
    return f"{type}: {message}" if message else f"{type}"


def seconds(value: Seconds) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else value


def duration(value: Seconds, name: str = "duration") -> str:
    """Formats a duration for the gateway."""
    if isinstance(value, str):
        raise TypeError(f"{name} {value!r}: want seconds or a timedelta")
    # The gateway refuses a whole batch of settlements for one delay out of range.
    if not 0 <= seconds(value) <= _MAX_SECONDS:
        raise ValueError(f"{name} {value!r}: want 0 to {_MAX_SECONDS:.0f} seconds")
    return f"{seconds(value):.6f}s"


def instant(at: datetime) -> str:
    """Formats a time for the gateway."""
    if not isinstance(at, datetime) or at.utcoffset() is None:
        raise TypeError(f"at {at!r}: want a datetime with a time zone")
    return at.astimezone(timezone.utc).isoformat()


def is_outage(error: MargayError) -> bool:
    """Reports whether an error has nothing to do with the contents of its request."""
    return error._local or error.code == "unavailable"


def from_problem(problem: dict[str, Any]) -> MargayError:
    unknown = problem["class"] == "unknown"
    # A batch that was partly stored is unknown, even if the rest can never succeed.
    transient = problem["status"] >= 500 or problem["status"] == 429
    retryable = problem["class"] == "refused" or (unknown and transient)
    error = MargayError(problem["code"], problem["detail"], unknown, retryable)
    error.details = {e["path"]: e["message"] for e in problem.get("errors", ())}
    error._local = problem["status"] >= 502
    error._expired = problem["status"] == 408 and problem["class"] == "refused"
    error._fenced = problem.get("fenced") is True
    error._applied = problem["status"] == 410 and unknown
    if problem["status"] == 422 or error.code == "already_exists":
        unsaid = [(path, text) for path, text in error.details.items() if text not in error.message]
        if faults := "; ".join(f"{path.rpartition('.')[2]}: {text}" for path, text in unsaid):
            error.message += f": {faults}"
    return error


def blame_route(error: MargayError) -> None:
    """Marks the error of a server that does not serve the call's path."""
    error._misfit = True
    error.message += (
        "; the address may be a control plane's rather than a gateway's: pass a gateway"
        " as url or MARGAY_ADDRESS, or start the control plane with --gateways"
    )


def from_response(response: Response) -> MargayError:
    status = response.status_code
    try:
        error = from_problem(json.loads(response.content))
    except (ValueError, KeyError, TypeError):
        # A proxy responded. It may have passed the request on before it failed.
        text = response.content[:200].decode(errors="replace")
        message = f"status {status} from {response.address.authority}: {text!r}"
        retryable = status >= 500 or status in (408, 429)
        code = "unavailable" if retryable else "protocol"
        error = MargayError(code, message, status >= 500, retryable)
        error._local = status >= 500
    if (wait := response.headers.get("Retry-After", "")).isdecimal():
        error.retry_after = int(wait)
    error._gateways = response.headers.get("Margay-Gateways", "")
    return error


def from_network(failure: NetworkError, url: str, earlier: str = "") -> MargayError:
    code = "outcome_unknown" if failure.sent else "unavailable"
    message = f"request to {url}: {failure}"
    if earlier and not failure.lasting:
        message += f"; also {earlier}"
    error = MargayError(code, message, failure.sent, not failure.lasting)
    error.__cause__ = failure.__cause__
    error._local = True
    error._misfit = failure.lasting
    return error
