// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"margay.dev/wire/code"
	"margay.dev/wire/netdial"
	"margay.dev/wire/wait"
)

// APIKeyPrefix starts every API key, so that secret scanners can recognize leaked keys.
const APIKeyPrefix = "mgk_"

// DefaultTimeout limits a request whose context has no earlier deadline.
const DefaultTimeout = 5 * time.Second

// maxResponse is the largest response that the client reads, in bytes.
const maxResponse = 16 << 20

// ClientConfig holds the control plane's address and credentials. Only Address is required.
type ClientConfig struct {
	// Address is the base URL, http or https. List several instances with commas between them; the
	// client then fails over from one that is down, hangs, is stale or has a bad certificate.
	Address string
	CA      []byte // trusted PEM certificates; if empty, the system's roots
	APIKey  string // exchanged for tokens as needed
	Token   string // used instead of exchanging the key
	// Timeout limits each request, including its response. It restarts with every 16 KiB that are
	// transferred; use the context for a total limit. The default is [DefaultTimeout].
	Timeout time.Duration
	// AllowPlain permits unencrypted HTTP to any host. By default only loopback is allowed.
	AllowPlain bool
	UserAgent  string
	// TLS replaces the default TLS settings. If CA is also set, it replaces the RootCAs.
	TLS *tls.Config
	// Dial replaces the default dialer, for example with a simulated network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// OnMembers, if set, receives the URLs of the instances and the addresses of the brokers that a
	// cluster of joined nodes lists with each token. The client itself fails over to those instances.
	OnMembers func(instances, brokers []string)
	// OnCA, if set, receives the PEM certificates that replace CA when the cluster rotates its own. The
	// client itself trusts them from then on. It learns them with a token, and only over HTTPS.
	OnCA func(pem []byte)
}

// Client calls the control plane's REST API. Every error it returns is a *code.Error. It repeats a
// change only if the first attempt was certainly not applied. It is safe for concurrent use.
type Client struct {
	bases     atomic.Pointer[[]*url.URL]
	preferred atomic.Int32 // index of the instance that responded last
	cfg       ClientConfig
	http      *http.Client
	trust     *trustTransport
	cached    atomic.Pointer[cachedToken]

	clockOffset atomic.Int64 // milliseconds by which the server's clock is ahead
}

