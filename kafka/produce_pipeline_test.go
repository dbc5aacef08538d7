// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

const pipelinePartitions = 4

// pipeline is one Kafka connection in virtual time. The test plays the client, and the broker, which
// acknowledges a batch only when told to.
type pipeline struct {
	Broker // for the methods that a produce does not use
	Groups // not used
	*session.MemoryListener
	t      *testing.T
	routes *router.Table
	server *Server
	client net.Conn
	sent   int32 // requests

	mu        sync.Mutex
	arrived   []arrival
	acked     int
	responses []*kmsg.ProduceResponse
}

// arrival is a batch that has reached the broker.
type arrival struct {
	lane        *session.Lane
	correlation uint64
	shard       uint32
	sequence    uint64
}

func (p *pipeline) Routes() *router.Table { return p.routes }
func (p *pipeline) Unreachable() []string { return nil }

func (p *pipeline) NextConnection() uint64 { return 1 }

func (p *pipeline) HoldSocket() (release func(), mayKeep bool) { return func() {}, true }

func (p *pipeline) Dial(ctx context.Context, remote net.Addr) (session.Conn, error) {
	return p.MemoryListener.Dial(ctx, remote)
}

func (p *pipeline) Verify(string) (*token.Claims, error) {
	return &token.Claims{Grants: []token.Grant{{Actions: []token.Action{token.Publish}, Resource: "default/default/t"}}}, nil
}

// withPipeline runs a test, and then checks that the closed connection has returned its memory.
func withPipeline(t *testing.T, test func(*pipeline)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &pipeline{t: t, MemoryListener: session.ListenMemory(session.Config{}), routes: router.NewTable("b1")}
		p.routes.Swap(router.New(1, "b1", []*router.Log{{
			ID: router.LogID{1}, Name: "default/default/t", Info: &control.Log{ID: batch.LogID{1}, Name: "t", Shards: pipelinePartitions},
			Shards: slices.Repeat([]router.Shard{{Leader: "b1", Generation: 1}}, pipelinePartitions),
		}}))
		var err error
		p.server, err = New(Config{
			Node: "b1", Address: "127.0.0.1:1", Broker: p, Groups: p, ControlPlane: control.ClientConfig{Address: "http://127.0.0.1:1"},
			DevKey: "key", DevToken: func() string { return "token" },
		})
		if err != nil {
			t.Fatal(err)
		}
		var socket net.Conn
		p.client, socket = net.Pipe()
		var running sync.WaitGroup
		running.Go(func() { p.acceptLanes(&running) })
		running.Go(func() { newConn(p.server, socket, noPlaces()).serve(t.Context()) })
		running.Go(p.readResponses)
		defer func() {
			p.client.Close()
			running.Wait()
			p.Close()
			if !p.server.produce.TranscodeBytes.TryAcquire(p.server.cfg.RequestBytes) {
				t.Error("the connection has not returned its memory")
			}
		}()
		test(p)
	})
}

func (p *pipeline) acceptLanes(running *sync.WaitGroup) {
	conn, err := p.Accept(p.t.Context())
	if err != nil {
		return
	}
	conn.SetMaxFrame(wire.MaxFrame)
	for {
		lane, err := conn.AcceptLane(p.t.Context())
		if err != nil {
			return
		}
		running.Go(func() { p.serveLane(lane) })
	}
}

func (p *pipeline) serveLane(lane *session.Lane) {
	defer lane.Reset(0)
	replies := map[wire.Type]wire.Frame{
		wire.TypeHello: &wire.HelloOk{Version: wire.Version, Features: wire.CommonFeatures}, wire.TypeAuth: &wire.AuthOk{}, wire.TypeProducerClose: &wire.Done{},
	}
	for {
		h, err := lane.ReadHeader()
		if err != nil {
			return
		}
		body, err := lane.AppendBody(nil)
		if err != nil {
			return
		}
		if reply := replies[h.Type]; reply != nil {
			lane.SendFrame(h.Corr, reply)
			continue
		}
		var f wire.Publish
		if err := wire.ParseFrame(h, &f, body); err != nil {
			p.t.Errorf("frame %s: %v", h.Type, err)
			return
		}
		b, err := batch.CheckProduced(f.Batch, batch.Limits{}.Effective())
		if err != nil {
			p.t.Errorf("batch: %v", err)
			return
		}
		p.mu.Lock()
		p.arrived = append(p.arrived, arrival{lane, h.Corr, f.Shard, b.ProducerSequence()})
		p.mu.Unlock()
	}
}

