# SPDX-License-Identifier: Apache-2.0
"""The operations on a queue's groups and on single messages. Each builds a call."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime

from typing_extensions import Unpack

from ._calls import Log, Page, nothing, pages, post_json
from ._errors import MargayError, Seconds, duration, from_response, instant
from ._http import Response
from ._options import GroupSettings, Throttle, encode_settings, encode_throttle
from ._session import Call, Query, check, command
from ._types import DeadLetter, Depth, Json, MessageState, Unmatched, parse_time

logger = logging.getLogger("margay")


def create_group(
    log: Log,
    /,
    group: str,
    *,
    start: str = "earliest",
    update: bool = False,
    **settings: Unpack[GroupSettings],
) -> Call[None]:
    """Makes sure that a group exists. `GroupSettings` lists the settings.

    If it exists and a given setting differs, the error is "conflict". With `update`, the given
    settings replace the group's instead, and omitted ones return to their defaults.
    The group keeps its position, and stays paused if it is. It also keeps its filter, its
    `delete_after` and its throttle, unless they are given: `filter={}`, `delete_after=0` and
    `throttle={}` remove them.

    `start` is "earliest", "latest" or an RFC 3339 time. A queue keeps each message until every
    group whose filter selects it has settled it. Its setting `unmatched` decides on the messages
    that no group selects.
    """
    encoded = encode_settings("create_group", settings, GroupSettings)
    spec = {"name": group, "from": start, "settings": encoded}
    create = command(post_json(log.path + "/groups", spec, nothing))
    if not update:
        return create

    def exists(response: Response) -> None:
        if not response.is_success and from_response(response).code != "conflict":
            nothing(response)

    # Update even without a conflict: an interrupted update may have reached only some shards.
    put = replace(post_json(log.group(group) + "/settings", encoded, nothing), method="PUT")
    return replace(create, read=exists, then=command(put))


def set_throttle(log: Log, /, group: str, **limits: Unpack[Throttle]) -> Call[None]:
    """Replaces the group's throttle, and keeps its other settings. `Throttle` lists the limits.

    Without limits, it removes the throttle. Running workers follow from their next message on.
    """
    patch = {"throttle": encode_throttle(limits)}
    call = post_json(log.group(group) + "/settings", patch, nothing)
    return command(replace(call, method="PATCH"))


def unmatched(log: Log, /) -> Call[Unmatched]:
    """Counts the messages that no group has selected. It needs `consume` or `manage`."""

    def read(response: Response) -> Unmatched:
        logs = check(response).json()["items"]
        if not logs:
            raise MargayError("not_found", f"count the messages of {log.full_name}: no such queue")
        if not (usage := logs[0].get("usage")):
            message = f"count the messages of {log.full_name}: the credential may not read them all"
            raise MargayError("permission_denied", message)
        exact = usage["state"] == "current" and not usage.get("unmatched_is_estimate")
        return Unmatched(usage.get("unmatched", 0), usage.get("dropped", 0), exact)

    return Call("GET", "/v1/logs", read, [("usage", "true"), ("log", log.full_name)])


def depth(log: Log, /, group: str) -> Call[Depth]:
    """Counts the group's unsettled messages."""

    def read(response: Response) -> Depth:
        d = check(response).json()
        return Depth(d["ready"], d["delayed"], d["in_flight"], d["dead"], d["exact"], d["paused"])

    return Call("GET", log.group(group) + "/depth", read)


def pause(log: Log, /, group: str) -> Call[None]:
    """Stops the group's deliveries until `resume`. Messages that workers hold are finished."""
    return command(Call("POST", log.group(group) + "/pause", nothing))


def resume(log: Log, /, group: str) -> Call[None]:
    """Restarts the group's deliveries."""
    return command(Call("POST", log.group(group) + "/resume", nothing))


def checked_id(id: str) -> str:
    if not isinstance(id, str) or not re.fullmatch(r"[0-9]+/[0-9]+", id):
        raise ValueError(f"message id {id!r}: want SHARD/OFFSET, such as the id of a push's result")
    return id