// NewClient checks the configuration; it does not connect.
func NewClient(cfg ClientConfig) (*Client, error) {
	bases, err := parseAddresses(&cfg)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		TLSClientConfig:     &tls.Config{MinVersion: tls.VersionTLS13},
		ForceAttemptHTTP2:   true,
		MaxIdleConnsPerHost: 4,
		IdleConnTimeout:     time.Minute,
		DialContext:         cfg.Dial,
		TLSHandshakeTimeout: max(cfg.Timeout, DefaultTimeout),
		HTTP2:               &http.HTTP2Config{SendPingTimeout: DefaultTimeout, PingTimeout: max(cfg.Timeout, DefaultTimeout)},
	}
	if cfg.Dial == nil {
		transport.DialContext = netdial.Dialer{Timeout: max(cfg.Timeout, DefaultTimeout)}.DialContext
	}
	if cfg.TLS != nil {
		transport.TLSClientConfig = cfg.TLS.Clone()
		transport.TLSClientConfig.NextProtos = nil
	}
	if len(transport.TLSClientConfig.CurvePreferences) == 0 {
		transport.TLSClientConfig.CurvePreferences = netdial.Curves()
	}
	if len(cfg.CA) > 0 {
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(cfg.CA) {
			return nil, code.New(code.BadRequest, "control plane %s: the CA holds no PEM certificate", cfg.Address)
		}
		transport.TLSClientConfig.RootCAs = pool
	}
	if cfg.Timeout <= 0 {
		cfg.Timeout = DefaultTimeout
	}
	trust := newTrustTransport(transport, cfg.CA)
	c := &Client{cfg: cfg, trust: trust, http: &http.Client{
		Transport: trust,
		// Following a redirect could send the credential to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	c.bases.Store(&bases)
	return c, nil
}

// Close drops idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// Token returns a token that is valid for at least another minute. It exchanges the API key if the
// cached token expires sooner.
func (c *Client) Token(ctx context.Context) (TokenResponse, error) {
	if c.cfg.Token != "" {
		return TokenResponse{Token: c.cfg.Token}, nil
	}
	if t := c.cached.Load(); t != nil && time.Until(t.deadline) > time.Minute {
		return t.TokenResponse, nil
	}
	return c.Exchange(ctx)
}

// Exchange gets a new token for the API key.
func (c *Client) Exchange(ctx context.Context) (TokenResponse, error) {
	if c.cfg.APIKey == "" {
		return TokenResponse{}, code.New(code.Unauthenticated, "control plane %s: a token or an API key is required", c.cfg.Address)
	}
	var t TokenResponse
	if err := c.once(ctx, http.MethodPost, tokenPath, "", "", TokenRequest{APIKey: c.cfg.APIKey}, &t); err != nil {
		return TokenResponse{}, err
	}
	c.learn(t)
	c.learnCA(t)
	c.cached.Store(&cachedToken{t, time.Now().Add(t.Lifetime())})
	return t, nil
}

// cachedToken is a token with its expiry on the local clock, which may differ from the server's.
type cachedToken struct {
	TokenResponse
	deadline time.Time
}

// Lifetime returns how long the token is valid from the moment it was issued. It prefers the token's own
// time of issue, because the control plane's clock may differ from the local one.
func (t TokenResponse) Lifetime() time.Duration {
	var claims jwt.RegisteredClaims
	if _, _, err := jwt.NewParser().ParseUnverified(t.Token, &claims); err != nil || claims.IssuedAt == nil {
		return time.Until(t.ExpiresAt)
	}
	return t.ExpiresAt.Sub(claims.IssuedAt.Time)
}

// BearerToken returns the token in an Authorization header. The scheme may be in any case.
func BearerToken(header string) (string, bool) {
	scheme, token, ok := strings.Cut(header, " ")
	return strings.TrimSpace(token), ok && strings.EqualFold(scheme, "Bearer")
}

// ifMissing replaces an ETag in a request that may only create its resource.
const ifMissing = "missing"

func ifMatch(version uint64) string {
	if version == 0 {
		return ""
	}
	return ETag(version)
}

func (c *Client) do(ctx context.Context, method, path, match string, in, out any) error {
	t, err := c.Token(ctx)
	if err != nil {
		return err
	}
	err = c.once(ctx, method, path, t.Token, match, in, out)
	var cert *tls.CertificateVerificationError
	if c.cfg.APIKey != "" && c.cfg.Token == "" && errors.Is(err, code.Unauthenticated) && !errors.As(err, &cert) {
		// Keys were rotated or the clocks differ. The request was not processed, so a retry is
		// safe.
		if t, err = c.Exchange(ctx); err != nil {
			return err
		}
		err = c.once(ctx, method, path, t.Token, match, in, out)
	}
	return err
}

func (c *Client) once(ctx context.Context, method, path, token, match string, in, out any) (err error) {
	ctx, cancel := wait.WithStallTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	r := request{method: method, path: path, token: token, match: match, mediaType: "application/json"}
	if file, ok := in.(yamlBody); ok {
		r.body, r.mediaType = file, YAMLType
	} else if in != nil {
		if r.body, err = json.Marshal(in); err != nil {
			return code.New(code.BadRequest, "%s %s: %w", method, path, err)
		}
	}
	b, err := c.route(ctx, r)
	if err != nil {
		return err
	}
	if out == nil {
		return nil // the caller wants no body
	}
	if raw, ok := out.(*[]byte); ok { // a profile is not JSON
		*raw = b
		return nil
	}
	if err := json.Unmarshal(b, out); err != nil {
		return code.New(code.Internal, "%s %s: decode the response: %w", method, path, err)
	}
	return nil
}

// send makes one attempt at one instance. If the request only looked late, because the clocks differ, it
// sends it once more.
func (c *Client) send(ctx context.Context, base *url.URL, r request) response {
	res := c.sendDated(ctx, base, r)
	if res.expired {
		return c.sendDated(ctx, base, r)
	}
	return res
}

func (c *Client) sendDated(ctx context.Context, base *url.URL, r request) response {
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := http.NewRequestWithContext(traced, r.method, base.String()+r.path, bytes.NewReader(r.body))
	if err != nil {
		return response{err: code.New(code.BadRequest, "%s %s: %w", r.method, r.path, err)}
	}
	if r.body != nil {
		req.Body = wait.Body(ctx, req.Body)
		req.Header.Set("Content-Type", r.mediaType)
	}
	req.Header.Set("Accept", "application/json, "+ProblemType)
	set := func(k, v string) {
		if v != "" {
			req.Header.Set(k, v)
		}
	}
	if r.match == ifMissing {
		set("If-None-Match", "*")
	} else {
		set("If-Match", r.match)
	}
	set("User-Agent", c.cfg.UserAgent)
	// This tells the client from that of release 0.14, whose manifests may omit settings; delete it in the next release.
	set("Prefer", "handling=strict")
	set(MaxFormatHeader, strconv.Itoa(int(NewestFormat())))
	if !r.repeatable() {
		set(SentHeader, strconv.FormatInt(c.serverTime(), 10))
		setCommandKey(ctx, req.Header)
	}
	if r.token != "" {
		req.Header.Set("Authorization", "Bearer "+r.token)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return response{err: transportError(ctx, base, r, connected.Load(), err)}
	}
	defer res.Body.Close()
	limit := maxResponse
	if r.path == CatalogPath {
		limit = maxCatalog
	}
	b, err := io.ReadAll(io.LimitReader(wait.Body(ctx, res.Body), int64(limit)+1))
	switch {
	case err != nil:
		return response{err: transportError(ctx, base, r, true, err)}
	case len(b) > limit:
		err = code.New(code.TooLarge, "%s %s: the response is larger than %d bytes", r.method, r.path, limit)
	case res.StatusCode < 200 || res.StatusCode > 299:
		err = responseError(r, res, b)
	}
	return response{body: b, err: err, stale: res.Header.Get(StaleHeader) != "", expired: c.learnTime(res)}
}

// transportError classifies a request that got no response. If the connection was never
// established, nothing was applied. Otherwise a change may have been.
func transportError(ctx context.Context, base *url.URL, r request, connected bool, err error) error {
	method, path, changes := r.method, r.path, connected && !r.repeatable()
	var op *net.OpError
	var cert *tls.CertificateVerificationError
	switch {
	case errors.As(err, &cert):
		e := code.New(code.Unauthenticated, "%s %s: cannot verify the certificate of %s: %w", method, path, base.Host, cert)
		return e.WithClass(code.ClassFatal)
	case errors.As(err, &op) && op.Op == "dial":
		return code.New(code.Unavailable, "%s %s: cannot reach the control plane: %w", method, path, err)
	case errors.Is(ctx.Err(), context.Canceled):
		return classed(code.New(code.Cancelled, "%s %s: %w", method, path, err), changes)
	case ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded):
		return classed(code.New(code.Timeout, "%s %s: timed out waiting for the response: %w", method, path, err), changes)
	case changes:
		return code.New(code.OutcomeUnknown, "%s %s: the response was lost: %w", method, path, err)
	}
	return code.New(code.Unavailable, "%s %s: %w", method, path, err)
}

