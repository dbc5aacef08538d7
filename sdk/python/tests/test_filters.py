# SPDX-License-Identifier: Apache-2.0
from typing import Any, cast

import pytest
from conftest import Connect
from harness import Server, eventually
from test_worker import create, running

import margay
from margay import KeyFilter, MargayError

EU: KeyFilter = {"patterns": ["eu/#"]}


def push(queue: margay.Queue, *keys: str) -> None:
    for key in keys:
        queue.push("job", key=key)


def received(queue: margay.Queue, last: str, **options: Any) -> list[str | None]:
    """Runs a worker until it has the given key, and returns all keys that it got."""
    seen: list[str | None] = []
    with running(queue.worker("g", lambda m: seen.append(m.key), **options)) as done:
        eventually(lambda: last in seen or done.done())
    return seen


def test_worker_gets_only_selected_messages(connect: Connect, name: str) -> None:
    parts: KeyFilter = {"keys": ["vip"], "prefixes": ("uk-",), "patterns": ["eu/+/paid"]}
    queue = create(connect(), name, filter=parts)
    queue.push("no key")
    push(queue, "vip", "vips", "uk-1", "eu/1/open", "eu/1/paid")
    assert received(queue, "eu/1/paid", create_group=True) == ["vip", "uk-1", "eu/1/paid"]
    queue.create_group("g", filter=parts)  # the worker has not changed it


def test_filter_is_compared_kept_changed_and_removed(connect: Connect, name: str) -> None:
    queue = create(connect(), name, filter=EU)
    queue.create_group("g")
    for other in (KeyFilter(), KeyFilter(patterns=["us/#"])):
        with pytest.raises(MargayError, match=r"conflict.*filter"):
            queue.create_group("g", filter=other)

    queue.create_group("g", update=True, max_attempts=3)
    queue.create_group("g", filter=EU, max_attempts=3)

    queue.create_group("g", update=True, filter={"prefixes": ["us/"]})
    push(queue, "eu/1", "us/1")
    assert received(queue, "us/1") == ["us/1"]

    queue.create_group("g", update=True, filter={})
    queue.create_group("g", filter={})
    push(queue, "eu/2")
    assert received(queue, "eu/2") == ["eu/2"]


def test_mistaken_filter_creates_no_group(connect: Connect, name: str) -> None:
    queue = connect().queue(name)
    queue.create()
    for wrong, error, text in [
        ("eu/#", TypeError, "want a dict"),
        (["eu/#"], TypeError, "want a dict"),
        ({"patterns": "eu/#"}, TypeError, "patterns: want a list of strings, not 'eu/#'"),
        ({"keys": b""}, TypeError, "keys: want a list of strings"),
        ({"keys": [b"k"]}, TypeError, "keys: want a list of strings"),
        ({"prefix": ["eu"]}, TypeError, "use 'prefixes'"),
        ({"keys": []}, ValueError, "lists are empty"),
        ({"keys": None}, ValueError, "lists are empty"),
        ({"prefixes": [""]}, MargayError, "not empty"),
        ({"keys": [str(n) for n in range(65)]}, MargayError, "at most 64"),
    ]:
        with pytest.raises(error, match=text):
            queue.create_group("g", filter=cast(Any, wrong))
    with pytest.raises(TypeError, match="want True or False"):
        queue.worker("g", print, create_group=cast(Any, {"filter": EU}))
    with pytest.raises(MargayError, match="not_found"):
        queue.depth("g")


def test_worker_with_a_grant_for_some_keys(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name, filter=EU)
    queue.create_group("all")
    grant = f"consume:default/{name}:eu/#"
    token = server.run("key", "create", name, "--grant", grant, "--output", "raw")
    limited = connect(token=token).queue(name)
    for create_group in (False, True):
        push(queue, "us/1", "eu/1")
        assert received(limited, "eu/1", create_group=create_group) == ["eu/1"]
    assert server.group(name)["acked"] == 2
    for group in ("all", "missing"):
        with pytest.raises(MargayError, match="permission_denied"):
            limited.worker(group, print, create_group=True).run()
