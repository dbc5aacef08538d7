# SPDX-License-Identifier: Apache-2.0
"""The asyncio client. It has the operations of the blocking one, as coroutines."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any, Concatenate, Generic, ParamSpec

from typing_extensions import Self, Unpack

from . import (
    _calls,
    _closing,
    _config,
    _feed,
    _groups,
    _handlers,
    _replies,
    _schedules,
    _trace,
    _work,
)
from ._aio_awaiter import Awaiter
from ._aio_getter import Getter
from ._aio_pool import Connection, Pool
from ._aio_writer import Writer
from ._attempts import FAILURES, Attempts
from ._errors import MargayError, Seconds, seconds
from ._options import checked
from ._session import Call, Session, T
from ._types import Message, Reply, Value

__all__ = ["Cache", "Client", "Queue", "Stream", "Subscription", "Worker", "connect"]

P = ParamSpec("P")


def connect(**options: Unpack[_config.Options]) -> Client:
    """Returns a client for the current context, or as `Options` describes. It sends nothing yet."""
    return Client(_config.resolve(options))


class Client:
    """A pool of connections to a gateway. Each event loop and process gets its own."""

    def __init__(self, config: _config.Config) -> None:
        self._session = Session(config)
        self._http = Pool(config.verify, config.timeout)
        self._writer = Writer(self._session, self._send)
        self._getter = Getter(self._session, self._send)
        self._awaiter = Awaiter(functools.partial(self._send, urgent=True))  # its polls are few
        self._workers = _closing.Workers()

    def stream(self, name: str) -> Stream:
        return Stream(self, _calls.Log(self._session, "streams", name))

    def cache(self, name: str) -> Cache:
        return Cache(self, _calls.Log(self._session, "caches", name))

    def queue(self, name: str) -> Queue:
        return Queue(self, _calls.Log(self._session, "queues", name))

    def schedules(self) -> AsyncIterator[_schedules.Schedule]:
        """Like `margay.Client.schedules`."""
        return self._items(_schedules.all_schedules(self._session))

    async def aclose(self) -> None:
        """Like `margay.Client.close`: it first lets the client's workers settle their messages."""
        if not self._workers.stop(time.monotonic()):
            return
        try:
            while self._workers.settling(time.monotonic()):  # noqa: ASYNC110 - see POLL
                await asyncio.sleep(_closing.POLL)
        finally:
            await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _items(self, call: Call[_calls.Page[T]] | None) -> AsyncIterator[T]:
        while call:
            page = await self._send(call)
            for item in page.items:
                yield item
            call = page.following()

    async def _send(self, call: Call[T], urgent: bool = False) -> T:
        """Sends a call with retries. An urgent one takes no slot: claims would expire meanwhile."""
        attempts = Attempts(self._session, call, time.monotonic())

        async def attempt() -> T:
            return attempts.read(await self._http.send(attempts.request()))

        while True:
            try:
                if urgent:
                    return await attempt()
                return await self._http.slots(call.method).run(attempts, attempt)
            except FAILURES as failure:
                await asyncio.sleep(attempts.pause(failure, time.monotonic()))


