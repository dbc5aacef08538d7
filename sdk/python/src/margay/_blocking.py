# SPDX-License-Identifier: Apache-2.0
"""The blocking client: it performs the I/O of the other modules with threads."""

from __future__ import annotations

import contextlib
import functools
import inspect
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from queue import Empty, SimpleQueue
from typing import Concatenate, Generic, ParamSpec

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
from ._attempts import FAILURES, Attempts
from ._awaiter import Awaiter
from ._errors import MargayError, Seconds, seconds
from ._options import checked
from ._pool import Connection, Pool
from ._session import Call, Session, T
from ._types import Message, Reply, Value
from ._writer import Writer

P = ParamSpec("P")


def connect(**options: Unpack[_config.Options]) -> Client:
    """Returns a client for the current context, or as `Options` describes. It sends nothing yet."""
    return Client(_config.resolve(options))


class Client:
    """A pool of connections to a gateway. See `connect`.

    It is safe for concurrent use. After a fork, the child opens connections of its own.
    """

    def __init__(self, config: _config.Config) -> None:
        self._session = Session(config)
        self._http = Pool(config.verify, config.timeout)
        self._writer = Writer(self._session, self._send)
        self._awaiter = Awaiter(self._send)
        self._workers = _closing.Workers()

    def stream(self, name: str) -> Stream:
        return Stream(self, _calls.Log(self._session, "streams", name))

    def cache(self, name: str) -> Cache:
        return Cache(self, _calls.Log(self._session, "caches", name))

    def queue(self, name: str) -> Queue:
        return Queue(self, _calls.Log(self._session, "queues", name))

    def schedules(self) -> Iterator[_schedules.Schedule]:
        """Iterates over the schedules of all queues in the namespace, without their values.

        If some queues are unreachable, it raises "unavailable" after the others' schedules.
        """
        return self._items(_schedules.all_schedules(self._session))

    def close(self) -> None:
        """Stops the client's workers, waits until their messages are settled, and disconnects.

        Running handlers get the `grace` of an earlier `Worker.stop`, or else 25 s. Their results
        get another 10 s. If a handler calls it, it returns at once, and the client closes later.

        Handlers that outlast their grace lose their messages. That uses an attempt only if an
        `Exception` is being handled, as when one ends the client's `with` block.
        """
        if not self._workers.stop(time.monotonic()):
            return
        try:
            while self._workers.settling(time.monotonic()):
                time.sleep(_closing.POLL)
        finally:
            self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _items(self, call: Call[_calls.Page[T]] | None) -> Iterator[T]:
        while call:
            page = self._send(call)
            yield from page.items
            call = page.following()

    def _send(self, call: Call[T]) -> T:
        attempts = Attempts(self._session, call, time.monotonic())
        while True:
            try:
                return attempts.read(self._http.send(attempts.request()))
            except FAILURES as failure:
                time.sleep(attempts.pause(failure, time.monotonic()))


class Subscription(Generic[T]):
    """An iterator over records or changes, for one thread. Close it, or use `with`.

    It connects on entering `with` or on the first iteration, and delivers every later write.
    """

    def __init__(self, client: Client, feed: _feed.Feed[T]) -> None:
        self._client = client
        self._feed = feed
        self._connection: Connection | None = None

    @property
    def position(self) -> str | None:
        """The position after the last item. Pass it as `start` to resume there."""
        return self._feed.position

    def __enter__(self) -> Self:
        while not self._feed.ready and not self._feed.closed:
            self._step()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        while not self._feed.closed:
            if (item := self._feed.take()) is not None:
                return item
            self._step()
        raise StopIteration

    def commit(self) -> None:
        """Stores a durable subscription's position now, including the current record."""
        while self._feed.must_commit():
            self._step()

    def close(self) -> None:
        """Commits the records that count as processed, and disconnects."""
        self._leave_inherited()
        try:
            if call := self._feed.close():
                self._client._send(call)
        except MargayError as error:
            _feed.logger.warning("the last commit failed, so records may repeat: %s", error)
        finally:
            self._disconnect()

    def _step(self) -> None:
        feed = self._feed
        self._leave_inherited()
        try:
            if self._connection is None:
                self._connect()
            elif call := feed.due_commit(time.monotonic()):
                self._client._send(call)
            elif not feed.advance():
                feed.receive(self._connection.read())
        except FAILURES as failure:
            self._disconnect()
            if not feed.closed:
                time.sleep(feed.pause(failure))

    def _connect(self) -> None:
        response, connection = self._client._http.open(self._feed.opening())
        self._connection = connection
        if not response.is_success:
            response.content = b"".join(iter(connection.read, None))
        self._feed.opened(response)

    def _leave_inherited(self) -> None:
        """Forgets a connection from before a fork. Reading it would take the parent's events."""
        if self._connection is not None and not self._client._http.owns(self._connection):
            self._connection = None
            self._feed.disconnected()

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            self._client._http.discard(connection)


