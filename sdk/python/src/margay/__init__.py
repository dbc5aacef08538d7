# SPDX-License-Identifier: Apache-2.0
"""Margay's streams, caches and queues, through the HTTP gateway.

Start with `connect`, or with `margay.aio.connect` for asyncio.
"""

from . import aio
from ._blocking import Cache, Client, Queue, Stream, Subscription, Worker, connect
from ._config import Options
from ._errors import CallError, ConfigError, ErrorReply, MargayError, Postpone, Reject, Retry
from ._options import GroupSettings, KeyFilter, LogSettings, Throttle
from ._schedules import Schedule
from ._types import (
    Ack,
    BatchAck,
    Change,
    DeadLetter,
    Depth,
    Entry,
    Message,
    MessageState,
    NewRecord,
    Record,
    Reply,
    Unmatched,
)

__all__ = [
    "Ack",
    "BatchAck",
    "Cache",
    "CallError",
    "Change",
    "Client",
    "ConfigError",
    "DeadLetter",
    "Depth",
    "Entry",
    "ErrorReply",
    "GroupSettings",
    "KeyFilter",
    "LogSettings",
    "MargayError",
    "Message",
    "MessageState",
    "NewRecord",
    "Options",
    "Postpone",
    "Queue",
    "Record",
    "Reject",
    "Reply",
    "Retry",
    "Schedule",
    "Stream",
    "Subscription",
    "Throttle",
    "Unmatched",
    "Worker",
    "aio",
    "connect",
]
