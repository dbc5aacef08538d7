# SPDX-License-Identifier: Apache-2.0
"""What keeps the client usable in a forked child."""

from __future__ import annotations

import encodings.idna  # noqa: F401 - the first dial would import it, without the lock below
import logging  # noqa: F401 - its fork hook takes a lock that imports need, so ours must run first
import os
import threading

importing = threading.RLock()
"""Hold it for a late import. A child that is forked meanwhile would never get the module's lock."""

_forks: list[None] = []  # one for each fork that led to this process


def _enter_child() -> None:
    _forks.append(None)
    global importing
    importing = threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=lambda: importing.acquire(),
        after_in_parent=lambda: importing.release(),
        after_in_child=_enter_child,
    )


def process() -> tuple[int, int]:
    """Identifies this process. A pid can be reused, and a fork from C runs no hooks."""
    return os.getpid(), len(_forks)
