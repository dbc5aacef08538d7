# SPDX-License-Identifier: Apache-2.0
"""Keeps a worker's temporary group, also while its other requests hang at a frozen gateway."""

from __future__ import annotations

import math

from ._errors import MargayError
from ._gateway import features_of
from ._http import Response
from ._session import Call, Session, check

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

    def __init__(self, session: Session, group_path: str) -> None:
        self._session = session
        self._path = group_path + "/keep-alive"
        self._lifetime: float | None = None  # 0 if the group is permanent; None if unknown
        self._sent = 0.0  # the latest keep-alive
        self._retry = _RETRY  # the next pause while the lifetime is unknown
        self._unsupported = False  # the latest keep-alive went to a server without the route
        self.due = 0.0

    @property
    def _interval(self) -> float:
        return min(self._lifetime / 4, _RECHECK) if self._lifetime else _RECHECK

    def start(self, now: float) -> Call[float | None]:
        """Returns the request. Pass its result or its exception to `done`."""
        self.due = math.inf
        self._sent = now
        timeout = min(max(self._interval, _MIN_TIMEOUT), _MAX_TIMEOUT)
        return Call("POST", self._path, self._read, retry_for=0, timeout=timeout)

    def _read(self, response: Response) -> float | None:
        """Returns the group's lifetime, or None if the server lacks the route."""
        if response.status_code not in (404, 405) or _has_route(response):
            return float(check(response).json()["delete_after_ms"]) / 1000
        if self._lifetime:  # another gateway has it
            self._session.leave(response.address)
        return None

    def done(self, outcome: float | Exception | None, _now: float) -> None:
        self._unsupported = outcome is None
        transient = isinstance(outcome, MargayError) and outcome.retryable
        if isinstance(outcome, float):
            self._lifetime = outcome
        # Any lasting error is left to the next receive to report.
        pause = self._interval
        if self._lifetime and (transient or self._unsupported):
            pause = min(pause, _RETRY)
        elif self._lifetime is None and transient:
            pause = self._retry
            self._retry = min(2 * pause, _RECHECK)
        self.due = self._sent + pause  # so the next gateway is asked at once after a timeout

    def received(self, sent: float, response: Response) -> None:
        """Notes that a receive has succeeded. The worker was a consumer when it sent that."""
        if self.due == math.inf:
            return
        if self._lifetime:
            self.due = min(max(self.due, sent + self._interval), self._sent + _RECHECK)
        elif self._unsupported and _has_route(response):  # as after a control plane's redirection
            self.due = sent


def _has_route(response: Response) -> bool:
    return "keep-alive" in (features_of(response) or ())
