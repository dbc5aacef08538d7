# SPDX-License-Identifier: Apache-2.0
"""The operations on logs. Each builds a call, which either client sends."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Generic

from typing_extensions import Unpack

from . import _trace
from ._errors import MargayError, Seconds, duration, instant, seconds
from ._http import Response
from ._options import LogSettings, encode_settings
from ._session import Call, Countdown, Query, Session, T, Write, check, segment
from ._types import (
    Ack,
    BatchAck,
    Data,
    Entry,
    Json,
    Lifetime,
    NewRecord,
    Value,
    ack_of,
    encode_line,
    entry_of,
    lifetime,
    to_bytes,
    value_bytes,
)

# The largest value that shares a request. A larger one would gain less than its encoding costs.
_MAX_SHARED = 16 << 10

# The shortest TTL that is not sent as 0, in seconds.
_MIN_TTL = 1e-6

# How often `create` tries to update a log that other callers keep changing.
_MAX_SET_ROUNDS = 100


def namespace_path(tenant: str, namespace: str) -> str:
    return f"/v1/tenants/{segment(tenant)}/namespaces/{segment(namespace)}"


class Log:
    """A stream, cache or queue, by its name: [[TENANT/]NAMESPACE/]NAME."""

    def __init__(self, session: Session, kind: str, name: str) -> None:
        levels = name.split("/")
        if len(levels) > 3:
            raise ValueError(f"name {name!r}: want name, namespace/name or tenant/namespace/name")
        defaults = [session.config.tenant, session.config.namespace]
        tenant, namespace, self.name = defaults[: 3 - len(levels)] + levels
        self.session = session
        self.given_name = name
        self.full_name = f"{tenant}/{namespace}/{self.name}"
        self.traced = kind == "queues"
        parent = namespace_path(tenant, namespace)
        self.collection = f"{parent}/{kind}"
        self.path = f"{self.collection}/{segment(self.name)}"
        # The route for records. A cache has none of its own, and a stream's takes any log.
        self.records = f"{parent}/streams/{segment(self.name)}/records"
        if kind == "queues":
            self.records = f"{self.path}/messages"

    def group(self, name: str) -> str:
        return f"{self.path}/groups/{segment(name)}"

    def write(
        self,
        call: Call[T],
        key: str | None,
        line: bytes = b"",
        read_line: Callable[[Json], object] = ack_of,
    ) -> Call[T]:
        call.write = Write(self.path, check_key(key), line, self.records, read_line=read_line)
        return call


def check_key(key: str | None) -> str | None:
    if key is not None and not re.fullmatch(r"[!-~]([ -~]{0,253}[!-~])?", key):
        raise ValueError(f"idempotency key {key!r}: want 1 to 255 printable ASCII characters")
    return key


@dataclass
class Page(Generic[T]):
    items: list[T]
    next: Call[Page[T]] | None
    incomplete: MargayError | None = None  # why the listing lacks items

    def following(self) -> Call[Page[T]] | None:
        """Returns the call for the next page. After the last, it raises `incomplete` if any."""
        if self.incomplete and not self.next:
            raise self.incomplete
        return self.next


def nothing(response: Response) -> None:
    check(response)


def post_json(path: str, body: Json, read: Callable[[Response], T]) -> Call[T]:
    headers = {"Content-Type": "application/json"}
    return Call("POST", path, read, body=json.dumps(body).encode(), headers=headers)


def pages(
    path: str, query: Query, item: Callable[[Json], T], cursor: str | None = None
) -> Call[Page[T]]:
    def read(response: Response) -> Page[T]:
        page = check(response).json()
        following = pages(path, query, item, page["next"]) if page.get("next") else None
        return Page([item(data) for data in page["items"]], following)

    return Call("GET", path, read, [*query, ("limit", 1000), ("cursor", cursor)])


def _span(value: Seconds | None) -> str | None:
    return None if value is None else duration(value)


def optional_bytes(data: Data | None) -> bytes | None:
    return None if data is None else to_bytes(data)


def create(log: Log, /, *, update: bool = False, **settings: Unpack[LogSettings]) -> Call[None]:
    """Makes sure that the log exists. `LogSettings` lists the settings, such as `shards=4`.

    If it exists and a given setting differs, the error is "already_exists". With `update`, the
    given settings replace the log's instead. Omitted limits then return to their defaults.
    """
    spec = {**encode_settings("create", settings, LogSettings), "name": log.name}
    if not update:
        return post_json(log.collection, spec, nothing)
    return _set(log, spec, _MAX_SET_ROUNDS)


def _set(log: Log, spec: Json, rounds: int) -> Call[None]:
    """Replaces only the version that it has read, so that a late attempt undoes no later change."""

    def found(response: Response) -> None:
        if response.status_code == 404:
            replacement.headers["If-None-Match"] = "*"
        else:
            replacement.headers["If-Match"] = f'"{check(response).json()["version"]}"'

    def replaced(response: Response) -> None:
        if response.status_code == 412 and rounds > 1:
            replacement.then = _set(log, spec, rounds - 1)
        else:
            nothing(response)

    replacement = replace(post_json(log.path, spec, replaced), method="PUT")
    return Call("GET", log.path, found, then=replacement)


def _calling(keep_reply: Seconds | None, reply_from: str | None) -> dict[str, str]:
    """Returns the parameters that make records calls."""
    given = {} if keep_reply is None else {"keep_reply": duration(keep_reply, "keep_reply")}
    if reply_from is not None:
        if not reply_from:
            raise ValueError("reply_from is empty: want the name of a group")
        given["reply_from"] = reply_from
    return given


class Deadline(float):
    """As a `ttl`, the seconds for which a caller waits. They bind only the group that replies."""


def publish(
    log: Log,
    /,
    value: Value,
    *,
    key: Data | None = None,
    headers: Mapping[str, Data] | None = None,
    delay: Seconds | None = None,
    at: datetime | None = None,
    ttl: Lifetime = None,
    priority: int = 0,
    shard_key: str | None = None,
    idempotency_key: str | None = None,
    keep_reply: Seconds | None = None,
    reply_from: str | None = None,
) -> Call[Ack]:
    """Stores a record durably, and once despite retries.

    A dict, list or number is stored as JSON.
    `shard_key`, or else `key`, selects the shard. Groups receive the record after `delay` or `at` a
    time with a time zone, and higher priorities (0 to 9) first. The `ttl` and the `delay` both
    count from when it is stored. Pass `idempotency_key` to deduplicate across processes.

    In a cache, the record needs a key. Its default `ttl` is the cache's; "none" overrides it.

    With `keep_reply`, the record is a call, whose outcome `Queue.reply` gets for that time after it
    has ended. `reply_from` names the group that replies, if several would receive the record.
    """
    calling = _calling(keep_reply, reply_from)
    countdown = None
    if isinstance(ttl, Deadline):
        duration(ttl)  # these raise now if a value is invalid
        _span(delay)
        countdown, ttl = Countdown(ttl, seconds(delay or 0)), None
    if log.traced:
        headers = _trace.with_context(headers)
    query: list[tuple[str, str | bytes | int | None]] = [
        ("key", optional_bytes(key)),
        ("shard_key", shard_key),
        ("delay", _span(delay)),
        ("at", None if at is None else instant(at)),
        ("ttl", lifetime(ttl)),
        ("priority", priority or None),
        *calling.items(),
    ]
    for name, data in (headers or {}).items():
        if ":" in name:
            raise ValueError(f"header {name!r}: only a batch can have a name with a colon")
        query.append(("header", name.encode() + b":" + to_bytes(data)))

    def read(response: Response) -> Ack:
        return ack_of(check(response).json())

    body, line = value_bytes(value), b""
    # A line would accept an empty key, which a lone request refuses.
    empty_key = (key is not None and not key) or shard_key == ""
    if idempotency_key is None and len(body) <= _MAX_SHARED and not empty_key:
        plain = all(given is None for _, given in query)
        line = encode_line(
            body if plain else NewRecord(body, key, headers, delay, ttl, priority, shard_key, at),
            calling,
        )
    call = Call("POST", log.records, read, query, body)
    call.reply_within = countdown
    return log.write(call, idempotency_key, line)


def _traced(given: NewRecord | Value) -> NewRecord:
    record = given if isinstance(given, NewRecord) else NewRecord(given)
    return replace(record, headers=_trace.with_context(record.headers))


def publish_batch(
    log: Log,
    /,
    records: Iterable[NewRecord | Value],
    *,
    idempotency_key: str | None = None,
    keep_reply: Seconds | None = None,
    reply_from: str | None = None,
) -> Call[BatchAck]:
    """Stores up to 10,000 records or 8 MiB in one request, each once despite retries.

    A batch is atomic within each shard, unless it has an `idempotency_key`. `keep_reply` and
    `reply_from` make every record a call.
    """
    if isinstance(records, str | bytes | dict):
        raise TypeError("want a list of records, not one value")
    if log.traced and _trace.with_context(None):
        records = map(_traced, records)
    # Each is encoded at once, because a generator may reuse its object.
    body = b"\n".join(map(encode_line, records))
    query = list(_calling(keep_reply, reply_from).items())

    def read(response: Response) -> BatchAck:
        if not body and response.status_code == 400:  # the gateway refuses an empty batch
            return BatchAck([])
        result = check(response).json()
        return BatchAck(result["ids"], result.get("tickets"))

    headers = {"Content-Type": "application/x-ndjson", "Prefer": "return=representation"}
    call = Call("POST", log.records, read, query, body, headers)
    return log.write(call, idempotency_key)


def get(log: Log, /, key: Data) -> Call[Entry | None]:
    """Returns the key's entry, without its headers, or None if the key is missing."""

    def read(response: Response) -> Entry | None:
        if response.status_code == 404 and "Margay-Version" in response.headers:
            return None  # otherwise the cache is missing
        expires = response.headers.get("Margay-Expires")
        return entry_of(key, response.content, _version(response), expires)

    raw = to_bytes(key)
    return Call("GET", log.path + "/key", read, [("key", raw)], lookup=(log.path, raw))


