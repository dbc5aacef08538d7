# SPDX-License-Identifier: Apache-2.0
"""Connections, proxies and failover, mostly against servers that only pretend to be gateways."""

import asyncio
import contextlib
import json
import re
import socket
import sys
from pathlib import Path

import httpx
import pytest
from conftest import Connect
from harness import Server
from stand_ins import Serve, problem, response, text

import margay
from margay import MargayError
from margay._aio_pool import DirectConnection
from margay._config import resolve
from margay._http import Address, NetworkError, Parser
from margay._proxy import proxy_for


def test_response_to_another_request_is_not_returned(connect: Connect, serve: Serve) -> None:
    wrong = [response("wrong", headers="Margay-Version: 1\r\nMargay-Echo: other\r\n")]
    url, _ = serve(lambda _: wrong.pop() if wrong else response("right"))
    assert text(connect(url=url)) == "right"


def test_page_of_another_server_is_an_error(connect: Connect, serve: Serve) -> None:
    with pytest.raises(MargayError, match="protocol"):
        text(connect(url=serve(lambda _: response("<html>", headers=""))[0]))


def test_surplus_response_is_not_returned(connect: Connect, serve: Serve) -> None:
    client = connect(url=serve(lambda _: response("right") + response("wrong"))[0])
    assert [text(client), text(client)] == ["right"] * 2


@pytest.mark.parametrize(
    "refusal",
    [
        problem(
            503, "shutting_down", "refused", "the gateway is shutting down", "Retry-After: 3600\r\n"
        ),
        problem(503, "unavailable", "refused", "no broker responds", "Retry-After: 3600\r\n"),
        problem(404, "not_found", "fatal", "any text"),
        response("bad gateway", 502),
    ],
    ids=["stopping", "cut off", "control plane", "proxy"],
)
def test_client_leaves_an_address_that_cannot_serve(
    connect: Connect, serve: Serve, refusal: str
) -> None:
    bad, asked = serve(lambda _: refusal)
    good, _ = serve(lambda _: response("v"))
    client = connect(url=f"{bad},{good}")
    assert [text(client), text(client)] == ["v", "v"]
    assert sum(head.startswith("GET ") for head in asked) == 1


def test_control_planes_alone_fail_at_once(connect: Connect, serve: Serve) -> None:
    urls = [serve(lambda _: problem(404, "not_found", "fatal", "any text"))[0] for _ in "ab"]
    with pytest.raises(MargayError, match="control plane's"):
        text(connect(url=",".join(urls), retry_for=3600))


