# SPDX-License-Identifier: Apache-2.0
"""OpenTelemetry spans for pushes and handlers. Without that package, it does nothing."""

from __future__ import annotations

import contextlib
import functools
import importlib
from collections.abc import Iterator, Mapping
from types import SimpleNamespace
from typing import Any

from . import _fork
from ._errors import MargayError, Postpone
from ._types import Data, Message

_NO_SPAN = contextlib.nullcontext()


@functools.cache
def _otel() -> Any:
    """Returns the modules of the API, or None. They are slow to import, so that waits for a use."""
    try:
        names = "context", "propagate", "trace"
        with _fork.importing:
            api = {name: importlib.import_module(f"opentelemetry.{name}") for name in names}
    except ImportError:
        return None
    return SimpleNamespace(**api)


def with_context(headers: Mapping[str, Data] | None) -> Mapping[str, Data] | None:
    """Returns headers that hold the current trace context, instead of any earlier one."""
    added: dict[str, str] = {}
    if otel := _otel():
        otel.propagate.inject(added)
    if not added:
        return headers
    fields = {field.lower() for field in otel.propagate.get_global_textmap().fields}
    return {**{k: v for k, v in (headers or {}).items() if k.lower() not in fields}, **added}


def pushing(queue: str) -> contextlib.AbstractContextManager[None]:
    """Surrounds a push, from building its call until its result."""
    if not _otel():
        return _NO_SPAN
    return _span("push", queue, "PRODUCER", {"messaging.operation.type": "send"})


def processing(queue: str, group: str, message: Message) -> contextlib.AbstractContextManager[None]:
    """Surrounds a handler, in the trace of the message's push."""
    return _processing(queue, group, message) if _otel() else _NO_SPAN


@contextlib.contextmanager
def _processing(queue: str, group: str, message: Message) -> Iterator[None]:
    otel = _otel()
    carrier = {
        name.lower(): data.decode(errors="replace") for name, data in message.headers.items()
    }
    attributes = {
        "messaging.operation.type": "process",
        "messaging.consumer.group.name": group,
        "messaging.destination.partition.id": str(message.shard),
        "messaging.message.id": message.id,
        "margay.message.attempt": message.attempt,
    }
    token = otel.context.attach(otel.propagate.extract(carrier))
    try:
        with _span("process", queue, "CONSUMER", attributes):
            yield
    finally:
        otel.context.detach(token)


@contextlib.contextmanager
def _span(verb: str, queue: str, kind: str, attributes: Mapping[str, object]) -> Iterator[None]:
    trace = _otel().trace
    common = {
        "messaging.system.name": "margay",
        "messaging.operation.name": verb,
        "messaging.destination.name": queue,
    }
    with trace.get_tracer("margay").start_as_current_span(
        f"{verb} {queue}",
        kind=trace.SpanKind[kind],
        attributes={**common, **attributes},
        record_exception=False,
        set_status_on_exception=False,
    ) as span:
        try:
            yield
        except Postpone:  # it is no failure
            raise
        except BaseException as failure:
            code = failure.code if isinstance(failure, MargayError) else type(failure).__name__
            span.set_attribute("error.type", code)
            span.set_status(trace.StatusCode.ERROR)
            with contextlib.suppress(Exception):  # the exception's __str__ is the user's code
                span.record_exception(failure)
            raise