def _version(response: Response) -> int:
    return int(check(response).headers["Margay-Version"])


def _condition(version: int) -> dict[str, str]:
    return {"If-Match": f'"{version:d}"'} if version != 0 else {"If-None-Match": "*"}


def put(
    log: Log,
    /,
    key: Data,
    value: Value,
    *,
    ttl: Lifetime = None,
    idempotency_key: str | None = None,
) -> Call[int]:
    """Sets a key and returns its version. The default `ttl` is the cache's; "none" overrides it."""
    query = [("key", to_bytes(key)), ("ttl", lifetime(ttl))]
    body, line = value_bytes(value), b""
    if idempotency_key is None and len(body) <= _MAX_SHARED and key and _means_same_in_line(ttl):
        line = encode_line(NewRecord(body, key, ttl=ttl))  # a put is a publish with a key
    call = Call("PUT", log.path + "/key", _version, query, body)
    return log.write(call, idempotency_key, line, lambda result: result["offset"] + 1)


def _means_same_in_line(ttl: Lifetime) -> bool:
    """Rules out a TTL that may be sent as 0. A put refuses it, and a line would never expire."""
    if isinstance(ttl, str):
        return ttl == "none"
    return ttl is None or seconds(ttl) >= _MIN_TTL


def compare_and_set(
    log: Log,
    /,
    key: Data,
    value: Value,
    *,
    version: int,
    ttl: Lifetime = None,
    idempotency_key: str | None = None,
) -> Call[int | None]:
    """Sets a key only if it has `version`, which is 0 for a missing key.

    Returns the new version, or None if the key has another. If an attempt that got no response
    could still set the key, it raises an error with `may_have_happened` instead of returning None.
    """

    def read(response: Response) -> int | None:
        return None if response.status_code == 412 else _version(response)

    query = [("key", to_bytes(key)), ("ttl", lifetime(ttl))]
    call = Call("PUT", log.path + "/key", read, query, value_bytes(value), _condition(version))
    return log.write(call, idempotency_key)


