# SPDX-License-Identifier: Apache-2.0
import json
import socket
import subprocess
from pathlib import Path

import pytest
from harness import BINARY, Server

import margay
from margay import ConfigError, MargayError
from margay._config import read_context, resolve

CONTEXT = "addresses: [a:1]\nhttp: http://127.0.0.1:1\napi_key: mgk_secret\ntenant: 007\n"
FIELDS = {"http": "http://127.0.0.1:1", "api_key": "mgk_secret", "tenant": "007"}


@pytest.mark.parametrize(
    "data",
    [
        CONTEXT.encode(),
        CONTEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        CONTEXT.encode("utf-16"),
        CONTEXT.replace(": ", ":\u00a0").encode(),
        json.dumps(FIELDS, indent="\t").encode(),
    ],
)
def test_context_as_editors_save_it(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "c").write_bytes(data)
    assert read_context(tmp_path / "c").items() >= FIELDS.items()


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "key: value"),
        (CONTEXT + "tennant: a", "line 5.*tennant"),
        (CONTEXT + "tenant: a", "line 5.*repeated"),
        ("api_key: [mgk_secret]", "single value"),
        ("api_key: 'mgk_secret", "line 1"),
        ("api_key mgk_secret: x", "line 1"),
    ],
)
def test_bad_context_names_its_fault_but_not_the_key(tmp_path: Path, text: str, cause: str) -> None:
    (tmp_path / "c").write_text(text)
    with pytest.raises(ConfigError, match=cause) as raised:
        margay.connect(context=tmp_path / "c")
    assert "secret" not in str(raised.value)


def test_arguments_override_environment_overrides_context(
    server: Server, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(ConfigError, match="no gateway"):
        margay.connect()
    monkeypatch.setenv("HOME", str(server.home))
    verified = server.url.replace("http://", "https://")
    assert resolve({}).urls == resolve({"context": "local"}).urls == [verified]
    (tmp_path / "c").write_text(CONTEXT)
    monkeypatch.setenv("MARGAY_CONTEXT", str(tmp_path / "c"))
    monkeypatch.setenv("MARGAY_ADDRESS", "margay://b:7420,https://gateway.example/")
    monkeypatch.setenv("MARGAY_TOKEN", "a.b.c\n")
    config = resolve({})
    assert (config.urls, config.token, config.tenant) == (
        ["https://gateway.example"],
        "a.b.c",
        "007",
    )
    assert resolve({"token": "d.e.f"}).token == "d.e.f"
    with pytest.raises(ConfigError, match="expose"):
        resolve({"url": "http://gateway.example"})
    assert resolve({"url": "http://gateway.example", "allow_plain": True}).urls
    with pytest.raises(TypeError, match="tokn"):
        margay.connect(tokn="x")  # type: ignore[call-arg]


def test_https_trusts_the_contexts_ca(server: Server, tmp_path: Path, name: str) -> None:
    server.run("cert", "--dir", str(tmp_path), "--role", "gateway", "--host", "127.0.0.1", "web")
    command = [str(BINARY), "gateway", "--listen", "127.0.0.1:0", "--output", "json"]
    command += ["--tls-cert", "web.crt", "--tls-key", "web.key"]
    with subprocess.Popen(command, cwd=tmp_path, env=server.env, stdout=subprocess.PIPE) as gateway:
        try:
            assert gateway.stdout
            url = json.loads(gateway.stdout.readline())["http"]
            key = read_context(server.context)["api_key"]
            context = {"http": url, "api_key": key, "ca": (tmp_path / "ca.crt").read_text()}
            (tmp_path / "c").write_text(json.dumps(context))
            with margay.connect(context=tmp_path / "c") as client:
                client.stream(name).create()
            with margay.connect(url=url, token=key) as client, pytest.raises(MargayError) as raised:
                client.stream(name).publish("v")
            assert "CERTIFICATE_VERIFY_FAILED" in raised.value.message
            assert not raised.value.retryable
            with socket.socket() as unused:
                unused.bind(("127.0.0.1", 0))
                urls = f"{url},https://127.0.0.1:{unused.getsockname()[1]}"
                named = pytest.raises(MargayError, match="CERTIFICATE_VERIFY_FAILED")
                with margay.connect(url=urls, token=key) as client, named:
                    client.stream(name).publish("v")
        finally:
            gateway.kill()