def test_key_for_this_host_passes_no_proxy(
    connect: Connect, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    proxy, seen = serve(lambda _: response("", 502))
    monkeypatch.setenv("http_proxy", proxy)
    monkeypatch.setenv("all_proxy", proxy)
    local, _ = serve(lambda _: response("v"))
    assert text(connect(url=f"{local},https://gateway.invalid", retry_for=0)) == "v"
    assert seen == []


def test_other_hosts_are_reached_through_the_proxy(
    connect: Connect, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    proxy, seen = serve(lambda head: response("v", 403 if head.startswith("CONNECT") else 200))
    monkeypatch.setenv("all_proxy", proxy)
    monkeypatch.setenv("no_proxy", "[::1], fd00::/8,::ffff:1.2.3.4/104,*.local,a:b:c,<local>")
    client = connect(url="https://a.invalid,http://b.invalid", allow_plain=True)
    assert [text(client), text(client)] == ["v"] * 2
    assert seen[0].startswith("CONNECT a.invalid:443")
    assert "mgk_" not in seen[0]
    assert seen[1].startswith("GET http://b.invalid/v1/")


@pytest.mark.parametrize(
    "proxy", ["socks://u:secret@127.0.0.1:1", "http://u:secret@127.0.0.1:port", "ftp://x"]
)
def test_unusable_proxy_fails_only_its_addresses(
    connect: Connect, serve: Serve, monkeypatch: pytest.MonkeyPatch, proxy: str
) -> None:
    monkeypatch.setenv("all_proxy", proxy)
    local, _ = serve(lambda _: response("v"))
    assert text(connect(url=f"https://a.invalid,{local}")) == "v"
    with pytest.raises(MargayError, match="all_proxy") as raised:
        text(connect(url="https://a.invalid"))
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("no_proxy", "host", "direct"),
    [
        ("*", "a.example", True),
        ("x, .EXAMPLE", "a.example", True),
        ("*.example", "a.example", True),
        ("ample", "a.example", False),
        ("a.example:443", "a.example", True),
        ("a.example:80", "a.example", False),
        ("https://a.example", "a.example", True),
        ("10.0.0.0/8", "10.1.2.3", True),
        ("10.0.0.0/8", "a.example", False),
        ("fd00::/8", "fd00::1", True),
        ("[fd00::1]:443", "fd00::1", True),
        ("[,:,/", "a.example", False),
    ],
)
def test_no_proxy(monkeypatch: pytest.MonkeyPatch, no_proxy: str, host: str, direct: bool) -> None:
    monkeypatch.setenv("https_proxy", "127.0.0.1:1")
    monkeypatch.setenv("no_proxy", no_proxy)
    assert proxy_for("https", host, 443) == (None if direct else "http://127.0.0.1:1")


def test_copied_context_sends_no_key_to_the_loopback_port(serve: Serve, tmp_path: Path) -> None:
    other, seen = serve(lambda _: response("wrong"))
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        urls = f"{other},https://127.0.0.1:{unused.getsockname()[1]}"
        (tmp_path / "c").write_text(json.dumps({"http": urls, "api_key": "mgk_secret"}))
        with margay.connect(context=tmp_path / "c") as client, pytest.raises(MargayError):
            text(client)
    assert seen == []


@pytest.mark.parametrize("node", ["127.0.0.1", "192.0.2.1"])
def test_plain_port_of_a_context_is_not_used(tmp_path: Path, node: str) -> None:
    urls = f"http://127.0.0.1:7421,https://{node}:7423"
    (tmp_path / "c").write_text(json.dumps({"http": urls, "api_key": "mgk_secret"}))
    config = resolve({"context": tmp_path / "c"})
    assert config.urls == [f"https://{node}:7423"]


def test_request_costs_the_same_beside_a_hundred_connections(server: Server, name: str) -> None:
    def calls_of_a_get() -> int:
        events: list[str] = []
        text(client, name)  # it opens the connection
        sys.setprofile(lambda _frame, event, _arg: events.append(event))
        try:
            text(client, name)
        finally:
            sys.setprofile(None)
        return len(events)

    with margay.connect(context=server.context) as client, contextlib.ExitStack() as watches:
        client.cache(name).create()
        alone = calls_of_a_get()
        for _ in range(100):
            watches.enter_context(client.cache(name).watch(snapshot=False))
        assert calls_of_a_get() < 1.5 * alone


def test_gateway_echoes_the_request(server: Server) -> None:
    for path in "/v1/tenants/default/namespaces/default/caches/c/key?key=k", "/v1/tenants":
        got = httpx.get(server.url + path, headers={"Margay-Echo": "abc"})
        assert got.headers.get_list("Margay-Echo") == ["abc"]


ADDRESS = Address("http://a", "a", 80, False, "a", "")
CHUNKED = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"


@pytest.mark.parametrize(
    ("sent", "keep"),
    [
        (response("a\r\n\r\nb"), True),
        ("HTTP/1.1 100 Continue\r\n\r\n" + response("a\r\n\r\nb"), True),
        (response("a\r\n\r\nb", headers="connection: Close\r\n"), False),
        (CHUNKED + "2;x=y\r\na\r\r\n4\r\n\n\r\nb\r\n0\r\n\r\n", True),
        (CHUNKED + "6\r\na\r\n\r\nb\r\n0\r\nTrailer: x\r\n\r\n", True),
    ],
)
def test_response_is_read_however_it_is_split(sent: str, keep: bool) -> None:
    for size in range(1, len(sent) + 1):
        parser = Parser(ADDRESS)
        for part in re.findall(b"(?s).{1,%d}" % size, sent.encode()):
            assert not parser.done
            parser.feed(part)
        assert (parser.take(), parser.done, parser.keep) == (b"a\r\n\r\nb", True, keep)
    for length in range(1, len(sent)):
        parser = Parser(ADDRESS)
        parser.feed(sent[:length].encode())
        with pytest.raises(NetworkError, match="closed"):
            parser.feed(b"")


@pytest.mark.parametrize(
    "sent",
    [
        "SSH-2.0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        CHUNKED + "xyz\r\n",
        "HTTP/1.1 200 OK\r\n" + "x" * (1 << 17),
    ],
    ids=["protocol", "length", "chunk", "endless"],
)
def test_malformed_response_is_refused(sent: str) -> None:
    with pytest.raises(NetworkError):
        Parser(ADDRESS).feed(sent.encode())


def test_tls_transport_that_has_lost_its_socket_is_a_network_error() -> None:
    class Gone(asyncio.Transport):
        """What Python 3.10's TLS transport is until it calls connection_lost."""

        def is_closing(self) -> bool:
            return False

        def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
            pass

        def get_write_buffer_size(self) -> int:
            raise AttributeError("'NoneType' object has no attribute 'get_write_buffer_size'")

    async def read() -> None:
        connection = DirectConnection(ADDRESS, 60)
        connection.connection_made(Gone())
        asyncio.get_running_loop().call_soon(connection.connection_lost, ConnectionResetError())
        await connection.read()

    with pytest.raises(NetworkError):
        asyncio.run(read())
