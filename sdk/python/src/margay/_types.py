# SPDX-License-Identifier: Apache-2.0
"""Records, messages and entries, and their JSON forms."""

from __future__ import annotations

import base64
import contextlib
import json
import reprlib
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from json.encoder import encode_basestring
from typing import Any, Literal

from ._errors import Seconds, duration, instant

Data = str | bytes
"""A key, a value or a header's value. Text is stored as UTF-8."""

Value = Data | dict[str, Any] | list[Any] | tuple[Any, ...] | int | float
"""A value. Text and bytes are stored as they are, and anything else as JSON."""

Json = dict[str, Any]

Lifetime = Seconds | Literal["none"] | None
"""A TTL. "none" means no expiry, and None leaves it to a cache's default."""


def lifetime(ttl: Lifetime) -> str | None:
    """Formats a TTL for the gateway."""
    return ttl if ttl is None or isinstance(ttl, str) else duration(ttl)


def to_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode("utf-8", "surrogateescape")  # so that a key that was read can be written
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"want str or bytes, not {type(data).__name__}; encode it, as with json.dumps")


def value_bytes(value: Value) -> bytes:
    if isinstance(value, dict | list | tuple | int | float):
        # Other languages cannot parse NaN.
        return json.dumps(value, separators=(",", ":"), allow_nan=False).encode()
    if isinstance(value, str | bytes | bytearray | memoryview):
        return to_bytes(value)
    raise TypeError(f"want str or bytes, or a dict, list or number, not {type(value).__name__}")


def _encode(data: Data) -> tuple[str, str]:
    raw = to_bytes(data)
    try:
        return raw.decode(), "text"
    except UnicodeDecodeError:
        return base64.b64encode(raw).decode(), "base64"


def _decode(text: str, encoding: str | None) -> bytes:
    return base64.b64decode(text) if encoding == "base64" else text.encode()


def parse_time(text: str) -> datetime:
    """Reads an RFC 3339 time in UTC. Python 3.10 accepts neither a Z nor nine decimals."""
    whole, _, fraction = text.removesuffix("Z").partition(".")
    return datetime.fromisoformat(f"{whole}.{fraction[:6]:0<6}+00:00")


@dataclass(frozen=True)
class NewRecord:
    """A record or message of a batch. The fields are those of `Stream.publish`."""

    value: Value
    key: Data | None = None
    headers: Mapping[str, Data] | None = None
    delay: Seconds | None = None
    ttl: Lifetime = None
    priority: int = 0
    shard_key: str | None = None
    at: datetime | None = None


def encode_line(record: NewRecord | Value, more: Mapping[str, str | None] | None = None) -> bytes:
    """Returns a record as a line of NDJSON. A NewRecord may have `more` fields."""
    if not isinstance(record, NewRecord):
        text, encoding = _encode(value_bytes(record))
        return f'{{"value":{encode_basestring(text)},"encoding":"{encoding}"}}'.encode()
    line: Json = {"priority": record.priority or None, "shard_key": record.shard_key}
    line.update(more or {})
    line["value"], line["encoding"] = _encode(value_bytes(record.value))
    if record.key is not None:
        line["key"], line["key_encoding"] = _encode(record.key)
    for name, data in (record.headers or {}).items():
        value, encoding = _encode(data)
        line.setdefault("headers", []).append({"key": name, "value": value, "encoding": encoding})
    line["delay"] = None if record.delay is None else duration(record.delay)
    line["ttl"] = lifetime(record.ttl)
    if record.at is not None:
        line["at"] = instant(record.at)
    given = {name: value for name, value in line.items() if value is not None}
    return json.dumps(given, ensure_ascii=False, separators=(",", ":")).encode()


@dataclass(frozen=True)
class Ack:
    """Where a record is stored. `duplicate` is true if an earlier attempt had stored it."""

    shard: int
    offset: int
    duplicate: bool

    @property
    def id(self) -> str:
        """SHARD/OFFSET, which is the `id` of the message that a worker receives."""
        return f"{self.shard}/{self.offset}"

    @property
    def ticket(self) -> str:
        """Names a call for `Queue.reply`, even after a restore. It is "" for any other record."""
        return ""


@dataclass(frozen=True)
class CallAck(Ack):
    """The `Ack` of a call. Only here is the ticket a field, so `asdict` of the others omits it."""

    ticket: str = ""


def ack_of(result: Json) -> Ack:
    stored = result["shard"], result["offset"], result["duplicate"]
    return CallAck(*stored, result["ticket"]) if "ticket" in result else Ack(*stored)


class BatchAck:
    """The result of a batch that is stored.

    Attributes:
        ids: Each record's `Ack.id`, in the batch's order.
        tickets: For calls, each one's `Ack.ticket`.
    """

    def __init__(self, ids: list[str], tickets: list[str] | None = None) -> None:
        self.ids = ids
        self.tickets = tickets or []

    def __repr__(self) -> str:
        return f"<BatchAck ids={reprlib.repr(self.ids)}>"


@dataclass(frozen=True)
class MessageState:
    """A message's state in a group.

    Attributes:
        state: "settled" means acked, cancelled, discarded, expired or deleted.
        attempts: The failed attempts so far, or 0 once the message is settled.
        due: When a delayed message is due.
        worker: The name of the worker that holds a message in flight.
        error: Why the last attempt failed, unless the message is in flight.
    """

    id: str
    state: Literal["ready", "delayed", "in_flight", "dead", "settled"]
    attempts: int
    due: datetime | None
    worker: str
    error: str


@dataclass(frozen=True)
class Depth:
    """A group's unsettled messages. Unless `exact`, some delayed ones may count as ready."""

    ready: int
    delayed: int
    in_flight: int
    dead: int
    exact: bool
    paused: bool


