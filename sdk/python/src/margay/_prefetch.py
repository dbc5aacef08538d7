# SPDX-License-Identifier: Apache-2.0
"""Decides how many messages a worker fetches before it has a runner for them."""

from __future__ import annotations

import math

PREFETCH = 0.25  # seconds of work
_GROWTH = 4  # from one receive to the next


class Prefetch:
    """Estimates the messages that a worker finishes in PREFETCH.

    Its recent pace alone would not do: with a long round trip, small receives keep the pace low,
    which keeps the receives small. So they also grow as far as the handlers' durations allow.
    """

    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self._pace = 0.0  # messages finished in about the last PREFETCH
        self._paced_at = 0.0
        self._received = 0  # messages of the last receive
        self._finished = 0  # handlers since then; none if they are all stuck
        self._spent = 0.0  # seconds in those handlers

    @property
    def count(self) -> int:
        possible = self._concurrency * PREFETCH * self._finished / max(self._spent, 1e-6)
        return int(max(self._pace, min(possible, _GROWTH * self._received)))

    def received(self, messages: int) -> None:
        self._received = messages
        self._finished = 0
        self._spent = 0

    def finished(self, took: float) -> None:
        self._pace += 1
        self._finished += 1
        self._spent += took

    def advance(self, now: float) -> None:
        self._pace *= math.exp((self._paced_at - now) / PREFETCH)
        self._paced_at = now