def _count(response: Response) -> int:
    return int(check(response).json()["count"])


def state(log: Log, /, group: str, id: str) -> Call[MessageState]:
    """Returns a message's state in the group. An id that was never pushed is "not_found"."""

    def read(response: Response) -> MessageState:
        m = check(response).json()
        due = parse_time(m["due"]) if "due" in m else None
        worker, error = m.get("worker", ""), m.get("error", "")
        return MessageState(m["id"], m["state"], m["attempts"], due, worker, error)

    return Call("GET", f"{log.group(group)}/messages/{checked_id(id)}", read)


def cancel(log: Log, /, id: str, *, group: str | None = None) -> Call[int]:
    """Settles a waiting message for `group`, or for every group. Returns the number of groups.

    If no group can cancel it, the error is "conflict" while a worker has the message, and
    "not_found" once it is settled or dead.
    """
    path = f"{log.path}/messages/{checked_id(id)}/cancel"
    return command(Call("POST", path, _count, [("group", group)]))


def reschedule(
    log: Log,
    /,
    id: str,
    *,
    delay: Seconds | None = None,
    at: datetime | None = None,
    group: str | None = None,
) -> Call[int]:
    """Makes a waiting message due after `delay`, or `at` a time. Otherwise it is like `cancel`."""
    query: Query
    if delay is not None and at is None:
        query = [("delay", duration(delay, "delay"))]
    elif isinstance(at, datetime) and at.tzinfo and delay is None:
        query = [("at", instant(at))]
    else:
        raise TypeError("reschedule: want either a delay, or at as a datetime with a time zone")
    path = f"{log.path}/messages/{checked_id(id)}/reschedule"
    return command(Call("POST", path, _count, [*query, ("group", group)]))


def purge(log: Log, /) -> Call[int]:
    """Deletes every message that was pushed before the call, and returns their number.

    That includes delayed, in-flight and dead ones, for all groups. Groups and schedules stay.
    If the number is an estimate, a warning is logged.
    """
    path = log.path + "/purge"

    def counted(response: Response) -> int:
        count = _count(response)
        estimated = response.json().get("count_is_estimate")

        def purged(response: Response) -> int:
            check(response)
            if estimated:
                logger.warning("the number of purged messages, %d, is an estimate", count)
            return count

        # With fixed ends, a repeat or a late copy deletes no later message.
        ends = [("before", response.json()["before"])]
        plan.then = Call("POST", path, purged, ends)
        return count

    plan = Call("POST", path, counted, [("dry_run", "true")])
    return plan


def dead_letters(log: Log, /, group: str) -> Call[Page[DeadLetter]]:
    """Iterates over the messages that the group no longer delivers."""
    return pages(log.group(group) + "/dead-letters", (), DeadLetter)


def _selection(ids: Iterable[str] | None, all: bool) -> Json:
    if isinstance(ids, str) or (ids is None) != all:
        raise TypeError("want either a list of message ids, or all=True")
    return {"all": True} if ids is None else {"ids": [checked_id(id) for id in ids]}


def _change_dead(path: str, body: Json) -> Call[int]:
    def read(response: Response) -> int:
        if body.get("ids") == [] and response.status_code == 400:  # an empty list is refused
            return 0
        return _count(response)

    return command(post_json(path, body, read))


def redrive(
    log: Log, /, group: str, ids: Iterable[str] | None = None, *, all: bool = False, rate: int = 0
) -> Call[int]:
    """Delivers the given dead letters, or `all`, again with fresh attempts. Returns their number.

    `rate` limits them to that many per second.
    """
    body = {**_selection(ids, all), "rate": rate}
    return _change_dead(log.group(group) + "/dead-letters/redrive", body)


def discard(
    log: Log, /, group: str, ids: Iterable[str] | None = None, *, all: bool = False
) -> Call[int]:
    """Settles the given dead letters, or `all`, and returns their number. See also `redrive`."""
    return _change_dead(log.group(group) + "/dead-letters/discard", _selection(ids, all))
