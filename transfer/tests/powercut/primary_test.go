// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// The logs of a primary. Each segment holds about three records.
const (
	stream = "stream"
	cache  = "cache"
	tiered = "tiered"
	doomed = "doomed" // a tiered stream that a test may delete

	segmentBytes = 4 << 10
	valueBytes   = 1400
	kafkaAddress = "127.0.0.1:9092" // on the simulated network
)

func inVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		// The clock starts in 2000, and Kafka's epochs in 2025.
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		test(t)
	})
}

// primary is the node that is copied. Its own power never fails.
type primary struct {
	*margaytest.Node
	t       *testing.T
	client  *client.Client
	source  *copies.Client
	random  *rand.ChaCha8
	written map[string]uint64 // records, by log
}

func startPrimary(t *testing.T, opts ...margaytest.Option) *primary {
	p := &primary{Node: margaytest.Start(t, opts...), t: t, random: rand.NewChaCha8([32]byte{}), written: map[string]uint64{}}
	p.connect()
	small := control.LogSpec{SegmentBytes: new(int64(segmentBytes))}
	p.create(control.PresetStream, stream, small)
	p.create(control.PresetCache, cache, small)
	small.Tiered, small.LocalMaxBytes = new(true), small.SegmentBytes
	p.create(control.PresetStream, tiered, small)
	p.create(control.PresetStream, doomed, small)
	return p
}

func (p *primary) connect() {
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM([]byte(p.Context().CA))
	p.client = p.Connect()
	p.source = &copies.Client{REST: p.Control(), TLS: trust, Connect: p.Network().DialQUIC, Timeout: time.Minute, Wait: time.Minute}
}

func (p *primary) create(preset, name string, spec control.LogSpec) {
	p.t.Helper()
	spec.Name = name
	_, err := p.source.REST.Logs(preset).Create(p.t.Context(), control.DefaultTenant, control.DefaultNamespace, spec)
	must(p.t, err)
}

func (p *primary) delete(log string) {
	p.t.Helper()
	must(p.t, p.source.REST.Logs(control.PresetStream).Delete(p.t.Context(), control.DefaultTenant, control.DefaultNamespace, log, 0))
}

// write adds records to each of the logs. The cache has two keys, so it compacts.
func (p *primary) write(records int, logs ...string) {
	p.t.Helper()
	for _, log := range logs {
		publisher := p.client.Publisher(log)
		for range records {
			r := client.Record{Key: fmt.Append(nil, p.written[log]%2), Value: make([]byte, valueBytes)}
			_, _ = p.random.Read(r.Value) // never fails
			_, err := publisher.Publish(await.Within(p.t), r)
			must(p.t, err)
			p.written[log]++
		}
	}
}

// trim deletes all but the newest records of a stream.
func (p *primary) trim(log string, keep uint64) {
	p.t.Helper()
	_, err := p.client.Trim(await.Within(p.t), log, client.TrimBeforeOffset(0, p.written[log]-keep))
	must(p.t, err)
}

// fill gives each log some segments, and waits until the oldest of the tiered streams are only objects.
func (p *primary) fill() {
	p.write(10, stream, cache, tiered, doomed)
	time.Sleep(upkeepTime)
}

// upkeepTime is long enough for the primary to compact, upload and delete the segments that are due.
const upkeepTime = 3 * time.Second

func withKafka(cfg *node.Config) { cfg.Kafka = &node.Kafka{Listen: kafkaAddress, Dev: true} }

// commitOffset stores a Kafka group's offset in the stream.
func (p *primary) commitOffset(offset int64) {
	p.t.Helper()
	commit := &kmsg.OffsetCommitRequest{Version: 5, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: stream, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}},
	}}
	await.Poll{Every: 100 * time.Millisecond}.True(p.t, "the coordinator", func() bool {
		p.askKafka(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: commit.Group})
		return p.askKafka(commit).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
	})
}

// askKafka sends a request of a version without tagged fields.
func (p *primary) askKafka(request kmsg.Request) kmsg.Response {
	p.t.Helper()
	conn, err := p.Network().DialContext(p.t.Context(), "tcp", kafkaAddress)
	must(p.t, err)
	defer conn.Close()
	_, err = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1))
	must(p.t, err)
	var header struct{ Size, CorrelationID int32 }
	must(p.t, binary.Read(conn, binary.BigEndian, &header))
	body := make([]byte, header.Size-4)
	_, err = io.ReadFull(conn, body)
	must(p.t, err)
	response := request.ResponseKind()
	must(p.t, response.ReadFrom(body))
	return response
}

// served describes the records that a client reads from all logs but the doomed one.
func served(t *testing.T, c *client.Client) string {
	t.Helper()
	var lines []string
	for _, log := range []string{stream, tiered} {
		s, err := c.Subscribe(await.Within(t), log, client.FromEarliest(), client.UntilMark())
		must(t, err)
		for r, err := range s.Records(await.Within(t)) {
			must(t, err)
			lines = append(lines, fmt.Sprintf("%s %03d %08x", log, r.Offset, crc32.ChecksumIEEE(r.Value)))
		}
		s.Close()
	}
	for e, err := range c.Cache(cache).List(await.Within(t)) {
		must(t, err)
		lines = append(lines, fmt.Sprintf("%s %s %08x", cache, e.Key, crc32.ChecksumIEEE(e.Value)))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// wantServed starts a node on a copy of a directory, and compares what it serves.
func wantServed(t *testing.T, fsys vfs.FS, dir, want string) {
	t.Helper()
	n := margaytest.Start(t, func(cfg *node.Config) { export(t, fsys, dir, cfg.Dir) })
	defer n.Stop()
	c := n.Connect()
	defer c.Close()
	if got := served(t, c); got != want {
		t.Fatalf("the node serves\n%s\nwant\n%s", got, want)
	}
}
