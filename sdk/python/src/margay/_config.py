# SPDX-License-Identifier: Apache-2.0
"""Finds the gateway and the credential, by the rules of the margay command."""

from __future__ import annotations

import codecs
import os
import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypedDict

import httpx
import yaml

from . import _fork
from ._errors import ConfigError, Seconds, seconds
from ._http import Address
from ._options import refuse_unknown
from ._proxy import is_loopback, proxy_for

_FIELDS = ("addresses", "api_key", "ca", "http", "name", "namespace", "tenant")
_MAX_FILE = 1 << 20


class Options(TypedDict, total=False):
    """The arguments of `connect`. They override the environment, which overrides the context.

    Attributes:
        context: A context's name or file. The default is MARGAY_CONTEXT, or the current context.
        url: The gateway, or several separated by commas. The default is MARGAY_ADDRESS.
        token: An API key, a token, or a function that returns a current token for each request.
            The default is MARGAY_TOKEN.
        ca: A file of the only certificates to trust. The default is MARGAY_CA.
        tenant: Completes the names of logs.
        namespace: Completes the names of logs.
        allow_plain: Allows http:// to other hosts than this one, which exposes the credential.
        timeout: The longest silence of the gateway. The default is 40 s.
        retry_for: How long a failed request is repeated. The default is 60 s. Together with
            `timeout`, keep it below the `dedup_window` of your logs.
        deduplicate: If false, writes without an idempotency key are not repeated after an unknown
            outcome, and do not share requests.
    """

    context: str | os.PathLike[str]
    url: str
    token: str | Callable[[], str]
    ca: str | os.PathLike[str]
    tenant: str
    namespace: str
    allow_plain: bool
    timeout: Seconds
    retry_for: Seconds
    deduplicate: bool


@dataclass(frozen=True)
class Config:
    addresses: list[Address]
    token: str | Callable[[], str] = field(repr=False)
    verify: ssl.SSLContext
    tenant: str
    namespace: str
    timeout: float
    retry_for: float
    deduplicate: bool

    @property
    def urls(self) -> list[str]:
        return [address.url for address in self.addresses]


def resolve(options: Options) -> Config:
    refuse_unknown("connect", options, Options.__annotations__.keys())
    env = os.environ
    complete = "url" in options and "token" in options and "context" not in options
    context = {} if complete else _find_context(options.get("context") or env.get("MARGAY_CONTEXT"))
    address = options.get("url") or env.get("MARGAY_ADDRESS")
    urls = _parse_urls(address or context.get("http", ""), options.get("allow_plain", False))
    token = options.get("token") or env.get("MARGAY_TOKEN") or context.get("api_key")
    if not token:
        raise ConfigError("no credential: pass token, set MARGAY_TOKEN, or use a context's api_key")
    if isinstance(token, str):
        token = check_token(token)
    ca_file = options.get("ca") or env.get("MARGAY_CA")
    ca = _read_text(Path(ca_file)) if ca_file else context.get("ca", "")
    # A context's CA signs the cluster's certificates, but another gateway may have a public one.
    public = not ca or (bool(address) and not ca_file)
    addresses = [_address(url) for url in urls]
    if not address and any(a.tls for a in addresses):
        # A stored context may begin with its node's plain port. The file may have been copied to
        # this host, where any program can listen on that port, and would receive the key.
        addresses = [a for a in addresses if a.tls or not is_loopback(a.host)]
    return Config(
        addresses=addresses,
        token=token,
        verify=_trust(ca, public and any(url.scheme == "https" for url in urls)),
        tenant=options.get("tenant") or context.get("tenant") or "default",
        namespace=options.get("namespace") or context.get("namespace") or "default",
        timeout=seconds(options.get("timeout", 40)),
        retry_for=seconds(options.get("retry_for", 60)),
        deduplicate=options.get("deduplicate", True),
    )


def named_gateways(header: str) -> list[Address]:
    """Returns the gateways that a control plane names. It omits those without TLS."""
    try:
        return [_address(url) for url in _parse_urls(header, True) if url.scheme == "https"]
    except ConfigError:
        return []


def check_token(token: str) -> str:
    """Refuses what cannot be a header's value, without quoting it."""
    if not re.fullmatch(r"[!-~]+", token.strip()):
        raise ConfigError("the credential has spaces or characters that no API key or token has")
    return token.strip()


