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

from ._errors import Postpone, Reject, Retry
from ._types import Message, Value, value_bytes

logger = logging.getLogger("margay")

_DELAY = re.compile(r"[\d.]+s")  # the gateway refuses a whole batch for one malformed item

_MAX_REPLY = 1 << 20  # bytes

Outcome = Mapping[str, str]
"""The fields of a settlement, other than its receipt."""

ACK: Outcome = {"action": "ack"}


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


def failed(message: Message, failure: BaseException) -> Outcome:
    """Logs a handler's exception and returns its settlement. It never raises.

    An exception's methods and the logger's handlers are the user's code, so call it without a lock.
    """
    with contextlib.suppress(BaseException):
        if isinstance(failure, Postpone) and _DELAY.fullmatch(failure.delay):
            return {"action": "postpone", "delay": failure.delay}
    if not isinstance(failure, Retry | Reject) and not message.claim_lost:
        with contextlib.suppress(BaseException):
            logger.error("attempt %d of %s failed", message.attempt, message.id, exc_info=failure)
    name = type(failure).__name__
    outcome = {"action": "reject" if isinstance(failure, Reject) else "nack", "reason": name}
    with contextlib.suppress(BaseException):
        if isinstance(failure, Retry):
            if _DELAY.fullmatch(failure.delay):
                outcome["delay"] = failure.delay
            reason = str(failure.reason)
        else:
            reason = str(failure) if isinstance(failure, Reject) else f"{name}: {failure}"
        outcome["reason"] = reason[:256]  # the broker keeps no more; a batch must fit in a request
    return outcome
