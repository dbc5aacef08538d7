# SPDX-License-Identifier: Apache-2.0
"""What a client has learned about a gateway from its responses."""

from __future__ import annotations

import time

from ._http import Response

_TIME = "Margay-Time"


def is_gateway(response: Response) -> bool:
    """Reports whether a response is from a gateway, and not from a control plane or a proxy."""
    return _TIME in response.headers


class Gateway:
    """The server or servers at one address. Threads may race on it harmlessly."""

    def __init__(self) -> None:
        self._offset: float | None = None  # offset of its clock from time.monotonic, in seconds

    def learn(self, response: Response) -> None:
        if (now := response.headers.get(_TIME, "")).isdecimal():
            self._offset = int(now) / 1000 - response.began

    def now_ms(self) -> int:
        """Estimates its clock. If that is far off, it refuses the request, and reports the time."""
        now = time.time() if self._offset is None else time.monotonic() + self._offset
        return int(now * 1000)
