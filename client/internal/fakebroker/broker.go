// SPDX-License-Identifier: Apache-2.0

// Package fakebroker is a scripted broker for the client's tests. It listens on loopback over real
// QUIC or TLS, keeps its logs in memory, and fails only as a test's script directs.
package fakebroker

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"iter"
	"maps"
	"math/big"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// Broker serves the logs it was given. Its hooks may be changed at any time with Script.
type Broker struct {
	tb     testing.TB
	server *tls.Config
	// CA is the certificate with which clients verify the broker.
	CA   []byte
	addr string // host:port

	mu       sync.Mutex
	changed  *sync.Cond
	logs     map[string]*Log
	byID     map[batch.LogID]*Log
	script   Script
	seen     []Publish
	auths    []string
	conns    map[session.Conn]*session.Lane
	starts   []wire.Subscribe
	opened   int
	accepted int    // lanes accepted, except control lanes
	asker    string // connection of the last lookup
	gets     []int
	watches  []wire.Watch
	queueState

	// lacks holds the [wire.Features] that later connections do not get.
	lacks atomic.Uint64

	run *running
}

// queueState holds the broker's groups.
type queueState struct {
	groups    map[batch.LogID]map[string]*Group
	lastGroup uint64
	lanes     []*consumer
	consumes  []wire.Consume
	settles   []wire.Settle
	flows     []wire.Flow
	commands  []wire.GroupCommand
}

// running is one run of the broker, from Start to Stop.
type running struct {
	pc     io.Closer // the listening socket
	ln     session.Listener
	ctx    context.Context //nolint:containedctx // ends with the life
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Script sets how the broker deviates from a healthy one.
type Script struct {
	// Auth verifies a token and returns its expiry. If nil, every token is valid for an hour.
	Auth func(token string) (time.Time, error)
	// Publish is called for each publish, in lane order, before it is applied.
	Publish func(p Publish) Verdict
	// Subscribe may refuse a subscription.
	Subscribe func(s *wire.Subscribe) error
	// Commit is called for each cursor commit, and may refuse it.
	Commit func(c *wire.Commit) error
	// Lookup may refuse a lookup.
	Lookup func(name string) error
	// Get may refuse a Get, or hold it.
	Get func(g *wire.Get) error
	// Newest responds to a GetNewest. It must be set if a client can send one.
	Newest func(g *wire.GetNewest) *wire.Newest
	// Holes responds to a HoleList, unless it returns nil. It must be set after [Shard.Reserve].
	Holes func() wire.Frame
	// Will responds to a SetLast or ClearLast, unless it returns nil. It must be set if a client can
	// send one.
	Will func(request wire.Type) wire.Frame
	// List is called before the response to a List.
	List func()
	// Watch may refuse a Watch.
	Watch func(w *wire.Watch) error
	// Consume may refuse a consume lane, and Command a group command.
	Consume func(c *wire.Consume) error
	Command func(c *wire.GroupCommand) error
	// Settle is called for each settlement before it is applied. Hold also delays applying it.
	Settle func(s *wire.Settle) Verdict
	// MaxEntries bounds the entries of a response.
	MaxEntries int
	// DefaultTTL of every log, in microseconds.
	DefaultTTL uint64
	// Corrupt damages a delivery.
	Corrupt func(deliver []byte)
	// Noise is sent unchanged before each delivery.
	Noise []byte
}

// Publish is a publish as it arrived.
type Publish struct {
	// From identifies its connection.
	From                       string
	Shard                      uint32
	Producer, Sequence, Before uint64
	Count, Size                int
	TimeoutMs                  uint32
	Ack                        wire.Ack
	Values                     []string
	Conditions                 []wire.Condition
	Derives                    []wire.Derive
	DedupID                    string // set only if the batch has one record
}

// Verdict decides the outcome of a publish. The zero value stores and acknowledges it.
type Verdict struct {
	// Err is the response. If Apply is set, the batch is stored anyway.
	Err   *code.Error
	Apply bool
	// Losers lists the records of an independent batch that lose, unless they are duplicates.
	Losers []wire.Loser
	// Hold delays this response, and the later ones of its shard, until it is closed.
	Hold <-chan struct{}
	// Early applies a settlement before the Hold.
	Early bool
	// Kill closes the connection instead of responding.
	Kill bool
	// Twice sends the response twice.
	Twice bool
	// Before is sent unchanged before the response.
	Before []byte
}

// Log is one stream.
type Log struct {
	keep wire.Keep

	ID     batch.LogID
	Name   string
	Shards []*Shard
}

// Shard is a shard's stored batches.
type Shard struct {
	Batches    []batch.Batch
	Generation uint64
	Earliest   uint64
	Cursor     uint64 // where durable subscriptions resume; commits do not move it
	next       uint64 // offset
	producers  map[uint64]*producer
	ids        map[recordID]original
	cuts       map[uint64]uint64 // truncation offset by generation
}

type producer struct {
	last   uint64
	stored map[uint64]batch.Batch
	sums   map[uint64][]int64
}

// New starts a broker that ends with the test.
func New(tb testing.TB) *Broker {
	tb.Helper()
	b := &Broker{
		tb: tb, logs: map[string]*Log{}, byID: map[batch.LogID]*Log{}, conns: map[session.Conn]*session.Lane{},
		addr: "127.0.0.1:0",
	}
	b.changed = sync.NewCond(&b.mu)
	b.server, b.CA = identity(tb)
	b.Start()
	tb.Cleanup(b.Stop)
	return b
}

func identity(tb testing.TB) (*tls.Config, []byte) {
	tb.Helper()
	pub, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	tpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, tpl, tpl, pub, key)
	if err != nil {
		tb.Fatal(err)
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, MinVersion: tls.VersionTLS13,
	}, ca
}