class Worker:
    """Calls a handler for a group's messages, on threads. See `Queue.worker`."""

    def __init__(
        self,
        client: Client,
        work: _work.Work,
        handler: Callable[[Message], object],
        replies: bool = False,
    ):
        self._client = client
        self._work = work
        self._handler = handler
        self._replies = replies
        self._available = threading.Condition()  # guards _work
        # Wakes the dispatcher. Unlike an Event, it is safe to use in a signal handler.
        self._wake: SimpleQueue[None] = SimpleQueue()
        self._dispatching = threading.Event()
        self._done = threading.Event()

    def run(self) -> None:
        """Works until `stop`, a KeyboardInterrupt or a lasting error, and then stops cleanly."""
        self._work.start()
        # The dispatcher has its own thread, so that an interrupt cannot break it halfway.
        try:
            self._client._workers.add(self._work, self._wake_dispatcher)
            for target in [self._dispatch] + [self._handle] * self._work.concurrency:
                threading.Thread(target=target, name="margay-worker", daemon=True).start()
            self._wait()
        except BaseException:  # an interrupt, or what a signal handler raised
            self.stop()
            if self._dispatching.is_set():  # otherwise it will see the stop, and claim nothing
                self._wait()
            else:
                self._leave_client()
            raise
        if self._work.error:
            raise self._work.error

    def _wait(self) -> None:
        while not self._done.wait(1):  # on Windows, an endless wait ignores Ctrl-C
            pass

    def stop(self, grace: Seconds = _work.DEFAULT_GRACE) -> None:
        """Makes `run` return once the running handlers have finished and everything is settled.

        Messages that have not started are released. So are those whose handlers outlast `grace`.
        It does not wait, and may be called from any thread or from a signal handler. `Client.close`
        waits.
        """
        _closing.stop_worker(self._work, time.monotonic() + seconds(grace))
        self._wake.put(None)

    def _wake_dispatcher(self) -> bool:
        self._wake.put(None)
        return True

    def _leave_client(self) -> None:
        if self._client._workers.remove(self._work):
            self._client._http.close()

    def _dispatch(self) -> None:
        self._dispatching.set()
        try:
            with ThreadPoolExecutor(_work.MAX_REQUESTS, "margay-request") as requests:
                while self._send_due(requests):
                    with contextlib.suppress(Empty):
                        self._wake.get(timeout=max(self._work.wake_at - time.monotonic(), 0))
        except Exception as error:  # for example, no thread can be started
            self._work.error = error
            self.stop()
        finally:
            # Before `_done`, whose lock a thread may hold while its signal handler is in `close`.
            self._leave_client()
            with self._available:
                self._available.notify_all()
            self._done.set()

    def _send_due(self, requests: ThreadPoolExecutor) -> bool:
        with self._available:
            for job in self._work.due(time.monotonic()):
                requests.submit(self._request, job)
            self._available.notify(self._work.waiting)
            return not self._work.finished

    def _request(self, job: _work.Job) -> None:
        try:
            result = self._client._send(job.call)
        except Exception as error:
            result = error
        with self._available:
            job.done(result, time.monotonic())
        self._wake.put(None)

    def _handle(self) -> None:
        _closing.enter_runner(self._work)
        while True:
            with self._available:
                while (claim := self._work.take(time.monotonic(), self._wake_dispatcher)) is None:
                    if self._work.stopping:
                        return
                    self._available.wait()
            outcome = self._attempt(claim.message)
            with self._available:
                if self._work.finish(claim, outcome, time.monotonic()):
                    self._wake.put(None)

    def _attempt(self, message: Message) -> _handlers.Outcome:
        try:
            with self._work.span(message):
                result = self._handler(message)
                if inspect.isawaitable(result):  # an ack would lose the message
                    raise TypeError(_ASYNC_HANDLER)
                return _handlers.replied(result) if self._replies else _handlers.ACK
        except BaseException as failure:  # even sys.exit must not end the thread with its claim
            return _handlers.failed(self._work.log, message, failure)


