# SPDX-License-Identifier: Apache-2.0
"""Checks a worker's handler, and turns its exceptions into settlements."""

from __future__ import annotations

import base64
import contextlib
import inspect
import logging
import re
from collections.abc import Mapping
from typing import cast

from ._errors import ErrorReply, MargayError, Postpone, Reject, Retry, error_text
from ._types import Message, Value, value_bytes
from ._worker_log import WorkerLog

_DELAY = re.compile(r"[\d.]+s")  # the gateway refuses a whole batch for one malformed item

_MAX_REPLY = 1 << 20  # bytes
_MAX_ERROR_TYPE = 128  # bytes
_MAX_ERROR_MESSAGE = 4096  # bytes
_MAX_REASON = 256  # the broker keeps no more; a batch must fit in a request
_NOT_IN_A_TYPE = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")

FAILED = "attempt %d of %s failed: %s"

Outcome = Mapping[str, str]
"""The fields of a settlement, other than its receipt."""

ACK: Outcome = {"action": "ack"}
RELEASE: Outcome = {"action": "release"}
LOST: Outcome = {"action": "nack", "reason": "its consumer was lost"}
"""The worker failed, perhaps because of this message. By that reason, brokers make it a suspect."""


def check_handler(handler: object) -> None:
    """Refuses a handler whose call would not do the work, or could never succeed."""
    if not callable(handler):
        raise TypeError("the handler must be a function")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("the handler must not yield: its messages would be acked unprocessed")


def replied(result: object) -> Outcome:
    """Returns the settlement that replies with a handler's result, or raises as a handler would."""
    if result is None:
        return ACK
    value = value_bytes(cast(Value, result))
    if len(value) > _MAX_REPLY:
        raise Reject(f"the reply of {len(value)} bytes exceeds the limit of {_MAX_REPLY}")
    return {"action": "reply", "value": base64.b64encode(value).decode(), "encoding": "base64"}


def _error_reply(error: ErrorReply) -> Outcome:
    kind = (error.type if isinstance(error.type, str) else str(error.type)) or "error"
    kept = str(error.message).encode(errors="replace")[:_MAX_ERROR_MESSAGE]
    message = kept.decode(errors="ignore")
    # The gateway would refuse a whole batch for it, and a retry would not repair it.
    if _NOT_IN_A_TYPE.search(kind) or len(kind.encode()) > _MAX_ERROR_TYPE:
        fault = f"error type {kind[:40]!r}: want at most 128 bytes without control characters"
        return {"action": "reject", "reason": error_text(fault, message)[:_MAX_REASON]}
    return {"action": "error", "type": kind, "message": message}


def failed(log: WorkerLog, message: Message, failure: BaseException) -> Outcome:
    """Logs a handler's exception and returns its settlement. It never raises.

    An exception's methods and the logger's handlers are the user's code, so call it without a lock.
    """
    with contextlib.suppress(BaseException):
        if isinstance(failure, Postpone) and _DELAY.fullmatch(failure.delay):
            return {"action": "postpone", "delay": failure.delay}
        if isinstance(failure, ErrorReply):
            return _error_reply(failure)
        if isinstance(failure, MargayError) and failure._applied:
            # The retries would outlast the dedup window, and then apply the write again.
            return {"action": "reject", "reason": failure.message[:_MAX_REASON]}
    name = type(failure).__name__
    outcome = {"action": "reject" if isinstance(failure, Reject) else "nack", "reason": name}
    with contextlib.suppress(BaseException):
        if isinstance(failure, Retry):
            if _DELAY.fullmatch(failure.delay):
                outcome["delay"] = failure.delay
            reason = str(failure.reason)
        else:
            reason = str(failure) if isinstance(failure, Reject) else f"{name}: {failure}"
        outcome["reason"] = reason[:_MAX_REASON]
    # A rejection is logged as a dead letter once it is stored, and a lost claim has been logged.
    if outcome["action"] == "nack" and not message.claim_lost:
        details = (message.attempt, message.id, outcome["reason"])
        with contextlib.suppress(BaseException):
            if isinstance(failure, Retry):
                log.write(logging.WARNING, FAILED, *details)
            else:
                log.write(logging.ERROR, FAILED, *details, failure=failure)
    return outcome