class Subscription(Generic[T]):
    """An iterator over records or changes, for one task. Close it, or use `async with`.

    It connects on entering `async with` or on the first iteration, and delivers every later write.
    An iteration may be cancelled, as by `asyncio.wait_for`, and then continued.
    """

    def __init__(self, client: Client, feed: _feed.Feed[T]) -> None:
        self._client = client
        self._feed = feed
        self._connection: Connection | None = None
        self._read: asyncio.Future[bytes | None] | None = None

    @property
    def position(self) -> str | None:
        """The position after the last item. Pass it as `start` to resume there."""
        return self._feed.position

    async def __aenter__(self) -> Self:
        try:
            while not self._feed.ready and not self._feed.closed:
                await self._step()
        except asyncio.CancelledError:
            await self._disconnect()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._feed.closed:
            if (item := self._feed.take()) is not None:
                return item
            await self._step()
        raise StopAsyncIteration

    async def commit(self) -> None:
        """Stores a durable subscription's position now, including the current record."""
        while self._feed.must_commit():
            await self._step()

    async def aclose(self) -> None:
        """Commits the records that count as processed, and disconnects."""
        self._leave_inherited()
        try:
            if call := self._feed.close():
                await self._client._send(call, urgent=True)
        except MargayError as error:
            _feed.logger.warning("the last commit failed, so records may repeat: %s", error)
        finally:
            await self._disconnect()

    async def _step(self) -> None:
        feed = self._feed
        self._leave_inherited()
        try:
            if self._connection is None:
                await self._connect()
            elif call := feed.due_commit(time.monotonic()):
                await self._client._send(call, urgent=True)
            elif not feed.advance():
                # Cancelling the read could close the connection, which the last commit needs.
                read = self._read = self._read or asyncio.ensure_future(self._connection.read())
                await asyncio.wait([read])
                self._read = None
                if not feed.closed:
                    feed.receive(read.result())
        except FAILURES as failure:
            await self._disconnect()
            await asyncio.sleep(feed.pause(failure))

    async def _connect(self) -> None:
        response, connection = await self._client._http.open(self._feed.opening())
        try:
            while not response.is_success and (part := await connection.read()) is not None:
                response.content += part
            self._feed.opened(response)
        except BaseException:  # the iteration may be cancelled, and then continued
            self._client._http.discard(connection)
            raise
        self._connection = connection

    def _leave_inherited(self) -> None:
        """Forgets the connection of another event loop, or from before a fork."""
        if self._connection is not None and not self._client._http.owns(self._connection):
            if self._read is not None and self._read.done() and not self._read.cancelled():
                self._read.exception()  # closing the client has failed it; asyncio would log that
            self._connection = self._read = None
            self._feed.disconnected()

    async def _disconnect(self) -> None:
        read, connection = self._read, self._connection
        self._read = self._connection = None
        if read is not None:
            read.cancel()
        if connection is not None:
            self._client._http.discard(connection)
        if read is not None:
            await asyncio.gather(read, return_exceptions=True)


