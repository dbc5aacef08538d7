# SPDX-License-Identifier: Apache-2.0
"""The settings of logs and groups, and the errors for misspelt arguments."""

from __future__ import annotations

import difflib
import functools
import inspect
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Literal, ParamSpec, TypedDict, TypeVar

from ._errors import Seconds, duration

P = ParamSpec("P")
T = TypeVar("T")

Span = Seconds | str
"""Seconds, a timedelta, or a text such as "2m"."""


class LogSettings(TypedDict, total=False):
    """The arguments of `create`. docs/reference/logs.md has their meanings and defaults."""

    shards: int
    replicas: int
    ack: Literal["leader", "quorum"] | str
    min_ack: Literal["none", "leader", "quorum"] | str
    fsync: Literal["always", "interval", "never"] | str
    fsync_interval: Span
    storage: Literal["disk", "memory"] | str
    keep: Literal["all", "newest", "unsettled"] | str
    max_keys: int
    ttl: Span
    max_age: Span
    max_bytes: int
    on_full: Literal["refuse", "drop-oldest"] | str
    dedup_window: Span
    max_dedup_ids: int
    segment_bytes: int
    segment_age: Span
    partitioner: Literal["xxh64", "murmur2"] | str
    kafka_name: str
    tombstone_retention: Span
    compaction_lag: Span
    max_compaction_lag: Span
    append_timestamps: bool
    kafka_configs: str
    import_source: str
    tiered: bool
    local_max_age: Span
    local_max_bytes: int
    unmatched: Literal["keep", "refuse", "drop"] | str


class KeyFilter(TypedDict, total=False):
    """Selects the messages whose key matches any part. `{}` selects every message.

    A filter has at most 64 parts, with 4 KiB of text in all. No part may be empty. A message
    without a key matches no part.

    Attributes:
        keys: Whole keys.
        prefixes: Beginnings of keys.
        patterns: Topic patterns such as "orders/eu/#", in which + is one level and # the rest.
    """

    # A Sequence[str] would admit a bare string.
    keys: list[str] | tuple[str, ...]
    prefixes: list[str] | tuple[str, ...]
    patterns: list[str] | tuple[str, ...]


class Throttle(TypedDict, total=False):
    """The limits of a group, over all of its workers. One that is omitted limits nothing.

    Attributes:
        max_running: The messages that the workers may hold at once. It is divided among the
            shards, so it must be at least their number.
        rate: The deliveries in a period, such as "100/1m" or "20/s". They are evenly spaced, and
            divided among the shards.
        burst: The deliveries at once after a pause. It needs `rate`. The default is 1.
        key_max_running: Like `max_running`, for each key.
        key_rate: Like `rate`, for each key.
        key_burst: Like `burst`, for each key.
    """

    max_running: int
    rate: str
    burst: int
    key_max_running: int
    key_rate: str
    key_burst: int


class GroupSettings(TypedDict, total=False):
    """The arguments of `create_group`.

    Attributes:
        ack_wait: The time to settle a message or extend its claim. The default is 30 s.
        max_attempts: The failed attempts that make a dead letter. The default is 10; 0 is no limit.
        backoff: The delay before a redelivery, or one for each. The last repeats.
        order: With "key", the messages of a key are delivered one at a time.
        fair_keys: Serves keys round-robin.
        priority_age: The wait after which lower priorities share a quarter of the deliveries.
            The default is a minute.
        dead_letter_expired: Turns expired messages into dead letters.
        max_dead_letters: The dead letters at which a shard stops delivering. The default is 10,000.
        filter: Selects the group's messages by key. If it is omitted, a new group gets every
            message, and an existing one keeps its filter. In an update, `{}` removes the filter.
            A change applies from the group's position on.
        delete_after: Makes the group temporary: it is deleted after this time without a worker,
            from 1 s to 365 days. If it is omitted, a new group is permanent, and an existing one
            keeps its setting. In an update, 0 makes the group permanent.
        throttle: Limits how many jobs all workers run at once, and how fast those start. If it is
            omitted, a new group has none, and an existing one keeps its throttle. In an update,
            `{}` removes the throttle.
    """

    ack_wait: Span
    max_attempts: int
    backoff: Span | Sequence[Span]
    order: Literal["none", "key"] | str
    fair_keys: bool
    priority_age: Span
    dead_letter_expired: bool
    max_dead_letters: int
    filter: KeyFilter
    delete_after: Span
    throttle: Throttle


_TIMED = ("ttl", "backoff", "_wait", "_age", "_window", "_interval", "_lag", "_retention", "_after")