def _trust(ca: str, public: bool) -> ssl.SSLContext:
    with _fork.importing:  # this imports certifi
        trust = httpx.create_ssl_context() if public else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if ca:
            trust.load_verify_locations(cadata=ca.encode("ascii", "ignore").decode())
    except (ssl.SSLError, ValueError) as e:
        raise ConfigError("the CA holds no valid PEM certificate") from e
    return trust


def _address(url: httpx.URL) -> Address:
    host, tls = url.raw_host.decode(), url.scheme == "https"
    port = url.port or (443 if tls else 80)
    prefix = url.raw_path.decode().rstrip("/")
    proxy = proxy_for(url.scheme, host, port)
    return Address(str(url).rstrip("/"), host, port, tls, url.netloc.decode(), prefix, proxy)


def _parse_urls(address: str, allow_plain: bool) -> list[httpx.URL]:
    # MARGAY_ADDRESS may also list brokers, for the margay command.
    texts = [a for a in map(str.strip, address.split(",")) if re.match("(?i)https?://", a)]
    if not texts:
        raise ConfigError(
            f"no gateway in {address!r}: want http(s)://HOST:PORT"
            if address
            else "no gateway: run `margay serve`, pass url or context, or set MARGAY_ADDRESS"
        )
    try:
        urls = [httpx.URL(text) for text in texts]
    except httpx.InvalidURL as e:
        raise ConfigError(f"gateway {address!r}: {e}") from e
    for url in urls:
        if not url.host or url.userinfo or url.query or url.fragment or (url.port or 0) > 65535:
            raise ConfigError("a gateway's address must have the form http(s)://HOST:PORT")
        if url.scheme == "http" and not allow_plain and not is_loopback(url.host):
            raise ConfigError(f"{url} would expose the credential: use https, or allow_plain=True")
    return urls


def _config_dir() -> Path:
    for variable in ["XDG_CONFIG_HOME"] + (["APPDATA"] if os.name == "nt" else []):
        if os.path.isabs(base := os.environ.get(variable, "")):
            return Path(base, "margay")
    return Path(os.path.expanduser("~"), ".config", "margay")


def _find_context(name: str | os.PathLike[str] | None) -> dict[str, str]:
    if not name:
        current = _config_dir() / "current"
        name = _read_text(current).strip() if current.is_file() else ""
        if not name or not (_config_dir() / "contexts" / f"{name}.yaml").is_file():
            return {}
    if isinstance(name, str) and Path(name).name == name and not name.endswith(".yaml"):
        return read_context(_config_dir() / "contexts" / f"{name}.yaml")
    return read_context(Path(name))


def _read_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_FILE + 1)
    except OSError as e:
        raise ConfigError(f"read {path}: {e.strerror}") from e
    if len(data) > _MAX_FILE:
        raise ConfigError(f"read {path}: larger than {_MAX_FILE} bytes")
    wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if wide else "utf-8-sig", "replace")


def read_context(path: Path) -> dict[str, str]:
    """Returns the text fields of a context file. Its errors never quote the API key."""
    # Web pages put no-break spaces in copied text, and PyYAML refuses tabs even in JSON.
    text = _read_text(path).replace("\u00a0", " ").replace("\t", " ")

    def fault(mark: yaml.Mark | None, what: str) -> ConfigError:
        line = f"line {mark.line + 1}: " if mark else ""
        return ConfigError(f"read context {path}: {line}{re.sub('mgk_.*', 'mgk_...', what)}")

    try:
        root = yaml.compose(text, yaml.SafeLoader)
    except yaml.MarkedYAMLError as e:
        raise fault(e.problem_mark, e.problem or "invalid YAML") from None
    except yaml.YAMLError:
        raise fault(None, "the file is not YAML text") from None
    if not isinstance(root, yaml.MappingNode):
        raise fault(None, 'want fields of the form "key: value"')
    fields: dict[str, str] = {}
    for key, node in root.value:
        if key.value not in _FIELDS:
            name = key.value if isinstance(key, yaml.ScalarNode) else "?"
            raise fault(key.start_mark, f"want one of {', '.join(_FIELDS)}, not field {name!r}")
        if key.value in fields:
            raise fault(key.start_mark, f"{key.value} is repeated")
        if key.value == "addresses" or node.tag == "tag:yaml.org,2002:null":
            fields[key.value] = ""
        elif isinstance(node, yaml.ScalarNode):
            fields[key.value] = node.value
        else:
            raise fault(node.start_mark, f"{key.value}: want a single value")
    return fields
