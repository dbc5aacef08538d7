# SPDX-License-Identifier: Apache-2.0
"""Keeps a temporary group while its worker neither receives nor holds a message."""

from __future__ import annotations

import math

from ._errors import MargayError
from ._http import Response
from ._session import Call, check

_RECHECK = 60.0  # seconds; a permanent group can be made temporary
_RETRY = 1.0  # seconds


class KeepAlive:
    """Decides when to tell the gateway that such a worker exists. It performs no I/O.

    A worker is in that state while it waits for its rate, or for a handler that has lost its claim.
    """

    def __init__(self, group_path: str) -> None:
        self._path = group_path + "/keep-alive"
        self.due = 0.0

    def start(self) -> Call[float]:
        """Returns the request. Pass its result or its exception to `done`."""
        self.due = math.inf
        return Call("POST", self._path, _read_lifetime, retry_for=0)

    def done(self, lifetime: float | Exception, now: float) -> None:
        if not isinstance(lifetime, Exception):
            pause = min(lifetime / 3 or _RECHECK, _RECHECK)
        elif isinstance(lifetime, MargayError) and lifetime.retryable:
            pause = _RETRY
        else:  # the gateway is too old, or the next receive reports the error
            pause = _RECHECK
        self.due = now + pause


def _read_lifetime(response: Response) -> float:
    return float(check(response).json()["delete_after_ms"]) / 1000
