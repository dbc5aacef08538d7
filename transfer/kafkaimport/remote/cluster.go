// SPDX-License-Identifier: Apache-2.0

// Package remote sends an importer's requests to a cluster that speaks Kafka's protocol.
//
// A [Cluster] can only read, and a [Target] can also write. Requests for one partition are made by that
// partition's goroutine, and are merged into one request for each broker. They are not retried: the
// caller asks for a new [Route], and decides again.
//
// This package is not an API: it changes freely between releases.
package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"margay.dev/transfer/kafkalogin"
)

const (
	defaultTimeout = 15 * time.Second
	// maxResponse allows for a first batch of any size that Kafka accepts by default.
	maxResponse = 128 << 20
)

// Endpoint is the way to a cluster.
type Endpoint struct {
	kafkalogin.Login
	// Timeout is the time for connecting, and for a response in addition to any wait that its request names.
	// The default is 15 s.
	Timeout time.Duration
	// Dial replaces TCP, if it is set.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Throttled is called concurrently whenever a quota makes a fetch wait, if it is set.
	Throttled func(quota error)
}

// Cluster reads from a cluster. It is safe for concurrent use.
type Cluster struct {
	name string // begins its errors
	// A broker responds to a connection's requests in order. The fetches that wait for records therefore have a
	// client of their own, and do not delay those of a backlog.
	client, waiting *kgo.Client
	// checksEpochs makes a request fail once the partition has had another leader.
	checksEpochs bool
	errQuota     error // names the quota that may throttle fetches
	throttled    func(quota error)

	senders    *senders
	refreshing singleflight.Group
	backlog    *batcher[FetchRequest, *Fetched]
	tail       *batcher[FetchRequest, *Fetched]
	offsets    map[offsetKind]*batcher[struct{}, int64]
	held       *Budget       // memory budget for fetched batches
	limiter    *rate.Limiter // nil for no limit

	mu     sync.Mutex
	topics map[string]*Topic
}

// OpenSource returns a client of the source, which connects on use. If bytesPerSecond is above zero, it
// limits fetches.
func OpenSource(e Endpoint, bytesPerSecond int64) (*Cluster, error) {
	c, err := open("source", e)
	if err != nil {
		return nil, err
	}
	c.checksEpochs = true
	if bytesPerSecond > 0 {
		c.limiter = rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond, maxFetch)))
	}
	return c, nil
}

func open(name string, e Endpoint) (*Cluster, error) {
	e.Timeout = cmp.Or(e.Timeout, defaultTimeout)
	e.ClientID = cmp.Or(e.ClientID, "margay-import")
	// Before Metadata version 4, a question about a topic could create it. Kafka 0.11 has these versions.
	var oldest kversion.Versions
	oldest.SetMaxKeyVersion(kmsg.Metadata.Int16(), 4)
	oldest.SetMaxKeyVersion(kmsg.Fetch.Int16(), 4)
	oldest.SetMaxKeyVersion(kmsg.ListOffsets.Int16(), 2)
	newest := kversion.Stable()
	newest.SetMaxKeyVersion(kmsg.OffsetFetch.Int16(), 9) // later versions have no topic names
	newest.SetMaxKeyVersion(kmsg.OffsetCommit.Int16(), 9)
	options := []kgo.Opt{
		kgo.SeedBrokers(e.Brokers...), kgo.Dialer(e.dial), kgo.MinVersions(&oldest), kgo.MaxVersions(newest),
		kgo.ClientID(e.ClientID), kgo.SoftwareNameAndVersion("margay-import", "1"),
		kgo.DisableClientMetrics(), kgo.RequestTimeoutOverhead(e.Timeout), kgo.BrokerMaxReadBytes(maxResponse),
		kgo.RequestRetries(3), kgo.MetadataMinAge(routeAge),
	}
	if e.SASL != nil {
		options = append(options, kgo.SASL(e.SASL))
	}
	c := &Cluster{name: name, topics: map[string]*Topic{}, senders: newSenders(), held: NewBudget(maxHeld), throttled: e.Throttled}
	c.errQuota = fmt.Errorf("a quota throttles fetches, such as consumer_byte_rate of the login's user or of the client id %q", e.ClientID)
	var err error
	if c.client, err = kgo.NewClient(options...); err != nil {
		return nil, c.failed("connect", err)
	}
	if c.waiting, err = kgo.NewClient(options...); err != nil {
		c.client.Close()
		return nil, c.failed("connect", err)
	}
	c.backlog = newBatcher(c.senders, 2, maxBacklogPartitions, c.sendBacklog)
	c.tail = newBatcher(c.senders, 1, maxPartitions, c.sendTail)
	c.offsets = map[offsetKind]*batcher[struct{}, int64]{}
	for _, kind := range []offsetKind{startOffset, stableOffset, endOffset} {
		c.offsets[kind] = newBatcher(c.senders, 1, maxPartitions, c.offsetSender(kind))
	}
	return c, nil
}

func (e Endpoint) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	dial := e.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	conn, err := dial(ctx, network, address)
	if err != nil || e.TLS == nil {
		return conn, err
	}
	config := e.TLS.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address) // it has been dialed
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the handshake's error is the one to report
		return nil, fmt.Errorf("TLS with %s: %w", address, kafkalogin.ExplainHandshake(err))
	}
	return secure, nil
}

// Close ends all requests, and waits for them.
func (c *Cluster) Close() {
	c.senders.close()
	c.client.Close()
	c.waiting.Close()
}

// failed names the cluster and the operation in an error. It returns nil for nil.
func (c *Cluster) failed(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %s: %w", c.name, operation, err)
}

// refusalError is an error code together with the broker's message.
type refusalError struct {
	code    *kerr.Error
	message string
}

func (r *refusalError) Error() string { return r.code.Message + ": " + r.message }
func (r *refusalError) Unwrap() error { return r.code }

// errorOf returns nil for code 0.
func errorOf(code int16, message *string) error {
	if code == 0 || message == nil || *message == "" {
		return kerr.ErrorForCode(code)
	}
	return &refusalError{kerr.TypedErrorForCode(code), *message}
}

// Reason returns the broker's own message if an error has one, and otherwise the error's text.
func Reason(err error) string {
	if r, ok := errors.AsType[*refusalError](err); ok {
		return r.message
	}
	return err.Error()
}

// HasCode reports whether an error is a broker's response with one of the codes.
func HasCode(err error, codes ...int16) bool {
	e, ok := errors.AsType[*kerr.Error](err)
	return ok && slices.Contains(codes, e.Code)
}
