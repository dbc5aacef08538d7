# SPDX-License-Identifier: Apache-2.0
"""Decides how many messages a worker has marked as started before it has a runner for them."""

from __future__ import annotations

from ._prefetch import PREFETCH

# A job that is longer than this many round trips waits for one, which bounds the slowdown.
_ROUND_TRIPS = 16
_MIN_LEAD = 0.01  # seconds
# Extensions would add much to the cost of jobs that take fewer seconds than this.
_QUICK = 0.001


class StartWindow:
    """Estimates the messages that a worker runs now, or starts within `lead`.

    A crash costs these an attempt. Each of the others needs an extension before it starts. So
    slow handlers risk only their own messages, and quick ones never wait for an extension.

    Only the worker's prefetching bounds it. A bound such as the Go client's 256 would limit a
    distant worker to so many jobs for each round trip, where a receive brings 1,000.
    """

    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self.round_trip = 0.0  # seconds that a settlement takes
        self._finished = 0.0  # recent handlers
        self._spent = 0.0  # seconds in those handlers

    @property
    def lead(self) -> float:
        """Seconds before a message's turn at which to ask for its start."""
        return min(max(_ROUND_TRIPS * self.round_trip, _MIN_LEAD), PREFETCH)

    @property
    def size(self) -> int:
        quick = self._spent < _QUICK * self._finished
        turns = (PREFETCH if quick else self.lead) * self._finished / max(self._spent, 1e-6)
        return self._concurrency + int(self._concurrency * turns)

    def finished(self, took: float) -> None:
        self._finished += 1
        self._spent += took

    def settled(self, took: float) -> None:
        """Records a settlement's duration, and ages the handlers' durations."""
        self.round_trip = (self.round_trip + min(took, PREFETCH)) / 2
        if self._finished > 1:
            self._finished /= 2
            self._spent /= 2
