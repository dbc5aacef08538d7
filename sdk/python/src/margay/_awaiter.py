# SPDX-License-Identifier: Apache-2.0
"""Lets threads wait for calls. Each poll has a thread, so that no caller outlasts its timeout."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Any

from ._calls import Log
from ._fork import process
from ._replies import Poll, Polls, Waiter
from ._session import Call
from ._types import Reply

_Target = tuple[str, str]  # path and token


def _wait(signal: threading.Event, seconds: float) -> bool:
    end = time.monotonic() + seconds
    # On Windows, an endless wait ignores Ctrl-C.
    while (left := end - time.monotonic()) > 0 and not signal.wait(min(left, 1)):
        pass
    return signal.is_set()


class _Process:
    """One process's polls. The lock guards them and their contents."""

    def __init__(self, send: Callable[[Call[Any]], Any]) -> None:
        self.owner = process()
        self._send = send
        self._lock = threading.RLock()  # a signal handler may make a call
        self._by_target: dict[_Target, Polls[threading.Event]] = {}

    def wait(self, log: Log, token: str, waiter: Waiter[threading.Event]) -> None:
        target = log.path, token
        polls = Polls[threading.Event](log, token)
        try:
            with self._lock:
                polls = self._by_target.setdefault(target, polls)
                polls.add(waiter)
                self._advance(target, polls)
            if waiter.deadline < math.inf and not _wait(waiter.signal, waiter.time_to_probe()):
                with self._lock:
                    polls.probe(waiter)
                    self._advance(target, polls)
            _wait(waiter.signal, waiter.time_left())
        finally:
            with self._lock:
                polls.remove(waiter)
                self._forget_if_unused(target, polls)

    def _advance(self, target: _Target, polls: Polls[threading.Event]) -> None:
        while poll := polls.take():
            arguments = target, polls, poll
            try:
                threading.Thread(None, self._poll, "margay-replies", arguments, daemon=True).start()
            except RuntimeError as error:  # no thread can be started
                for waiter in polls.done(poll, error):
                    waiter.signal.set()

    def _poll(self, target: _Target, polls: Polls[threading.Event], poll: Poll) -> None:
        try:
            result = self._send(poll.call)
        except Exception as error:
            result = error
        with self._lock:
            for waiter in polls.done(poll, result):
                waiter.signal.set()
            self._advance(target, polls)
            self._forget_if_unused(target, polls)

    def _forget_if_unused(self, target: _Target, polls: Polls[threading.Event]) -> None:
        if polls.unused and self._by_target.get(target) is polls:
            del self._by_target[target]


class Awaiter:
    def __init__(self, send: Callable[[Call[Any]], Any]) -> None:
        self._send = send
        self._own = _Process(send)

    def wait(self, log: Log, ticket: str, deadline: float) -> Reply:
        if self._own.owner != process():  # the parent's threads are gone
            self._own = _Process(self._send)
        while True:
            # A function may return different users' tokens to different callers.
            token, waiter = log.session.token(), Waiter(ticket, deadline, threading.Event())
            self._own.wait(log, token, waiter)
            if not waiter.needs_token(log.session, token):
                return waiter.result()