@dataclass(frozen=True)
class Unmatched:
    """A queue's messages that no group has selected.

    Attributes:
        kept: Those that wait for a group that selects them.
        dropped: Those that the setting `unmatched="drop"` has ever dropped.
        exact: False while a broker is still counting, or if one has not reported.
    """

    kept: int
    dropped: int
    exact: bool


class _Content:
    """The key, value and headers of a gateway's JSON object."""

    def __init__(self, data: Json) -> None:
        self._data = data

    @property
    def key_bytes(self) -> bytes:
        """The key, or no bytes if there is none."""
        return _decode(self._data.get("key") or "", self._data.get("key_encoding"))

    @property
    def key(self) -> str:
        """The key as text. Bytes that are not UTF-8 are escaped as in `os.fsdecode`."""
        return self.key_bytes.decode("utf-8", "surrogateescape")

    @property
    def value(self) -> bytes:
        """The value, or no bytes if there is none."""
        return _decode(self._data.get("value") or "", self._data.get("encoding"))

    @property
    def text(self) -> str:
        """The value as text. Raises UnicodeDecodeError if it is not UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Parses the value as JSON."""
        return json.loads(self.value)

    @property
    def headers(self) -> dict[str, bytes]:
        """The headers. If a name is repeated, its last value counts."""
        headers = self._data.get("headers", ())
        return {h["key"]: _decode(h.get("value", ""), h.get("encoding")) for h in headers}

    def __repr__(self) -> str:
        return f"<{type(self).__name__} key={self.key!r} value={self.value[:60]!r}>"


class Record(_Content):
    """A record of a stream."""

    def __init__(self, data: Json) -> None:
        self._data = data
        self.shard: int = data["shard"]
        self.offset: int = data["offset"]

    @property
    def tombstone(self) -> bool:
        """Whether the record deletes its key."""
        return self._data["value"] is None

    @property
    def append_time(self) -> datetime:
        return parse_time(self._data["append_time"])

    @property
    def gap(self) -> range | None:
        """The offsets before this record that were lost, for example to retention."""
        gap = self._data.get("gap")
        return range(gap["from"], gap["to"]) if gap else None

    @property
    def schedule(self) -> str | None:
        """The name of the schedule that has pushed the record, if any."""
        name = self.headers.get("margay-schedule")
        return name.decode(errors="replace") if name else None

    @property
    def tick(self) -> datetime | None:
        """When that schedule was due, with the UTC offset of its time zone."""
        text = self.headers.get("margay-tick", b"").decode(errors="replace").replace("Z", "+00:00")
        with contextlib.suppress(ValueError):  # any publisher can set the header
            return datetime.strptime(text, f"%Y-%m-%dT%H:%M:%S{'.%f' if '.' in text else ''}%z")
        return None


class Message(Record):
    """A delivery of a queue's message.

    Attributes:
        id: SHARD/OFFSET, the same in every delivery. After a loss, such as a restore, a new message
            can have the id of a lost one.
        attempt: The number of this attempt, from 1.
        claim_lost: Becomes true if the claim has ended. Another worker may then have the message.
    """

    def __init__(self, data: Json) -> None:
        super().__init__(data)
        self.id: str = data["id"]
        self.attempt: int = data["attempt"]
        self.claim_lost = False

    @property
    def dedup_id(self) -> str:
        """The same in every delivery to this group, and new if `id` is reused.

        Use it as the `idempotency_key` of a result.
        """
        return str(self._data["dedup_id"])


class Reply(_Content):
    """The result of a call that a worker has acked. Read it as `value`, `text` or `json()`.

    Attributes:
        id: The id of the call's message.
        ticket: Names the call for `Queue.reply`.
        state: "acked" if the worker gave no reply, which differs from an empty one.
    """

    def __init__(self, data: Json) -> None:
        self._data = data
        self.id: str = data["id"]
        self.ticket: str = data["ticket"]
        self.state: Literal["replied", "acked"] = data["state"]

    def __repr__(self) -> str:
        return f"<Reply id={self.id} state={self.state} value={self.value[:60]!r}>"


class DeadLetter(_Content):
    """A message that a group no longer delivers. `error` is what its last handler raised."""

    def __init__(self, data: Json) -> None:
        self._data = data
        self.id: str = data["id"]
        self.attempts: int = data["attempts"]
        self.reason: Literal["attempts", "rejected", "expired"] = data["reason"]
        self.error: str = data.get("error", "")


class Entry(_Content):
    """A key of a cache. Pass `version` to `Cache.compare_and_set`."""

    def __init__(self, data: Json) -> None:
        self._data = data
        self.version: int = data.get("version", 0)

    @property
    def expires(self) -> datetime | None:
        return parse_time(self._data["expires"]) if self._data.get("expires") else None


def found_entry(key: bytes, item: Json) -> Entry:
    """Returns the entry in a response for several keys, whose items lack their keys."""
    item["key"], item["key_encoding"] = _encode(key)
    return Entry(item)


def entry_of(key: Data, value: bytes, version: int, expires: str | None) -> Entry:
    data: Json = {"version": version, "expires": expires}
    data["key"], data["key_encoding"] = _encode(key)
    data["value"], data["encoding"] = _encode(value)
    return Entry(data)


class Change(Entry):
    """An event of a watch.

    On "reset", discard all keys: the current ones follow as puts, and then "snapshot_complete".
    Those two kinds have no key.
    """

    def __init__(self, data: Json) -> None:
        super().__init__(data)
        self.kind: Literal["put", "deleted", "expired", "reset", "snapshot_complete"]
        self.kind = data["change"]