// Address returns the broker's address, with the scheme of the transport under test. It stays the
// same across restarts.
func (b *Broker) Address() string { return strings.TrimPrefix(sessiontest.URL(b.addr), "margay://") }

// Start starts listening, on the same port as the previous run.
func (b *Broker) Start() {
	pc, ln, err := b.listen()
	if err != nil {
		b.tb.Fatal(err)
	}
	r := &running{pc: pc, ln: ln}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	b.run = r
	r.wg.Go(func() {
		for {
			c, err := ln.Accept(r.ctx)
			if err != nil {
				return
			}
			r.wg.Go(func() { b.serve(r, c) })
		}
	})
}

// listen opens the transport under test.
func (b *Broker) listen() (socket io.Closer, _ session.Listener, _ error) {
	var lc net.ListenConfig
	if sessiontest.Transport() == "tls" {
		ln, err := lc.Listen(context.Background(), "tcp", b.addr)
		if err != nil {
			return nil, nil, err
		}
		b.addr = ln.Addr().String()
		return ln, session.ListenTLS(ln, b.server, session.Config{}), nil
	}
	pc, err := lc.ListenPacket(context.Background(), "udp", b.addr)
	if err != nil {
		return nil, nil, err
	}
	b.addr = pc.LocalAddr().String()
	ln, err := session.ListenQUIC(pc, b.server, session.Config{ResetKey: &[32]byte{1}})
	return pc, ln, err
}

// Stop ends the current run. It is idempotent.
func (b *Broker) Stop() {
	r := b.run
	if r == nil {
		return
	}
	b.run = nil
	r.cancel()
	_ = r.ln.Close()
	b.wake()
	r.wg.Wait()
	_ = r.pc.Close()
}

// Lack makes later connections lack exactly these features. By default the broker has every feature of a
// single node.
func (b *Broker) Lack(features wire.Features) { b.lacks.Store(uint64(features)) }

func (b *Broker) features() wire.Features {
	return sessiontest.Features &^ wire.Features(b.lacks.Load())
}

// Script changes the broker's script.
func (b *Broker) Script(change func(s *Script)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.script)
}

func (b *Broker) current() Script { return locked(b, &b.script) }

// AddLog creates a stream, replacing one of the same name.
func (b *Broker) AddLog(name string, shards int) *Log { return b.add(name, shards, wire.KeepAll) }