# The names that other queue libraries have for an argument.
_SYNONYMS = {
    "attempts": "max_attempts",
    "countdown": "delay",
    "eta": "at",
    "ex": "ttl",
    "expires": "ttl",
    "job_id": "idempotency_key",
    "max_retries": "max_attempts",
    "partitions": "shards",
    "soft_time_limit": "time_limit",
    "api_key": "token",
}


def encode_settings(what: str, settings: Mapping[str, Any], kind: type) -> dict[str, Any]:
    """Returns settings as the REST API wants them."""
    known = kind.__annotations__.keys()
    encoded = {}
    for name, value in settings.items():
        # A newer server may have more settings, so it decides on a name that resembles none.
        if name not in known and _intended(name, known, 0.9):
            refuse_unknown(what, [name], known)
        if value is None:
            continue
        if name == "backoff":
            many = isinstance(value, Iterable) and not isinstance(value, str)
            value = [_span(name, delay) for delay in (value if many else [value])]
        elif name == "filter":
            value = _key_filter(value)
        elif name == "throttle":
            value = encode_throttle(value)
        elif name.endswith(_TIMED):
            value = _span(name, value)
        encoded[name] = value
    return encoded


def encode_throttle(given: object) -> dict[str, Any]:
    """Returns a throttle as the REST API wants it. The server checks the bounds."""
    if not isinstance(given, Mapping):
        raise TypeError(f'throttle: want a dict such as {{"max_running": 4}}, not {given!r}')
    refuse_unknown("throttle", given, Throttle.__annotations__)
    limits = {name: value for name, value in given.items() if value is not None}
    for name, value in limits.items():
        if name.endswith("rate"):
            if not isinstance(value, str):
                raise TypeError(f'throttle: {name}: want a text such as "20/s", not {value!r}')
        elif isinstance(value, bool) or not isinstance(value, int):
            raise TypeError(f"throttle: {name}: want a whole number, not {value!r}")
    return limits


def _key_filter(given: object) -> dict[str, list[str]]:
    if not isinstance(given, Mapping):
        raise TypeError(f'filter: want a dict such as {{"patterns": ["eu/#"]}}, not {given!r}')
    refuse_unknown("filter", given, KeyFilter.__annotations__)
    encoded = {name: _parts(name, parts) for name, parts in given.items() if parts is not None}
    # The server takes empty lists for no filter, but a caller who computed them expects no message.
    if given and not any(encoded.values()):
        raise ValueError("filter: its lists are empty: to select every message, pass {}")
    return encoded


def _parts(name: str, given: object) -> list[str]:
    if isinstance(given, Iterable) and not isinstance(given, str | bytes | Mapping):
        parts = list(given)
        if all(isinstance(part, str) for part in parts):
            return parts
    raise TypeError(f"filter: {name}: want a list of strings, not {given!r}")


def _span(name: str, value: object) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, bool) or not isinstance(value, int | float | timedelta):
        raise TypeError(f'{name}: want seconds, a timedelta or a text such as "2m", not {value!r}')
    return duration(value, name)


def _intended(name: str, known: Collection[str], likeness: float) -> str | None:
    name = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()
    name = re.sub(r"_(ms|s|secs?|seconds)$", "", name)
    close = difflib.get_close_matches(_SYNONYMS.get(name, name), known, 1, likeness)
    return close[0] if close else None


def refuse_unknown(what: str, given: Iterable[str], known: Collection[str]) -> None:
    """Raises a TypeError that names the right argument, if one of those given is unknown."""
    for name in given:
        if name not in known:
            right = _intended(name, known, 0.7)
            unit = ", in seconds" if name.endswith(("_ms", "Ms")) else ""
            hint = f"use {right!r}{unit}" if right else f"want one of {', '.join(known)}"
            raise TypeError(f"{what}: unknown argument {name!r}: {hint}")


def checked(function: Callable[P, T]) -> Callable[P, T]:
    """Makes a function's error for an unknown keyword name the right one."""
    parameters = inspect.signature(function).parameters.values()
    if any(p.kind is p.VAR_KEYWORD for p in parameters):
        return function
    known = [p.name for p in parameters if p.kind is not p.POSITIONAL_ONLY and p.name != "self"]

    @functools.wraps(function)
    def wrapper(*args: P.args, **kwargs: P.kwargs) -> T:
        if kwargs:
            refuse_unknown(function.__name__, kwargs, known)
        return function(*args, **kwargs)

    return wrapper