func classed(e *code.Error, changes bool) *code.Error {
	if !changes {
		e.Class = code.ClassRefused
	}
	return e
}

func responseError(r request, res *http.Response, b []byte) error {
	var p ProblemDocument
	if strings.HasPrefix(res.Header.Get("Content-Type"), ProblemType) && json.Unmarshal(b, &p) == nil {
		p.Status = res.StatusCode
		e := p.Err()
		if s, err := strconv.Atoi(res.Header.Get("Retry-After")); err == nil && e.RetryAfter == 0 && s >= 0 && s < 1e6 {
			e.RetryAfter = time.Duration(s) * time.Second
		}
		return e
	}
	e := code.New(codeOfStatus(res.StatusCode), "%s %s: %s %w: %s", r.method, r.path, res.Status, errForeign, firstLine(b))
	if res.StatusCode >= 500 && !r.repeatable() {
		e.Class = code.ClassUnknown // the server behind the proxy may still have applied the request
	}
	return e
}

func firstLine(b []byte) string {
	s, _, _ := strings.Cut(strings.TrimSpace(string(b[:min(len(b), 200)])), "\n")
	return fmt.Sprintf("%q", s)
}

type idempotencyKey struct{}

// WithIdempotencyKey returns a context in which changes of consumer groups and schedules, and deletions of
// cursors, take effect once. If a change is repeated with the same key and target, by any process, it returns
// its first result. Shards remember a key for an hour, or for at least a minute if they are busy. An empty key
// removes the key. Over REST, a key must be valid as a header's value.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, idempotencyKey{}, key)
}

