// SPDX-License-Identifier: Apache-2.0

// Package rest is a client of Confluent's Schema Registry API, for Margay's registry or any other. It also
// decodes records through a bounded cache, and copies one registry into another.
//
// The package exists for the margay binary. Applications use their serializer's own client.
//
// This package is not an API: it changes freely between releases.
package rest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/netdial"
)

const (
	mediaType      = "application/vnd.schemaregistry.v1+json"
	defaultTimeout = 5 * time.Second
	// maxResponse bounds a response. The largest are lists of subjects, and schemas with escapes.
	maxResponse = 16 << 20
	// margayChallenge is the WWW-Authenticate header of Margay's registry, in every release.
	margayChallenge = `Basic realm="Margay schema registry"`
	// trustLife is how long a challenge vouches for a plain port, which another program may take over.
	trustLife = time.Second
)

// Config configures a [Client].
type Config struct {
	// URL lists base URLs, with commas between them. Each may have a user and a password, unless
	// Builtin is set.
	URL string
	// Builtin marks Margay's registry. Only such a one gets the credential given to [Client.As].
	Builtin bool
	// Nodes lists the HTTPS URLs of the cluster's control plane. If no server of a built-in registry can be
	// reached, the client asks these nodes for their registries.
	Nodes []string
	// CA holds PEM certificates. If it is empty, the system's roots apply.
	CA []byte
	// ServerName is expected in the certificate. The default is the URL's host.
	ServerName string
	// Timeout limits each call, with its retries. The default is 5 s.
	Timeout time.Duration
	// Transport, if set, replaces the network, and with it CA and ServerName.
	Transport http.RoundTripper
}

// Client calls a registry. It is safe for concurrent use. Its errors are of type [*code.Error], and
// never contain a password.
type Client struct {
	*servers
	scope, credential string                // for a built-in registry
	refusal           atomic.Pointer[entry] // the last time that a [Cache] found the credential refused
	patience          time.Duration         // how long Retry-After headers may extend a call's timeout
}

// servers is the state that the results of [Client.As] share.
type servers struct {
	cfg       Config
	named     []*server                 // from the configuration
	located   atomic.Pointer[[]*server] // from the cluster's nodes; nil until they are asked
	preferred atomic.Pointer[server]    // the last that has responded
	http      *http.Client
}

type server struct {
	base string        // without credentials or a final slash
	user *url.Userinfo // from the URL; may be nil
	// challenged is when the server last asked for a login as Margay's registry does; nil if it never has.
	challenged atomic.Pointer[time.Time]
}

func (s *server) usesTLS() bool { return strings.HasPrefix(s.base, "https://") }

// trusted reports whether a server of a built-in registry may get Margay's credential. Over TLS, the cluster's
// CA vouches for it. A plain port may belong to another program, so it must first ask as Margay's registry does.
func (s *server) trusted() bool {
	at := s.challenged.Load()
	return s.usesTLS() || (at != nil && time.Since(*at) < trustLife)
}

// New returns a client. It connects to nothing until the first call.
func New(cfg Config) (*Client, error) {
	cfg.Timeout = cmp.Or(cfg.Timeout, defaultTimeout)
	s := &servers{cfg: cfg}
	for address := range strings.SplitSeq(cfg.URL, ",") {
		one, err := parseServer(strings.TrimSpace(address), cfg.Builtin)
		if err != nil {
			return nil, err
		}
		s.named = append(s.named, one)
	}
	transport := cfg.Transport
	if transport == nil {
		var err error
		if transport, err = newTransport(cfg); err != nil {
			return nil, err
		}
	}
	// A redirect could lead a credential to another host.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	s.http = &http.Client{Transport: transport, CheckRedirect: stay}
	return &Client{servers: s}, nil
}

func parseServer(address string, builtin bool) (*server, error) {
	u, err := url.Parse(address)
	// An @ in the path is the rest of a password with an unencoded slash.
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" ||
		strings.ContainsAny(address, "?#") || strings.Contains(u.Path, "@") {
		return nil, code.New(code.BadRequest,
			"the schema registry's URL is invalid: want http(s)://[USER:PASSWORD@]HOST[:PORT], with USER and PASSWORD percent-encoded")
	}
	if builtin && u.User != nil {
		return nil, code.New(code.BadRequest, "the URL of the built-in schema registry takes no user or password")
	}
	s := &server{user: u.User}
	u.User = nil
	s.base = strings.TrimRight(u.String(), "/")
	return s, nil
}

func newTransport(cfg Config) (http.RoundTripper, error) {
	trust := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: cfg.ServerName}
	if len(cfg.CA) > 0 {
		trust.RootCAs = x509.NewCertPool()
		if !trust.RootCAs.AppendCertsFromPEM(cfg.CA) {
			return nil, code.New(code.BadRequest, "the schema registry's CA contains no PEM certificate")
		}
	}
	t := &http.Transport{
		TLSClientConfig: trust, TLSHandshakeTimeout: cfg.Timeout, DialContext: netdial.Dialer{Timeout: cfg.Timeout}.DialContext,
		MaxConnsPerHost: 8, IdleConnTimeout: 30 * time.Second,
	}
	if !cfg.Builtin {
		t.Proxy = http.ProxyFromEnvironment
	}
	return t, nil
}

