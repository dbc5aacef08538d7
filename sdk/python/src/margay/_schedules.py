# SPDX-License-Identifier: Apache-2.0
"""The operations on a queue's schedules."""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Mapping
from datetime import datetime

from ._attempts import COMMAND_MEMORY
from ._calls import Log, Page, _span, check_key, namespace_path, nothing, pages, post_json
from ._errors import MargayError, Seconds
from ._http import Response
from ._session import Call, Session, check, command, segment
from ._types import Data, Json, Value, _Content, _encode, parse_time, value_bytes


class Schedule(_Content):
    """A schedule's state, and the value and headers of its messages.

    Attributes:
        queue: The name of its queue.
        every: The interval as the server spells it, such as "5m", or None with `cron`.
        ttl: The lifetime of each message, spelled likewise, or None.
        next: The next tick, or None in a pause.
        last: The latest tick that was pushed, or None.
        ticks: The number of ticks that were pushed, without manual runs.
        problem: Why ticks cannot be pushed, such as a full disk, or "".
        warning: Why the cron expression may not mean what its author meant, or "".
        withheld: The value and the headers are empty, because the key may not read the messages,
            or because `Client.schedules` has returned it.
    """

    def __init__(self, data: Json) -> None:
        self._data = {**data, "key": data["name"]}
        self.name: str = data["name"]
        self.queue: str = data.get("queue", "")
        self.cron: str | None = data.get("cron")
        self.zone: str | None = data.get("zone")
        self.every: str | None = data.get("every")
        self.ttl: str | None = data.get("ttl")
        self.priority: int = data.get("priority", 0)
        self.paused: bool = data["paused"]
        self.next: datetime | None = parse_time(data["next"]) if "next" in data else None
        self.last: datetime | None = parse_time(data["last"]) if "last" in data else None
        self.ticks: int = data["ticks"]
        self.problem: str = data.get("problem", "")
        self.warning: str = data.get("warning", "")
        self.withheld: bool = data.get("withheld", False)

    def __repr__(self) -> str:
        when = f"{self.cron!r} in {self.zone or 'UTC'}" if self.cron else f"every {self.every}"
        return (
            f"<Schedule {self.name} {when}, {'paused' if self.paused else f'next at {self.next}'}>"
        )


def _path(log: Log, name: str) -> str:
    return f"{log.path}/schedules/{segment(name)}"


def _of(log: Log, data: Json) -> Schedule:
    return Schedule({**data, "queue": log.name})


def _reader(log: Log) -> Callable[[Response], Schedule]:
    return lambda response: _of(log, check(response).json())


def _encoded(data: Data) -> Json:
    return dict(zip(("value", "encoding"), _encode(data), strict=True))


def _stable(value: Value) -> bytes:
    """Encodes equal JSON values alike, as the TypeScript client does, so they do not conflict."""
    raw = value_bytes(value)
    if not isinstance(value, dict | list | tuple):
        return raw
    text = json.dumps(json.loads(raw), separators=(",", ":"), sort_keys=True, ensure_ascii=False)
    return text.encode(errors="backslashreplace")  # half a surrogate pair stays escaped


def create_schedule(
    log: Log,
    /,
    name: str,
    value: Value,
    *,
    cron: str | None = None,
    zone: str | None = None,
    every: Seconds | None = None,
    headers: Mapping[str, Data] | None = None,
    ttl: Seconds | None = None,
    priority: int | None = None,
    update: bool = False,
) -> Call[Schedule]:
    """Makes the broker push `value` by a `cron` expression in a `zone`, or `every` interval.

    Each tick is pushed once and never early; after an outage, only the latest is. If the schedule
    exists, nothing changes, and a given setting that differs is a "conflict". With `update`, the
    given settings replace all of the schedule's instead. The default zone is UTC.
    """
    body: Json = {
        "cron": cron,
        "zone": zone,
        "every": _span(every),
        "ttl": _span(ttl),
        "priority": priority,
        **_encoded(_stable(value)),
    }
    if headers is not None:
        body["headers"] = [{"key": key, **_encoded(data)} for key, data in headers.items()]
    body = {field: given for field, given in body.items() if given is not None}
    if not update:
        return command(post_json(log.path + "/schedules", {**body, "name": name}, _reader(log)))
    call = post_json(_path(log, name), body, _reader(log))
    call.method = "PUT"
    return command(call)


def schedules(log: Log, /) -> Call[Page[Schedule]]:
    """Iterates over the queue's schedules by name."""
    return pages(log.path + "/schedules", (), lambda data: _of(log, data))


def all_schedules(
    session: Session, cursor: str | None = None, unreachable: tuple[Json, ...] = ()
) -> Call[Page[Schedule]]:
    """Returns the call for a page. `unreachable` has the queues that earlier pages left out."""

    def read(response: Response) -> Page[Schedule]:
        body = check(response).json()
        missing = (*unreachable, *body["unreachable"])
        page = Page([Schedule({**data, "withheld": True}) for data in body["items"]], None)
        if body.get("next"):
            page.next = all_schedules(session, body["next"], missing)
        elif causes := {each["queue"]: each["error"] for each in missing}:
            message = f"list schedules: these queues are unreachable: {', '.join(causes)}"
            page.incomplete = MargayError("unavailable", message, retryable=True)
            page.incomplete.details = causes
        return page

    path = namespace_path(session.config.tenant, session.config.namespace) + "/schedules"
    return Call("GET", path, read, [("limit", 1000), ("cursor", cursor)])


def get_schedule(log: Log, /, name: str) -> Call[Schedule]:
    """Returns a schedule, or raises "not_found"."""
    return Call("GET", _path(log, name), _reader(log))


def pause_schedule(log: Log, /, name: str) -> Call[Schedule]:
    """Stops a schedule's ticks."""
    return command(Call("POST", _path(log, name) + "/pause", _reader(log)))


def resume_schedule(log: Log, /, name: str) -> Call[Schedule]:
    """Resumes a schedule, without the ticks of its pause."""
    return command(Call("POST", _path(log, name) + "/resume", _reader(log)))


def run_schedule(log: Log, /, name: str, *, idempotency_key: str | None = None) -> Call[str]:
    """Pushes a schedule's message now, once despite retries, and returns its id.

    Calls with one `idempotency_key` push once within the queue's dedup window. An error has a key.
    """

    def read(response: Response) -> str:
        return str(check(response).json()["id"])

    # It is no command, because a shard remembers only its success.
    call = Call("POST", _path(log, name) + "/run", read)
    call.headers["Idempotency-Key"] = check_key(idempotency_key) or secrets.token_hex(16)
    call.retry_for = min(log.session.config.retry_for, COMMAND_MEMORY)
    return call


def delete_schedule(log: Log, /, name: str) -> Call[None]:
    """Deletes a schedule, or raises "not_found". Its messages stay in the queue."""
    return command(Call("DELETE", _path(log, name), nothing))