def delete(
    log: Log, /, key: Data, *, version: int | None = None, idempotency_key: str | None = None
) -> Call[bool]:
    """Deletes a key, which need not exist. Returns false only if it does not have `version`."""

    def read(response: Response) -> bool:
        return response.status_code != 412 and check(response).is_success

    headers = {} if version is None else _condition(version)
    call = Call("DELETE", log.path + "/key", read, [("key", to_bytes(key))], None, headers)
    return log.write(call, idempotency_key)


def increment(
    log: Log,
    /,
    key: Data,
    by: int = 1,
    *,
    ttl: Lifetime = None,
    initial_ttl: Seconds | None = None,
    idempotency_key: str | None = None,
) -> Call[int]:
    """Adds to a key's number, once despite retries, and returns the sum. A missing key is 0.

    `ttl` restarts the key's lifetime. `initial_ttl` instead applies only if this increment creates
    the key, as a rate limit needs.
    """

    def read(response: Response) -> int:
        return int(check(response).json()["value"])

    query: Query = [
        ("key", to_bytes(key)),
        ("delta", by),
        ("ttl", lifetime(ttl)),
        ("initial_ttl", _span(initial_ttl)),
    ]
    call = Call("POST", log.path + "/increment", read, query)
    return log.write(call, idempotency_key)


def entries(
    log: Log, /, prefix: Data | None = None, *, pattern: str | None = None
) -> Call[Page[Entry]]:
    """Iterates over the entries in the byte order of their keys. `pattern` is like "a/+/c"."""
    query = [("prefix", optional_bytes(prefix)), ("pattern", pattern)]
    return pages(log.path + "/keys", query, Entry)
