# SPDX-License-Identifier: Apache-2.0
"""Spaces the starts of a worker's handlers. It reads no clock."""

from __future__ import annotations

import math

# A start that is late by up to this many seconds does not delay the next. Otherwise the lateness
# of timers would add up to a lower rate.
_SLACK = 0.01


class Rate:
    def __init__(self, per_second: float) -> None:
        number = isinstance(per_second, int | float) and not isinstance(per_second, bool)
        if not number or not 0 < per_second < math.inf:
            raise ValueError(f"rate {per_second!r}: want a positive number of messages per second")
        self._interval = 1 / per_second
        self.next_start = -math.inf

    def start(self, now: float) -> None:
        """Records a start. `next_start` must have come."""
        on_time = now - self.next_start <= _SLACK
        self.next_start = (self.next_start if on_time else now) + self._interval

    def starts_within(self, span: float, now: float) -> int:
        """Returns the number of starts that are allowed from now until `span` has passed."""
        left = now + span - max(self.next_start, now)
        return max(math.floor(left / self._interval) + 1, 0)