// IdempotencyKey returns the key of [WithIdempotencyKey], or "".
func IdempotencyKey(ctx context.Context) string {
	key, _ := ctx.Value(idempotencyKey{}).(string)
	return key
}

type commandKey struct{}

// asCommand returns the context for a request that shards recognize by its key. Without the caller's, it has
// a random one, so that a proxy's copy of the request is a repeat.
func asCommand(ctx context.Context) context.Context {
	return context.WithValue(ctx, commandKey{}, cmp.Or(IdempotencyKey(ctx), rand.Text()))
}

// setCommandKey adds the key of [asCommand], if there is one.
func setCommandKey(ctx context.Context, h http.Header) {
	if key, ok := ctx.Value(commandKey{}).(string); ok {
		// With the canonical spelling, net/http would itself repeat the request after a lost response.
		h["idempotency-key"] = []string{key}
	}
}

// SentHeader dates a request, in Unix milliseconds by the server's clock. A proxy can deliver a request long
// after its caller has moved on, when nothing remembers the retry, so servers refuse an old one.
const SentHeader = "Margay-Sent"

// requestLife is how far a request's date may be from the server's time.
const requestLife = 30 * time.Second

// CheckAge refuses a request whose [SentHeader] is too old, with [code.Timeout] of class refused. It also
// refuses one from the future, which could otherwise arrive that much later. The server responds to that
// error with status 408 and a [TimeHeader]. A request without a date does not expire.
func CheckAge(h http.Header, now time.Time) *code.Error {
	values := h[SentHeader]
	if len(values) == 0 {
		return nil
	}
	sent, err := strconv.ParseInt(values[0], 10, 64)
	if err != nil || len(values) > 1 {
		return code.New(code.BadRequest, "%s %.40q: want one time, in whole Unix milliseconds", SentHeader, values[0])
	}
	if age := now.Sub(time.UnixMilli(sent)).Abs(); age > requestLife {
		return code.New(code.Timeout, "the request has expired: %s differs from the server's time by %v; send it again, dated by %s",
			SentHeader, age.Round(time.Second), TimeHeader).WithClass(code.ClassRefused)
	}
	return nil
}

// serverTime estimates the server's time in Unix milliseconds.
func (c *Client) serverTime() int64 { return time.Now().UnixMilli() + c.clockOffset.Load() }

// learnTime corrects [Client.serverTime] if a server has refused a request's date, and reports whether it has.
func (c *Client) learnTime(res *http.Response) bool {
	now, err := strconv.ParseInt(res.Header.Get(TimeHeader), 10, 64)
	if err != nil || res.StatusCode != http.StatusRequestTimeout {
		return false
	}
	c.clockOffset.Store(now - time.Now().UnixMilli())
	return true
}
