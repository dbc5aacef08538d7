# SPDX-License-Identifier: Apache-2.0
"""Keeps a worker's temporary group, also while its other requests hang at a frozen gateway."""

from __future__ import annotations

import math

from ._errors import MargayError
from ._http import Response
from ._session import Call, check

# Times are in seconds.
_RECHECK = 60.0  # a group's delete_after can change
_RETRY = 1.0
_MIN_TIMEOUT, _MAX_TIMEOUT = 1.0, 5.0


class KeepAlive:
    """Decides when to tell a gateway that the worker exists. It performs no I/O.

    1. The worker asks at its start and every _RECHECK, because the response has `delete_after`.
    2. If the group is temporary, it also asks a quarter of that time after it sent the last receive
       or keep-alive that succeeded. A claim or a request in flight proves nothing, because its
       gateway may be frozen.
    3. The request times out after another quarter. The session then moves to the next gateway.
    """

    def __init__(self, group_path: str) -> None:
        self._path = group_path + "/keep-alive"
        self._lifetime: float | None = None  # 0 if the group is permanent; None if unknown
        self._sent = 0.0  # the latest keep-alive
        self._retry = _RETRY  # the next pause while the lifetime is unknown
        self.due = 0.0

    @property
    def _interval(self) -> float:
        return min(self._lifetime / 4, _RECHECK) if self._lifetime else _RECHECK

    def start(self, now: float) -> Call[float]:
        """Returns the request. Pass its result or its exception to `done`."""
        self.due = math.inf
        self._sent = now
        timeout = min(max(self._interval, _MIN_TIMEOUT), _MAX_TIMEOUT)
        return Call("POST", self._path, _read_lifetime, retry_for=0, timeout=timeout)

    def done(self, outcome: float | Exception, _now: float) -> None:
        transient = isinstance(outcome, MargayError) and outcome.retryable
        if isinstance(outcome, float):
            self._lifetime = outcome
        # Any lasting error is left to the next receive to report.
        pause = self._interval
        if self._lifetime and transient:
            pause = min(pause, _RETRY)
        elif self._lifetime is None and transient:
            pause = self._retry
            self._retry = min(2 * pause, _RECHECK)
        self.due = self._sent + pause  # so the next gateway is asked at once after a timeout

    def received(self, sent: float) -> None:
        """Notes that a receive has succeeded. The worker was a consumer when it sent that."""
        if self._lifetime and self.due != math.inf:
            self.due = min(max(self.due, sent + self._interval), self._sent + _RECHECK)


def _read_lifetime(response: Response) -> float:
    return float(check(response).json()["delete_after_ms"]) / 1000
