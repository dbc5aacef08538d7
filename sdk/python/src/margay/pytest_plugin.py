# SPDX-License-Identifier: Apache-2.0
"""Fixtures for pytest. Enable them with `pytest_plugins = ["margay.pytest_plugin"]`."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ._blocking import Client
from .testing import Node


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("margay_binary", "the Margay server for margay_node", default="margay")


@pytest.fixture
def margay_node(pytestconfig: pytest.Config, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    """An empty node for one test. Meanwhile `margay.connect()` reaches it."""
    with Node(pytestconfig.getini("margay_binary")) as node:
        for name, value in node.env.items():
            monkeypatch.setenv(name, value)
        yield node


@pytest.fixture
def margay_client(margay_node: Node) -> Iterator[Client]:
    """A client of `margay_node`."""
    with margay_node.connect() as client:
        yield client
