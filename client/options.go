// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// The defaults.
const (
	// DefaultBufferBytes is the default for [WithBufferBytes].
	DefaultBufferBytes = 64 << 20
	// DefaultDeliveryTimeout is the default for [WithStallTimeout].
	DefaultDeliveryTimeout = 2 * time.Minute
	// MaxDeliveryTimeout is the longest delivery timeout. Brokers remember a producer for at least
	// this long, so retries are deduplicated.
	MaxDeliveryTimeout = 5 * time.Minute
	// DefaultConnectTimeout bounds Connect when its context has no deadline.
	DefaultConnectTimeout = 10 * time.Second
	// DefaultDialTimeout is the default for [WithDialTimeout]. It is 8 s.
	DefaultDialTimeout = link.DefaultTimeout
	// DefaultRequestTimeout bounds a request whose context has no deadline, and each attempt to
	// resume a subscription. For a large read, it restarts as the data arrives.
	DefaultRequestTimeout = 30 * time.Second
)

// Compression is a codec for a batch's values and headers. Keys stay uncompressed so that brokers
// can read them.
type Compression = batch.Compression

// The compression codecs.
const (
	NoCompression = batch.None
	Zstd          = batch.Zstd
)

// Option configures a [Client].
type Option interface{ apply(c *config) }

// PublisherOption configures a [Publisher].
type PublisherOption interface{ applyPublisher(p *publisherConfig) }

// SharedOption configures a [Publisher], or sets the default for all publishers of a [Client].
type SharedOption interface {
	Option
	PublisherOption
}

type config struct {
	onMembers func(instances, brokers []string) // see [hook.WithMemberObserver]
	onCA      func(pem []byte)                  // see [WithCAObserver]

	addresses   []string
	credential  credential
	tls         *tls.Config
	logger      *slog.Logger // nil for the default, until Connect replaces it with a limited one
	bufferBytes int64
	dialTimeout time.Duration
	packetConn  func(ctx context.Context, address string) (net.PacketConn, error)
	tcpConn     session.NetDial
	httpConn    func(ctx context.Context, network, address string) (net.Conn, error)
	local       map[string]func(context.Context) (session.Conn, error) // brokers in this process, by address
	rng         *rand.Rand
	now         func() time.Time // the wall clock of locks
	tenant      string
	namespace   string
	ca          []byte
	httpURL     string
	apiKey      string
	publisher   publisherConfig
	// subscribeTimeout bounds one attempt to subscribe.
	subscribeTimeout time.Duration
	seedSource       SeedSource
	contextSeeds     bool          // the addresses come from a context
	partial          *partialReads // nil unless reads may skip shards
	problems         []error
}

type credential interface {
	Token(ctx context.Context) (token string, expires time.Time, err error)
	Renew(ctx context.Context, old string) (token string, expires time.Time, err error)
}

type publisherConfig struct {
	ack             AckLevel
	deliveryTimeout time.Duration
	fixedTimeout    bool // progress does not restart the delivery timeout
	compression     Compression
	failWhenFull    bool
	anonymous       bool
	external        bool // each write has an [Attempt]
	producerName    string
	producer        uint64 // id derived from ProducerName; zero if unnamed
	batchBytes      int64  // up to which a batch grows; 0 for batchBytes
}

type option func(c *config)

func (o option) apply(c *config) { o(c) }

type shared func(p *publisherConfig)

func (o shared) apply(c *config)                   { o(&c.publisher) }
func (o shared) applyPublisher(p *publisherConfig) { o(p) }

// WithToken authenticates with a fixed token. Connections end when it expires.
func WithToken(token string) Option {
	return option(func(c *config) { c.apiKey, c.credential = "", fixedToken(token) })
}

// WithTokenSource authenticates with tokens from source. They are renewed before they expire,
// without reconnecting.
func WithTokenSource(source TokenSource) Option {
	return option(func(c *config) { c.apiKey, c.credential = "", newCachedCredential(source) })
}