func (p *pipeline) readResponses() {
	for {
		var head [8]byte // size and correlation id
		if _, err := io.ReadFull(p.client, head[:]); err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
		r := &kmsg.ProduceResponse{Version: 8}
		if _, err := io.ReadFull(p.client, body); err != nil || r.ReadFrom(body) != nil {
			return
		}
		p.mu.Lock()
		p.responses = append(p.responses, r)
		p.mu.Unlock()
	}
}

// produce sends a request with one record for each of the first partitions. sizes are their sizes.
func (p *pipeline) produce(sizes ...int) {
	p.t.Helper()
	topic := kmsg.ProduceRequestTopic{Topic: "t"}
	for i, size := range sizes {
		record := kmsg.Record{Value: make([]byte, size)}
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		records := record.AppendTo(nil)
		b := (&kmsg.RecordBatch{Length: int32(49 + len(records)), Magic: 2, NumRecords: 1, ProducerID: -1, Records: records}).AppendTo(nil)
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b})
	}
	p.sent++
	r := &kmsg.ProduceRequest{Version: 8, Acks: -1, Topics: []kmsg.ProduceRequestTopic{topic}}
	if _, err := p.client.Write(kmsg.NewRequestFormatter().AppendRequest(nil, r, p.sent)); err != nil {
		p.t.Fatal(err)
	}
	synctest.Wait()
}

// ack acknowledges the n oldest batches that are in flight.
func (p *pipeline) ack(n int) {
	p.mu.Lock()
	oldest := p.arrived[p.acked : p.acked+n]
	p.acked += n
	p.mu.Unlock()
	for _, a := range oldest {
		a.lane.SendFrame(a.correlation, &wire.Published{Count: 1, BaseOffset: a.sequence})
	}
	synctest.Wait()
}

// roundTrip produces one record, which the broker stores after the latency.
func (p *pipeline) roundTrip(latency time.Duration) {
	p.t.Helper()
	p.produce(1)
	p.expectInFlight("a request on an idle connection", 1)
	time.Sleep(latency)
	p.ack(1)
}

// expectInFlight checks the number of unacknowledged batches, and that each partition's arrived in order.
func (p *pipeline) expectInFlight(when string, want int) {
	p.t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if got := len(p.arrived) - p.acked; got != want {
		p.t.Fatalf("%s: %d batches are in flight, want %d", when, got, want)
	}
	var last [pipelinePartitions]uint64
	for _, a := range p.arrived {
		if a.sequence != last[a.shard]+1 {
			p.t.Fatalf("%s: partition %d got batch %d after %d", when, a.shard, a.sequence, last[a.shard])
		}
		last[a.shard] = a.sequence
	}
}

// expectResponses checks that exactly the first n requests have succeeded, in order.
func (p *pipeline) expectResponses(n int) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.responses) != n {
		p.t.Fatalf("%d responses, want %d", len(p.responses), n)
	}
	for i, r := range p.responses {
		if got := r.Topics[0].Partitions[0]; got.ErrorCode != 0 || got.BaseOffset != int64(i+1) {
			p.t.Fatalf("response %d: %+v", i+1, got)
		}
	}
}

func TestAllRequestsAndPartitionsOfAConnectionAreInFlightAtOnce(t *testing.T) {
	for _, latency := range []time.Duration{0, time.Millisecond, 80 * time.Millisecond} {
		withPipeline(t, func(p *pipeline) {
			p.roundTrip(latency)
			p.roundTrip(latency * 3 / 2)
			for range 5 {
				p.produce(100, 100, 100, 100)
			}
			p.expectInFlight("five requests", 5*pipelinePartitions)
			p.expectResponses(2)
			p.ack(5 * pipelinePartitions)
			p.expectResponses(7)
		})
	}
}