// AddCache is like [Broker.AddLog] for a log to which clients apply the rules of a cache.
func (b *Broker) AddCache(name string, shards int) *Log { return b.add(name, shards, wire.KeepNewest) }

func (b *Broker) add(name string, shards int, keep wire.Keep) *Log {
	l := &Log{ID: batch.NewLogID(), Name: name, keep: keep}
	for range shards {
		l.Shards = append(l.Shards, &Shard{Generation: 1, producers: map[uint64]*producer{}, ids: map[recordID]original{}, cuts: map[uint64]uint64{}})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if old := b.logs[name]; old != nil {
		delete(b.byID, old.ID)
	}
	b.logs[name], b.byID[l.ID] = l, l
	return l
}

// Change changes a log under the broker's lock and wakes its subscriptions.
func (b *Broker) Change(f func()) {
	b.mu.Lock()
	f()
	b.mu.Unlock()
	b.wake()
}

// wake wakes every subscription. The caller holds the lock, so that a subscription that is about to
// wait does not miss it.
func (b *Broker) wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed.Broadcast()
}

// Cut truncates a shard at an offset, as a lossy failover does.
func (s *Shard) Cut(at uint64) {
	for len(s.Batches) > 0 && s.Batches[len(s.Batches)-1].NextOffset() > at {
		s.Batches = s.Batches[:len(s.Batches)-1]
	}
	s.next = at
	s.cuts[s.Generation] = at
	s.Generation++
}

// Reserve leaves the next n offsets empty, as a repair does.
func (s *Shard) Reserve(n uint64) { s.next += n }

// Forget forgets every producer.
func (s *Shard) Forget() { s.producers = map[uint64]*producer{} }

// Values returns the values stored in a shard, in order.
func (b *Broker) Values(l *Log, shard int) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []string
	for _, bt := range l.Shards[shard].Batches {
		out = append(out, values(bt)...)
	}
	return out
}

func values(bt batch.Batch) (out []string) {
	for _, rec := range records(bt) {
		out = append(out, string(rec.Value))
	}
	return out
}

// records yields the readable records of a batch with their offsets. It reuses one Record.
func records(bt batch.Batch) iter.Seq2[uint64, *batch.Record] {
	return func(yield func(uint64, *batch.Record) bool) {
		var rec batch.Record
		for r := bt.Records(); ; {
			if more, err := r.Next(&rec); err != nil || !more || !yield(r.Offset(), &rec) {
				return
			}
		}
	}
}

// locked reads a field of b under its lock.
func locked[T any](b *Broker, field *T) T {
	b.mu.Lock()
	defer b.mu.Unlock()
	return *field
}

// recorded copies a list of b under its lock.
func recorded[T any](b *Broker, list *[]T) []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(*list)
}

// Publishes returns every publish that arrived.
func (b *Broker) Publishes() []Publish { return recorded(b, &b.seen) }

// Tokens returns every token that clients presented.
func (b *Broker) Tokens() []string { return recorded(b, &b.auths) }

// Subscribes returns every subscription request.
func (b *Broker) Subscribes() []wire.Subscribe { return recorded(b, &b.starts) }

// Connections returns how many connections were ever authenticated.
func (b *Broker) Connections() int { return locked(b, &b.opened) }

// Lanes returns how many lanes were ever accepted, except control lanes.
func (b *Broker) Lanes() int { return locked(b, &b.accepted) }

// LastAsker returns the connection of the last lookup.
func (b *Broker) LastAsker() string { return locked(b, &b.asker) }

// KillConnections ends every connection.
func (b *Broker) KillConnections() {
	for c := range b.live() {
		_ = c.Close(code.Unavailable, "killed by the test")
	}
}

// Goodbye sends a Goodbye frame on every connection.
func (b *Broker) Goodbye() {
	for _, lane := range b.live() {
		_ = lane.SendFrame(0, &wire.Goodbye{Code: code.ShuttingDown, Message: "the test says so"})
	}
}

func (b *Broker) live() map[session.Conn]*session.Lane {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.conns)
}
