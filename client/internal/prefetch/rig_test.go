// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

const (
	testAckWait   = 32 * time.Second
	testRoundTrip = 50 * time.Millisecond
)

// rig plays the application and the brokers of a [Buffer]. Each broker leads one shard, in which a message's
// offset is its delivery number.
type rig struct {
	*Buffer
	t       *testing.T
	now     time.Time
	brokers []*testBroker
}

func (*rig) WakeReader()       {}
func (*rig) WakeSweep()        {}
func (*rig) Declined()         {}
func (r *rig) Clustered() bool { return len(r.shards) > 1 }

// testBroker records what its lane has sent.
type testBroker struct {
	*Lane
	r         *rig
	id        uint32
	delivered uint64

	flow       wire.Flow // the latest that is no receipt
	unanswered []func()
}

func (*testBroker) WakeWriter() {}

func (k *testBroker) Unreadable(_ uint32, _ uint64, err error) { k.r.t.Fatal(err) }

func newRig(t *testing.T, brokers, handlers int) *rig {
	r := &rig{t: t, now: time.Unix(1e9, 0)}
	r.Buffer = New(Config{MaxInFlight: 256, Bytes: 16 << 20, Concurrency: handlers}, r)
	r.SetHandled(true)
	for range brokers {
		r.brokers = append(r.brokers, &testBroker{r: r, id: r.AddShard().ID()})
	}
	for _, k := range r.brokers {
		ok := wire.Consumed{GroupID: 1, AckWaitUs: uint64(testAckWait.Microseconds()), Shards: []wire.Consuming{{Shard: k.id, Generation: 1}}}
		lane, err := r.Joined([]uint32{k.id}, &ok, k, r.now)
		if err != nil {
			t.Fatal(err)
		}
		k.Lane = lane
		lane.Start(r.now)
		k.read()
	}
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// sleep lets time pass, with a sweep whenever the buffer asks for one.
func (r *rig) sleep(d time.Duration) {
	end := r.now.Add(d)
	for at := r.Sweep(r.now); !at.After(end); at = r.Sweep(r.now) {
		r.now = at
	}
	r.now = end
}

// pull returns the next message, or nil.
func (r *rig) pull() *Claim {
	c := new(Claim)
	if !r.Pull(r.now, c, new(Record)) {
		return nil
	}
	return c
}

// next returns the next message, which must be the given one.
func (r *rig) next(shard uint32, offset uint64) *Claim {
	r.t.Helper()
	c := r.pull()
	if c == nil || c.from.shard.id != shard || c.offset != offset {
		r.t.Fatalf("pulled %+v, want message %d/%d", c, shard, offset)
	}
	return c
}

// wait checks that no message may start, and leaves a reader waiting.
func (r *rig) wait() (recheck time.Time) {
	r.t.Helper()
	if c := r.pull(); c != nil {
		r.t.Fatalf("message %d/%d starts", c.from.shard.id, c.offset)
	}
	return r.BeginWait(r.now)
}

func (r *rig) ack(c *Claim) { r.Settle(c, settle.Token{Op: wire.SettleAck}) }

// The kinds of deliveries.
var (
	presumed   = wire.Messages{}
	prefetched = wire.Messages{Prefetched: true}
	onDemand   = wire.Messages{Prefetched: true, OnDemand: true}
	offered    = wire.Messages{Offer: true}
)

// deliver delivers the next n messages in one frame.
func (k *testBroker) deliver(n int, f wire.Messages) {
	builder := batch.NewBuilder(batch.Limits{})
	for range n {
		k.r.must(builder.Add(batch.Record{Value: []byte("job")}))
	}
	records, err := builder.Build(0, 0, batch.None)
	k.r.must(err)
	records.Assign(batch.Assigned{Sequence: 1, BaseOffset: k.delivered + 1, Generation: 1})
	f.Shard, f.Generation, f.HandOut, f.Batch = k.id, 1, k.delivered+1, records
	k.delivered += uint64(n)
	d, err := CheckDelivery(&f)
	k.r.must(err)
	k.Deliver(d, 0, k.r.now)
}

// read takes the lane's frames, and describes its settlements and extensions.
func (k *testBroker) read() (requests []string) {
	frames, _ := k.Gather(nil, k.r.now)
	for len(frames) > 0 {
		h, err := wire.ParseHeader([wire.HeaderSize]byte(frames))
		k.r.must(err)
		requests = append(requests, k.take(h, frames[wire.HeaderSize:][:h.Size])...)
		frames = frames[wire.HeaderSize+h.Size:]
	}
	return requests
}

func (k *testBroker) take(h wire.Header, body []byte) (requests []string) {
	switch h.Type {
	case wire.TypeSettle:
		var f wire.Settle
		k.r.must(wire.ParseFrame(h, &f, body))
		for _, run := range f.Runs {
			op := map[wire.SettleOp]string{wire.SettleAck: "ack", wire.SettleNack: "nack", wire.SettleRelease: "release"}[run.Op]
			requests = append(requests, describe(op, run.Offset, int(run.Count)))
		}
		k.unanswered = append(k.unanswered, func() { _ = k.Settled(h.Corr, &wire.Settled{}) })
	case wire.TypeExtend:
		var f wire.Extend
		k.r.must(wire.ParseFrame(h, &f, body))
		requests = append(requests, describe("start", f.Tokens[0].Offset, len(f.Tokens)))
		k.unanswered = append(k.unanswered, func() { _ = k.Extended(h.Corr, &wire.Extended{}, k.r.now) })
	default:
		var f wire.Flow
		k.r.must(wire.ParseFrame(h, &f, body))
		if f.HasStartWindow {
			k.flow = f
		}
	}
	return requests
}

func describe(op string, first uint64, n int) string {
	if n == 1 {
		return fmt.Sprint(op, " ", first)
	}
	return fmt.Sprintf("%s %d-%d", op, first, first+uint64(n)-1)
}

// expect checks the settlements and extensions that the lane sends now.
func (k *testBroker) expect(want ...string) {
	k.r.t.Helper()
	if got := k.read(); !slices.Equal(got, want) {
		k.r.t.Fatalf("broker %d got %q, want %q", k.id, got, want)
	}
}

// respond confirms the requests that were read, a round trip later.
func (k *testBroker) respond() {
	k.r.now = k.r.now.Add(testRoundTrip)
	for _, respond := range k.unanswered {
		respond()
	}
	k.unanswered = nil
	k.r.Finished()
}
