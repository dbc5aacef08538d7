// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"log"
	"net"
	"os"
	"testing"
	"time"

	"github.com/rcrowley/go-metrics"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/internal/ports"
	"margay.dev/node"
	"margay.dev/wire/control"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == applicationArgument {
		if err := chaosApplication(); err != nil {
			log.Fatal(err)
		}
		return
	}
	if len(os.Args) == 5 && os.Args[1] == workerArgument {
		log.Fatal(runPoisonWorker(os.Args[2], os.Args[3], os.Args[4]))
	}
	metrics.UseNilMetrics = true // or sarama starts a goroutine that never ends
	cluster.Main(m)
}

// patience is the deadline of every wait, far beyond what a healthy run needs.
const patience = 90 * time.Second

const defaultUser = "default/default"

func within(tb testing.TB) context.Context {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), patience)
	tb.Cleanup(cancel)
	return ctx
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// server is a node or a cluster with a Kafka listener.
type server struct {
	tb      testing.TB
	seeds   []string
	secure  bool
	context control.Context
	control *control.Client
	connect func(...client.Option) *client.Client
	node    *margaytest.Node // nil for a cluster
}

// startNode runs a single node in the test's process. The mode is local.KafkaDev or local.KafkaTLS.
func startNode(tb testing.TB, mode string, opts ...margaytest.Option) *server {
	tb.Helper()
	trio.Skip(tb, "the brokers would share one Kafka port")
	free, err := ports.Free(1)
	must(tb, err)
	address := ports.Address(free[0])
	listen := func(c *node.Config) { c.Kafka = &node.Kafka{Listen: address, Dev: mode == local.KafkaDev} }
	n := margaytest.Start(tb, append([]margaytest.Option{listen}, opts...)...)
	if len(n.ClientOptions()) == 0 && os.Getenv("MARGAY_TEST_SKIP_PROCESSES") != "" {
		tb.Skip("needs real sockets for its programs or clients, and MARGAY_TEST_SKIP_PROCESSES is set")
	}
	return &server{
		tb: tb, seeds: []string{address}, secure: mode == local.KafkaTLS,
		context: n.Context(), control: n.Control(), connect: n.Connect, node: n,
	}
}

// dialContext opens a TCP connection on the server's network, which may be simulated.
func (s *server) dialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if s.node == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return s.node.Network().DialContext(ctx, network, address)
}

// dialKafka opens a connection to a listener, with TLS if the server has it.
func (s *server) dialKafka(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := s.dialContext(ctx, network, address)
	if err != nil || !s.secure {
		return c, err
	}
	secured := tls.Client(c, s.tls())
	// A handshake that began in a read would hold a mutex against the writer, and stop virtual time.
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return secured, nil
}

// startCluster runs three brokers as processes.
func startCluster(tb testing.TB, mode string) (*server, *cluster.Cluster) {
	tb.Helper()
	// By default, a broker that has not stopped after 3 s exits with an error, even after a stall.
	c := cluster.Start(tb, cluster.Config{Kafka: mode, Settings: []string{"shutdown.grace=30s"}})
	return &server{tb: tb, seeds: c.KafkaBrokers(), secure: mode == local.KafkaTLS, context: c.Context(), control: c.Control(), connect: c.Connect}, c
}

func (s *server) tls() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.context.CA))
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}
}

// franz returns a client with the administrator's key.
func (s *server) franz(opts ...kgo.Opt) *kgo.Client {
	s.tb.Helper()
	return s.franzAs(defaultUser, s.context.APIKey, opts...)
}

func (s *server) franzAs(user, key string, opts ...kgo.Opt) *kgo.Client {
	s.tb.Helper()
	all := []kgo.Opt{kgo.SeedBrokers(s.seeds...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0)}
	switch {
	case s.node != nil:
		all = append(all, kgo.Dialer(s.dialKafka), kgo.WithDecompressor(decompressor{kgo.DefaultDecompressor()}))
	case s.secure: // unlike a dialer, this lets a test set kgo.DialTimeout
		all = append(all, kgo.DialTLSConfig(s.tls()))
	}
	if s.secure {
		all = append(all, kgo.SASL(plain.Auth{User: user, Pass: key}.AsMechanism()))
	}
	c, err := kgo.NewClient(append(all, opts...)...)
	must(s.tb, err)
	s.tb.Cleanup(c.Close)
	return c
}

// createTopic creates a topic through the listener. configs holds names and values in turn.
func (s *server) createTopic(name string, partitions int32, configs ...string) {
	s.tb.Helper()
	r, err := createRequest(name, partitions, configs...).RequestWith(within(s.tb), s.franz())
	must(s.tb, err)
	if t := r.Topics[0]; t.ErrorCode != 0 {
		s.tb.Fatalf("create %s: %v: %s", name, kerr.ErrorForCode(t.ErrorCode), *t.ErrorMessage)
	}
}

func createRequest(name string, partitions int32, configs ...string) *kmsg.CreateTopicsRequest {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}
	for i := 0; i < len(configs); i += 2 {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	r := kmsg.NewPtrCreateTopicsRequest()
	r.Topics = append(r.Topics, t)
	return r
}