// As returns a client for a namespace, given as TENANT/NAMESPACE, with an API key or a token. It shares c's
// connections. If the registry is external, As returns c, so that the credential cannot reach it.
func (c *Client) As(namespace, credential string) *Client {
	if !c.cfg.Builtin {
		return c
	}
	return &Client{servers: c.servers, scope: namespace, credential: credential}
}

// Builtin reports whether the registry is Margay's.
func (c *Client) Builtin() bool { return c.cfg.Builtin }

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// String returns the URLs without their credentials.
func (c *Client) String() string {
	bases := make([]string, len(c.named))
	for i, s := range c.named {
		bases[i] = s.base
	}
	return strings.Join(bases, ",")
}

// request is a call of the API.
type request struct {
	method, path string // the path is escaped, and may have a query
	body         []byte
}

// call sends in as JSON unless it is nil, and decodes the response into out unless that is nil.
func (c *Client) call(ctx context.Context, method, path string, in, out any) (err error) {
	r := request{method: method, path: path}
	if in != nil {
		if r.body, err = json.Marshal(in); err != nil {
			return code.New(code.BadRequest, "encode the request: %w", err)
		}
	}
	body, err := c.retry(ctx, r)
	if err == nil && out != nil && json.Unmarshal(body, out) != nil {
		return code.New(code.Unavailable, "%s does not respond like a schema registry", c)
	}
	return err
}

// attemptTimeout leaves time for other servers after a silent one.
func (c *Client) attemptTimeout() time.Duration {
	return c.cfg.Timeout / time.Duration(min(max(len(c.named), len(c.cfg.Nodes)), 3))
}

// attempt calls one server.
func (c *Client) attempt(ctx context.Context, s *server, r request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.attemptTimeout())
	defer cancel()
	trusted := c.cfg.Builtin && s.trusted()
	res, body, err := c.exchange(ctx, s, r, trusted)
	if err == nil && c.cfg.Builtin && !trusted && asksAsMargay(res) {
		s.challenged.Store(new(time.Now()))
		res, body, err = c.exchange(ctx, s, r, true)
	}
	if err != nil {
		return nil, unreachable(s, err)
	}
	if len(body) > maxResponse {
		return nil, code.New(code.TooLarge, "the schema registry's response is larger than %d bytes", maxResponse)
	}
	if res.status/100 != 2 {
		return nil, refusal(s, res, body)
	}
	return body, nil
}

type response struct {
	status     int
	challenge  string        // the WWW-Authenticate header
	retryAfter time.Duration // zero without that header
}

func asksAsMargay(res response) bool {
	return res.status == http.StatusUnauthorized && res.challenge == margayChallenge
}

func (c *Client) exchange(ctx context.Context, s *server, r request, trusted bool) (response, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, s.base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return response{}, nil, err
	}
	req.Header.Set("Accept", mediaType+", application/json")
	req.Header.Set("Content-Type", mediaType)
	switch {
	case trusted:
		req.SetBasicAuth(c.scope, c.credential)
	case c.cfg.Builtin: // a registry without logins still needs the namespace
		req.SetBasicAuth(c.scope, "")
	case s.user != nil:
		password, _ := s.user.Password()
		req.SetBasicAuth(s.user.Username(), password)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return response{}, nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponse+1))
	return response{res.StatusCode, res.Header.Get("WWW-Authenticate"), parseRetryAfter(res.Header.Get("Retry-After"))}, body, err
}

// outage is a failure that another attempt may not have.
type outage struct {
	error
	sent bool // the request may have been applied
	busy bool // the server has responded, so waiting can help
	// retryAfter is the pause that the server has asked for, or zero.
	retryAfter time.Duration
}

func (o *outage) Unwrap() error { return o.error }

func unreachable(s *server, err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	op, isNetwork := errors.AsType[*net.OpError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	unsent := unverified || (isNetwork && op.Op == "dial")
	return &outage{error: fmt.Errorf("cannot reach the schema registry at %s: %w", s.base, err), sent: !unsent}
}

// refusal converts an error response.
func refusal(s *server, res response, body []byte) error {
	status := res.status
	var doc struct {
		Code    int    `json:"error_code"`
		Message string `json:"message"`
	}
	_ = json.Unmarshal(body, &doc) // a proxy's response has neither field
	message := fmt.Sprintf("%.2000s", cmp.Or(doc.Message, http.StatusText(status)))
	switch {
	case status >= http.StatusInternalServerError, status == http.StatusTooManyRequests:
		err := fmt.Errorf("the schema registry at %s returned status %d: %s", s.base, status, message)
		return &outage{error: err, sent: status != http.StatusTooManyRequests, busy: true, retryAfter: res.retryAfter}
	case status == http.StatusUnauthorized:
		return code.New(code.Unauthenticated, "the schema registry at %s refuses the login: %s", s.base, message)
	case status == http.StatusForbidden:
		return code.New(code.PermissionDenied, "%s", message)
	case status == http.StatusRequestEntityTooLarge:
		return code.New(code.TooLarge, "%s", message)
	case doc.Code == 0 || status == http.StatusMethodNotAllowed:
		// A wrong URL must not pass for a missing schema.
		return code.New(code.Unsupported, "%s returned status %d; check that it is a schema registry", s.base, status)
	case status == http.StatusNotFound:
		return code.New(code.NotFound, "%s", message)
	case status == http.StatusConflict:
		return code.New(code.Conflict, "%s", message)
	}
	return code.New(code.BadRequest, "%s", message)
}