_ASYNC_HANDLER = "the handler is asynchronous: use margay.aio"


class _Handle:
    def __init__(self, client: Client, log: _calls.Log) -> None:
        self._client = client
        self._log = log


def _once(
    build: Callable[Concatenate[_calls.Log, P], Call[T]],
    span: Callable[[str], contextlib.AbstractContextManager[object]] = contextlib.nullcontext,
) -> Callable[Concatenate[_Handle, P], T]:
    build = checked(build)

    def method(self: _Handle, /, *args: P.args, **kwargs: P.kwargs) -> T:
        with span(self._log.given_name):
            call = build(self._log, *args, **kwargs)
            result = self._client._writer.send(call)
            while call.then:
                call = call.then
                result = self._client._writer.send(call)
            return result

    functools.update_wrapper(method, build)
    return method


def _paged(
    build: Callable[Concatenate[_calls.Log, P], Call[_calls.Page[T]]],
) -> Callable[Concatenate[_Handle, P], Iterator[T]]:
    build = checked(build)

    def method(self: _Handle, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        yield from self._client._items(build(self._log, *args, **kwargs))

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

    def call(
        self,
        value: Value,
        *,
        timeout: Seconds | None = _replies.DEFAULT_TIMEOUT,
        **options: Unpack[_replies.CallOptions],
    ) -> Reply:
        """Pushes a message, once despite retries, and returns its worker's reply.

        The `options` are those of `push`. Without a `ttl`, no worker of the replying group starts
        the message after `timeout`; other groups still get it. None waits without a limit.

        Once the message is stored, a failure is a `CallError`. If no group would receive it, the
        error is "not_found", with "group" in its `details`. Any number of calls to a queue wait on
        five connections. A request that stalls in the push can outlast the timeout.
        """
        limit = _replies.limit_of(timeout)
        deadline = time.monotonic() + limit
        with _trace.pushing(self._log.given_name):
            push = _replies.push(self._log, value, limit, **options)
            push.retry_for = min(limit, self._log.session.config.retry_for)
            ack = self._client._writer.send(push)
        try:
            return self._client._awaiter.wait(self._log, ack.ticket, deadline)
        except MargayError as error:
            raise _replies.unfinished(ack.ticket, error) from error.__cause__

    @checked
    def reply(self, ticket: str, *, timeout: Seconds | None = _replies.DEFAULT_TIMEOUT) -> Reply:
        """Waits for an outcome, by the `ticket` of a `push` with `keep_reply` or of a `CallError`.

        If there is no reply, it raises `CallError`, whose state is "pending" after `timeout`. With
        0, it asks once. The error is "not_found" once the outcome is no longer kept, and for the
        calls of others unless the credential may consume the queue.
        """
        _replies.checked_ticket(ticket)
        if limit := _replies.limit_of(timeout):
            return self._client._awaiter.wait(self._log, ticket, time.monotonic() + limit)
        return _replies.reply_of(self._client._send(_replies.get(self._log, ticket)))

    @checked
    def worker(
        self,
        group: str,
        handler: Callable[[Message], object],
        *,
        concurrency: int = 1,
        create_group: bool = False,
        rate: float | None = None,
        name: str | None = None,
        time_limit: Seconds | None = None,
        reply_with_result: bool = False,
    ) -> Worker:
        """Returns a worker that calls `handler` on `concurrency` threads once you `run` it.

        If the handler returns, the message is acked. If it raises, the message is redelivered
        after the group's backoff; see also `Retry`, `Postpone`, `Reject` and `ErrorReply`. Claims
        are extended meanwhile. Delivery is at least once. A missing group is an error, unless
        `create_group` is true. That creates a permanent group without a filter; for any other,
        first call the method `create_group`.
        With a `rate`, this worker starts at most that many handlers per second, evenly spaced.
        `name` identifies it in the group's listings. The default is HOST/PID.

        If a handler runs for longer than `time_limit`, its attempt fails at once, and its result is
        ignored. A thread cannot be cancelled: it stays occupied until the handler returns, so a
        long one should check `message.claim_lost`.

        With `reply_with_result`, what the handler returns is the reply to a `call`, and None acks
        without one. If it exceeds 1 MiB, the message is rejected.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError(_ASYNC_HANDLER)
        _handlers.check_handler(handler)
        work = _work.Work(self._log, group, concurrency, create_group, rate, name, time_limit)
        return Worker(self._client, work, handler, reply_with_result)