// WithAPIKey exchanges an API key for tokens at the control plane, given as http://host:port or
// https://host:port. Separate several URLs with commas. [WithCA] and [WithTLSConfig] also apply to
// this exchange.
func WithAPIKey(httpURL, key string) Option {
	return option(func(c *config) { c.httpURL, c.apiKey, c.credential = httpURL, key, nil })
}

// WithCAObserver sets a function that receives the PEM certificates that replace those of [WithCA] when
// the cluster rotates its CA. A program can save them for its next start. The function delays the exchange
// of the API key, so it must not block.
func WithCAObserver(observe func(pem []byte)) Option {
	return option(func(c *config) { c.onCA = observe })
}

// WithCA trusts only the given PEM certificates. The default is the system's roots. If they include the
// cluster's own CA, a client with [WithAPIKey] and HTTPS addresses follows a rotation of that CA.
func WithCA(pem []byte) Option {
	return option(func(c *config) { c.setCA(pem) })
}

// WithTLSConfig sets the TLS configuration for brokers and for the API key exchange. If ServerName
// is empty, it is taken from each address.
func WithTLSConfig(cfg *tls.Config) Option {
	return option(func(c *config) { c.tls = cfg.Clone() })
}

// WithLogger sets the logger for events that no call returns. The default is [slog.Default]. To log nothing,
// pass slog.New(slog.DiscardHandler).
//
// The client logs a [Handler]'s failed attempts, panics and dead letters, lost claims, workers that
// cannot make progress, groups that it has created, failed token renewals, and lost records. It logs a broker
// to which dials have failed for 10 s; dials begin once a silent connection has timed out, by default after
// 30 s. It logs no keys, values or headers, but it does log the first 2 KiB of a handler's error. It writes
// at most 10 lines of one kind in 10 s, and then the number of the others.
func WithLogger(l *slog.Logger) Option {
	return option(func(c *config) { c.logger = l })
}

// WithBufferBytes limits the memory for unacknowledged records across all publishers. At the limit,
// publishing blocks unless [FailWhenFull] is set. Publishers with few pending records share another
// 1/64, so that an import does not block them. The default is [DefaultBufferBytes].
func WithBufferBytes(n int64) Option {
	return option(func(c *config) {
		if n < 1 {
			c.fail("buffer of %d bytes: want at least 1", n)
		}
		c.bufferBytes = n
	})
}

// WithDialTimeout sets the least time that a handshake with a broker may take, from 1 s to 5 min. The
// default is [DefaultDialTimeout]. A distant broker gets 16 round trips if that is more, and after a
// timeout the limit doubles, up to the default. A broker that is silent for half of the limit is dialed again.
//
// Work that can use another broker, such as [Queue.Consume], turns to one after a quarter of d. The
// handshake continues meanwhile. The option affects neither the speed of a failover nor the deadline
// of a call, such as [DefaultConnectTimeout]. If you raise it, also raise the brokers'
// session.handshake_timeout.
func WithDialTimeout(d time.Duration) Option {
	return option(func(c *config) {
		if d < time.Second || d > 5*time.Minute {
			c.fail("dial timeout %v: want 1s to 5m", d)
		}
		c.dialTimeout = d
	})
}

// WithPacketConn supplies the UDP socket for each QUIC connection, for example on a simulated
// network. The client closes the sockets.
func WithPacketConn(dial func(ctx context.Context, address string) (net.PacketConn, error)) Option {
	return option(func(c *config) { c.packetConn = dial })
}

// WithTCPConn supplies the TCP connections for margay+tls:// addresses, for example through a
// proxy. The client dials once per connection, and again for some of its lanes (frame streams).
// All dials for one address must reach the same node.
func WithTCPConn(dial func(ctx context.Context, address string) (net.Conn, error)) Option {
	return option(func(c *config) { c.tcpConn = dial })
}

// WithHTTPConn supplies the TCP connections to the control plane, where the client exchanges its API
// key for tokens. By default the client dials directly. See also [WithTCPConn].
func WithHTTPConn(dial func(ctx context.Context, network, address string) (net.Conn, error)) Option {
	return option(func(c *config) { c.httpConn = dial })
}

