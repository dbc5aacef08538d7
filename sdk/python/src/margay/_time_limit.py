# SPDX-License-Identifier: Apache-2.0
"""The time limit of a worker's handlers."""

from __future__ import annotations

import math
from typing import Generic

from ._errors import Seconds, duration, seconds
from ._session import T


class TimeLimit(Generic[T]):
    """Tracks the deadlines of the running handlers. `outcome` settles one that has missed it."""

    def __init__(self, limit: Seconds) -> None:
        duration(limit, "time_limit")  # checks the type and the range
        self.seconds = seconds(limit)
        if not self.seconds:
            raise ValueError("time_limit 0: want a positive time, or None for no limit")
        reason = f"the handler exceeded its time limit of {self.seconds:g}s"
        self.outcome = {"action": "nack", "reason": reason}
        self._deadlines: dict[T, float] = {}  # the earliest is first

    @property
    def next_deadline(self) -> float:
        return next(iter(self._deadlines.values()), math.inf)

    def start(self, running: T, now: float) -> None:
        self._deadlines[running] = now + self.seconds

    def end(self, running: T, now: float) -> bool:
        """Reports whether a handler has ended late, and `pop` has not returned it."""
        return now >= self._deadlines.pop(running, math.inf)

    def pop(self) -> T:
        """Removes the handler that has `next_deadline`."""
        first = next(iter(self._deadlines))
        del self._deadlines[first]
        return first