class Worker:
    """Calls a handler for a group's messages, in tasks. See `Queue.worker`."""

    def __init__(
        self,
        client: Client,
        work: _work.Work,
        handler: Callable[[Message], Awaitable[object]],
        replies: bool = False,
    ) -> None:
        self._client = client
        self._work = work
        self._handler = handler
        self._replies = replies
        self._wake = asyncio.Event()
        self._available = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._cancelled = False  # `run` was cancelled
        self._exited = False  # a handler has raised SystemExit
        self._ended = False

    async def run(self) -> None:
        """Works until `stop`, a cancellation or a lasting error, and then stops cleanly.

        A second cancellation also cancels the handlers, and leaves their claims to expire.
        """
        self._work.start()
        wake = functools.partial(self._wake_on, asyncio.get_running_loop())
        self._client._workers.add(self._work, wake)
        for _ in range(self._work.concurrency):
            self._spawn(self._handle())
        try:
            await self._dispatch()
        except asyncio.CancelledError:
            self._cancelled = True
            self.stop()
            await self._dispatch()
            raise
        finally:
            self._ended = True
            for task in self._tasks:
                task.cancel()
            # Before the wait, which a handler that ignores its cancellation can prolong.
            if self._client._workers.remove(self._work):
                await self._client._http.aclose()
            await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._work.error:
            raise self._work.error

    def stop(self, grace: Seconds = _work.DEFAULT_GRACE) -> None:
        """Makes `run` return once the running handlers have finished and everything is settled.

        Messages that have not started are released. So are those whose handlers outlast `grace`,
        which are cancelled. It does not wait. Call it on the loop, as `add_signal_handler` does.
        `Client.aclose` waits.
        """
        _closing.stop_worker(self._work, time.monotonic() + seconds(grace))
        self._wake.set()

    def _wake_on(self, loop: asyncio.AbstractEventLoop) -> bool:
        """Wakes the dispatcher from any thread, and reports whether its loop is running."""
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(self._wake.set)
        return loop.is_running()

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _send(self, job: _work.Job) -> None:
        """Sends a request, and repeats it if its task is cancelled.

        `asyncio.run` cancels every task at its end, even one that has not begun. The dispatcher
        waits for the request, and its messages would lose an attempt without it.
        """

        def repeat(task: asyncio.Task[None]) -> None:
            if task.cancelled() and not self._ended:
                self._send(job)

        self._spawn(self._request(job)).add_done_callback(repeat)

    async def _dispatch(self) -> None:
        work, loop = self._work, asyncio.get_running_loop()
        while True:
            self._wake.clear()
            now = time.monotonic()
            for job in work.due(now):
                self._send(job)
            if work.waiting:
                self._available.set()
            if work.finished:
                return
            timer = loop.call_later(work.wake_at - now, self._wake.set)
            await self._wake.wait()
            timer.cancel()

    async def _request(self, job: _work.Job) -> None:
        result: object
        try:
            result = await self._client._send(job.call, urgent=True)
        except Exception as error:
            result = error
        except (KeyboardInterrupt, SystemExit):  # a signal interrupted this task, and ends the loop
            self._send(job)
            raise
        job.done(result, time.monotonic())
        self._wake.set()

    async def _handle(self) -> None:
        task = asyncio.current_task()
        assert task
        _closing.enter_runner(self._work)
        while not self._ended and not self._work.stopping:
            if (claim := self._work.take(time.monotonic(), self._wake.set)) is None:
                self._available.clear()
                await self._available.wait()
                continue
            claim.cancel = task.cancel
            outcome = _handlers.LOST
            try:
                outcome = await self._attempt(claim)
            except KeyboardInterrupt:
                outcome = _handlers.RELEASE
                raise
            except SystemExit as failure:
                outcome = _handlers.failed(self._work.log, claim.message, failure)
                self._exited = True
                raise
            finally:
                if self._work.finish(claim, outcome, time.monotonic()):
                    self._wake.set()
            if claim.timed_out and not self._ended:
                # This task may still count as cancelled, which would confuse the next handler.
                self._spawn(self._handle())
                return
            await asyncio.sleep(0)  # a handler that never waits must not block the requests

    async def _attempt(self, claim: _work.Claim) -> _handlers.Outcome:
        try:
            with self._work.span(claim.message):
                result: object = self._handler(claim.message)
                if inspect.isawaitable(result):
                    result = await result
                return _handlers.replied(result) if self._replies else _handlers.ACK
        except (KeyboardInterrupt, SystemExit, GeneratorExit):
            raise  # these end the event loop
        except asyncio.CancelledError as raised:
            cancellation = raised  # judged below, because here `unwinding` would see it
        except BaseException as failure:
            return _handlers.failed(self._work.log, claim.message, failure)
        await asyncio.sleep(0)  # if all tasks were cancelled, `run` notices it meanwhile
        if not self._cancelled:  # it came from the time limit, or a task that the handler awaits
            return _handlers.failed(self._work.log, claim.message, cancellation)
        # The event loop is ending. If an exception ends it, any running job may be the cause,
        # unless another handler is known to be.
        if _closing.unwinding() and not self._exited:
            return _handlers.LOST
        return _handlers.RELEASE


class _Handle:
    def __init__(self, client: Client, log: _calls.Log) -> None:
        self._client = client
        self._log = log


def _once(
    build: Callable[Concatenate[_calls.Log, P], Call[T]],
    span: Callable[[str], contextlib.AbstractContextManager[object]] = contextlib.nullcontext,
) -> Callable[Concatenate[_Handle, P], Coroutine[Any, Any, T]]:
    build = checked(build)

    async def method(self: _Handle, /, *args: P.args, **kwargs: P.kwargs) -> T:
        with span(self._log.given_name):
            call = build(self._log, *args, **kwargs)
            if call.lookup:
                return await self._client._getter.get(call)
            result = await self._client._writer.send(call)
            while call.then:
                call = call.then
                result = await self._client._writer.send(call)
            return result

    functools.update_wrapper(method, build)
    return method