// WithNamespace sets the tenant and namespace for short names. Both default to "default".
func WithNamespace(tenant, namespace string) Option {
	return option(func(c *config) { c.tenant, c.namespace = tenant, namespace })
}

// WithContext takes the CA, API key, tenant and namespace from k. It also takes the addresses,
// unless some were passed to [Connect].
func WithContext(k control.Context) Option {
	return option(func(c *config) {
		if len(c.addresses) == 0 {
			c.contextSeeds = true
			for _, a := range k.Addresses {
				parsed, err := parseAddress(a)
				if err != nil {
					c.problems = append(c.problems, err)
				}
				c.addresses = append(c.addresses, parsed...)
			}
		}
		if k.CA != "" {
			c.setCA([]byte(k.CA))
		}
		c.tenant, c.namespace = k.Tenant, k.Namespace
		if k.APIKey != "" && k.HTTP != "" {
			c.httpURL, c.apiKey, c.credential = k.ControlPlanes(), k.APIKey, nil
		}
	})
}

// WithDeliveryTimeout sets how long a record is queued and retried before it fails, up to
// [MaxDeliveryTimeout]. It replaces [WithStallTimeout], which is the default.
func WithDeliveryTimeout(d time.Duration) SharedOption {
	return shared(func(p *publisherConfig) { p.deliveryTimeout, p.fixedTimeout = d, true })
}

// WithStallTimeout is like [WithDeliveryTimeout], but the time starts again whenever the shard stores an
// earlier batch, or a slow link passes more bytes to the leader or from it to its followers. An import
// therefore takes as long as its links need, provided that a batch is stored at least once per
// [MaxDeliveryTimeout]. The default is [DefaultDeliveryTimeout].
func WithStallTimeout(d time.Duration) SharedOption {
	return shared(func(p *publisherConfig) { p.deliveryTimeout, p.fixedTimeout = d, false })
}

// WithCompression sets the codec for batches. The default is [NoCompression].
func WithCompression(c Compression) SharedOption {
	return shared(func(p *publisherConfig) { p.compression = c })
}

// WithAck sets the acknowledgement level. The default is the log's level.
func WithAck(level AckLevel) SharedOption {
	return shared(func(p *publisherConfig) { p.ack = level })
}

// FailWhenFull makes publishing return [ErrBufferFull] instead of blocking if the client's buffer
// is full.
func FailWhenFull() SharedOption {
	return shared(func(p *publisherConfig) { p.failWhenFull = true })
}

// WithoutIdempotence publishes without a producer id. A record that may have been stored is not
// retried, and fails with [ErrOutcomeUnknown]. Records may be reordered after a refusal.
func WithoutIdempotence() SharedOption {
	return shared(func(p *publisherConfig) { p.anonymous = true })
}

func (c *config) fail(format string, args ...any) {
	c.problems = append(c.problems, fmt.Errorf(format, args...))
}

func (c *config) setCA(pem []byte) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		c.fail("CA: no PEM certificate in %d bytes", len(pem))
	}
	if c.tls == nil {
		c.tls = &tls.Config{MinVersion: tls.VersionTLS13}
	}
	c.tls.RootCAs = pool
	c.ca = pem
}

func (p *publisherConfig) check() *Error {
	switch {
	case p.deliveryTimeout <= 0 || p.deliveryTimeout > MaxDeliveryTimeout:
		return code.New(code.BadRequest, "delivery timeout %v: want more than 0 and at most %v", p.deliveryTimeout, MaxDeliveryTimeout)
	case p.ack > AckQuorum:
		return code.New(code.BadRequest, "ack level %d is not known", p.ack)
	case p.producer != 0 && (p.producerName == "" || p.anonymous):
		return code.New(code.BadRequest, "ProducerName %q: the name must not be empty, and WithoutIdempotence is not allowed", p.producerName)
	case p.compression != NoCompression && p.compression != Zstd:
		return code.New(code.BadRequest, "compression %d is not known", p.compression)
	}
	return nil
}