// fetch returns the first n records of a topic, as franz-go reads them.
func (s *server) fetch(topic string, n int) []*kgo.Record {
	s.tb.Helper()
	c := s.franz(kgo.ConsumeTopics(topic))
	defer c.Close()
	return poll(s.tb, c, n)
}

func poll(tb testing.TB, c *kgo.Client, n int) (all []*kgo.Record) {
	tb.Helper()
	for ctx := within(tb); len(all) < n; {
		f := c.PollFetches(ctx)
		if err := f.Err(); err != nil {
			tb.Fatalf("after %d of %d records: %v", len(all), n, err)
		}
		all = append(all, f.Records()...)
	}
	return all
}

// stored returns all records of a log, as the native client reads them.
func (s *server) stored(name string) (all []client.Record) {
	s.tb.Helper()
	c := s.connect()
	defer c.Close()
	ctx := within(s.tb)
	sub, err := c.Subscribe(ctx, name, client.FromEarliest(), client.UntilMark())
	must(s.tb, err)
	defer sub.Close()
	for r, err := range sub.Records(ctx) {
		must(s.tb, err)
		all = append(all, r)
	}
	return all
}

// socket speaks the Kafka protocol without a client's retries and checks.
type socket struct {
	tb testing.TB
	net.Conn
}

// dial connects to the first broker, and does not log in.
func (s *server) dial() *socket {
	s.tb.Helper()
	c, err := s.dialContext(within(s.tb), "tcp", s.seeds[0])
	must(s.tb, err)
	if s.secure {
		c = tls.Client(c, s.tls())
	}
	s.tb.Cleanup(func() { _ = c.Close() })
	must(s.tb, c.SetDeadline(time.Now().Add(patience)))
	return &socket{s.tb, c}
}

// send writes a request with the given version.
func (c *socket) send(version int16, r kmsg.Request) {
	c.tb.Helper()
	r.SetVersion(version)
	_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, r, 7))
	must(c.tb, err)
}

func (c *socket) frame() ([]byte, error) {
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	b := make([]byte, size)
	_, err := io.ReadFull(c, b)
	return b, err
}

func (c *socket) receive(to kmsg.Request) kmsg.Response {
	c.tb.Helper()
	b, err := c.frame()
	must(c.tb, err)
	r := to.ResponseKind()
	if b = b[4:]; r.IsFlexible() && r.Key() != kmsg.ApiVersions.Int16() {
		b = b[1:]
	}
	must(c.tb, r.ReadFrom(b))
	return r
}

func (c *socket) call(version int16, r kmsg.Request) kmsg.Response {
	c.tb.Helper()
	must(c.tb, c.SetDeadline(time.Now().Add(patience)))
	c.send(version, r)
	return c.receive(r)
}

// expectClosed requires that the listener closes the connection without a response.
func (c *socket) expectClosed() {
	c.tb.Helper()
	var timeout net.Error
	if b, err := c.frame(); err == nil || (errors.As(err, &timeout) && timeout.Timeout()) {
		c.tb.Fatalf("the connection stays open: %d bytes, %v", len(b), err)
	}
}

// producerAt is the producer fields of a batch.
type producerAt struct {
	id       int64
	epoch    int16
	sequence int32
}

var noProducer = producerAt{-1, -1, -1}

func encodeBatch(p producerAt, attributes int16, count int, records []byte) []byte {
	b := (&kmsg.RecordBatch{
		Length: int32(49 + len(records)), Magic: 2, Attributes: attributes, FirstTimestamp: -1, NumRecords: int32(count),
		ProducerID: p.id, ProducerEpoch: p.epoch, FirstSequence: p.sequence, Records: records,
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func batchOf(p producerAt, values ...string) []byte {
	var records []byte
	for i, v := range values {
		r := kmsg.Record{OffsetDelta: int32(i), Value: []byte(v)}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		records = r.AppendTo(records)
	}
	return encodeBatch(p, 0, len(values), records)
}

func produceRequest(topic string, data []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: data}}},
	}}
}

// produce sends a batch to partition 0.
func (c *socket) produce(topic string, data []byte) kmsg.ProduceResponseTopicPartition {
	c.tb.Helper()
	return c.call(9, produceRequest(topic, data)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

func fetchRequest(topic string, offset int64, wait time.Duration) *kmsg.FetchRequest {
	r, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	r.MinBytes, r.MaxWaitMillis = 1, int32(wait.Milliseconds())
	r.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return r
}

// fetch reads partition 0.
func (c *socket) fetch(topic string, offset int64, wait time.Duration) kmsg.FetchResponseTopicPartition {
	c.tb.Helper()
	return c.call(12, fetchRequest(topic, offset, wait)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

func expectCode(tb testing.TB, what string, got int16, want *kerr.Error) {
	tb.Helper()
	if (want == nil && got != 0) || (want != nil && got != want.Code) {
		tb.Errorf("%s: got %v, want %v", what, kerr.ErrorForCode(got), want)
	}
}