def _paged(
    build: Callable[Concatenate[_calls.Log, P], Call[_calls.Page[T]]],
) -> Callable[Concatenate[_Handle, P], AsyncIterator[T]]:
    build = checked(build)

    async def method(self: _Handle, /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        async for item in self._client._items(build(self._log, *args, **kwargs)):
            yield item

    functools.update_wrapper(method, build)
    return method


def _live(
    build: Callable[Concatenate[_calls.Log, P], _feed.Feed[T]],
) -> Callable[Concatenate[_Handle, P], Subscription[T]]:
    build = checked(build)

    def method(self: _Handle, /, *args: P.args, **kwargs: P.kwargs) -> Subscription[T]:
        return Subscription(self._client, build(self._log, *args, **kwargs))

    functools.update_wrapper(method, build)
    return method


class Stream(_Handle):
    """A log that is read in order."""

    create = _once(_calls.create)
    publish = _once(_calls.publish)
    publish_batch = _once(_calls.publish_batch)
    subscribe = _live(_feed.subscribe)


class Cache(_Handle):
    """A log that is read by key."""

    create = _once(_calls.create)
    get = _once(_calls.get)
    put = _once(_calls.put)
    compare_and_set = _once(_calls.compare_and_set)
    delete = _once(_calls.delete)
    increment = _once(_calls.increment)
    list = _paged(_calls.entries)
    watch = _live(_feed.watch)


class Queue(_Handle):
    """A log whose messages are shared among the workers of each group."""

    create = _once(_calls.create)
    create_group = _once(_groups.create_group)
    push = _once(_calls.publish, _trace.pushing)
    push_batch = _once(_calls.publish_batch, _trace.pushing)
    state = _once(_groups.state)
    cancel = _once(_groups.cancel)
    reschedule = _once(_groups.reschedule)
    purge = _once(_groups.purge)
    depth = _once(_groups.depth)
    unmatched = _once(_groups.unmatched)
    set_throttle = _once(_groups.set_throttle)
    pause = _once(_groups.pause)
    resume = _once(_groups.resume)
    dead_letters = _paged(_groups.dead_letters)
    redrive = _once(_groups.redrive)
    discard = _once(_groups.discard)

    create_schedule = _once(_schedules.create_schedule)
    schedules = _paged(_schedules.schedules)
    get_schedule = _once(_schedules.get_schedule)
    pause_schedule = _once(_schedules.pause_schedule)
    resume_schedule = _once(_schedules.resume_schedule)
    run_schedule = _once(_schedules.run_schedule)
    delete_schedule = _once(_schedules.delete_schedule)

    async def call(
        self,
        value: Value,
        *,
        timeout: Seconds | None = _replies.DEFAULT_TIMEOUT,
        **options: Unpack[_replies.CallOptions],
    ) -> Reply:
        """Like `margay.Queue.call`. If the timeout ends during the push, the error is "timeout"."""
        limit = _replies.limit_of(timeout)
        deadline = time.monotonic() + limit
        with _trace.pushing(self._log.given_name):
            sending = self._client._writer.send(_replies.push(self._log, value, limit, **options))
            try:
                ack = await asyncio.wait_for(sending, limit if limit < math.inf else None)
            except asyncio.TimeoutError:
                message = "the call's timeout ended before its push was acknowledged"
                raise MargayError("timeout", message, may_have_happened=True) from None
        try:
            return await self._client._awaiter.wait(self._log, ack.ticket, deadline)
        except MargayError as error:
            raise _replies.unfinished(ack.ticket, error) from error.__cause__

    async def reply(
        self, ticket: str, *, timeout: Seconds | None = _replies.DEFAULT_TIMEOUT
    ) -> Reply:
        """Like `margay.Queue.reply`."""
        _replies.checked_ticket(ticket)
        if limit := _replies.limit_of(timeout):
            return await self._client._awaiter.wait(self._log, ticket, time.monotonic() + limit)
        return _replies.reply_of(await self._client._send(_replies.get(self._log, ticket)))

    @checked
    def worker(
        self,
        group: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        concurrency: int = 1,
        create_group: bool = False,
        rate: float | None = None,
        name: str | None = None,
        time_limit: Seconds | None = None,
        reply_with_result: bool = False,
    ) -> Worker:
        """Like `margay.Queue.worker`, with `concurrency` tasks.

        At its `time_limit`, a handler is cancelled. One that blocks the event loop delays that, and
        also the extension of claims.
        """
        _handlers.check_handler(handler)
        work = _work.Work(self._log, group, concurrency, create_group, rate, name, time_limit)
        return Worker(self._client, work, handler, reply_with_result)
