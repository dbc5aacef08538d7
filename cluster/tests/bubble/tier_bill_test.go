// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

var fullBill = flag.Bool("bill", false, "run TestStoreBill at the sizes of docs/benchmarks/features.md")

const (
	billedValue   = 16 << 10
	billedSegment = 512 << 10
	billedCache   = 2 << 20 // smaller than every stream, or it would hide repeated downloads
	quietAge      = 5 * time.Second
)

// bill is the use of a store.
type bill struct{ requests, downloaded, uploaded int64 }

// billed is a single node with the tiered stream "s". It counts the calls of its directory store.
type billed struct {
	*Node
	t       *testing.T
	client  *client.Client
	records int
	data    int64       // size of their values
	stored  int64       // bytes that fill has uploaded
	times   []time.Time // by offset

	mu   sync.Mutex
	bill bill
}

func startBilled(t *testing.T, b *Bubble, spec control.LogSpec) *billed {
	trio.Skip(t, "the store is the single node's own directory")
	x := &billed{t: t, Node: b.Start(func(cfg *node.Config) { cfg.Tier.CacheBytes = billedCache })}
	x.OverTLS()
	spec.Name = "s"
	spec.Tiered = new(true)
	spec.SegmentBytes = new(int64(billedSegment))
	spec.LocalMaxBytes = new(int64(billedSegment))
	must(x.API().Logs(control.PresetStream).Create(t.Context(), "default", "default", spec))(t)
	x.attach()
	return x
}

// attach connects to the node, and begins a new bill.
func (x *billed) attach() {
	x.client = x.Connect()
	store := node.DefaultTierDir(x.cfg.Dir) + "/"
	// The owner and the presence objects are polled whatever the workload, and more often in a node's own
	// directory than in a bucket. Over a day, those reads would count as downloads of the data.
	counted := func(path string) bool {
		name, inStore := strings.CutPrefix(path, store)
		return inStore && name != tier.OwnerName && !strings.HasPrefix(name, tier.PresencePrefix)
	}
	x.Faults().Add(&faultfs.Rule{Path: counted, Hook: x.count})
	x.takeBill()
}

func (x *billed) count(c faultfs.Call) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch c.Op {
	case faultfs.OpenRead, faultfs.Rename, faultfs.List, faultfs.Remove: // GET, PUT, LIST and DELETE
		x.bill.requests++
	case faultfs.ReadAt:
		x.bill.downloaded += c.Size
	case faultfs.WriteAt:
		x.bill.uploaded += c.Size
	default:
	}
}

// takeBill returns the use of the store since its last call.
func (x *billed) takeBill() bill {
	x.mu.Lock()
	defer x.mu.Unlock()
	taken := x.bill
	x.bill = bill{}
	return taken
}

func (x *billed) write(p *client.Publisher, r client.Record) {
	x.times = append(x.times, publish(x.t, p, r).AppendTime)
	x.records++
	x.data += int64(len(r.Value))
}

// fill publishes records, and restarts the node once they are in the store, so that it remembers nothing.
func (x *billed) fill(records int, edit func(offset int, r *client.Record)) {
	p := x.client.Publisher("s")
	for i := range records {
		r := client.Record{Key: fmt.Append(nil, i), Value: make([]byte, billedValue)}
		edit(i, &r)
		x.write(p, r)
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(30 * time.Second)
	x.client.Close()
	x.Stop()
	x.stored = x.takeBill().uploaded
	x.Boot()
	x.attach()
}

func unedited(int, *client.Record) {}

// group creates the group "g" at the earliest offset.
func (x *billed) group(cfg client.GroupConfig) *client.Group {
	cfg.From = client.PlaceEarliest()
	g := x.client.Queue("s").Group("g")
	must(0, g.Ensure(x.t.Context(), cfg))(x.t)
	return g
}

func (x *billed) replay() {
	s := must(x.client.Subscribe(x.t.Context(), "s", client.FromEarliest()))(x.t)
	defer s.Close()
	take(x.t, s, x.records)
}

// work acks the messages of a new group, more slowly than the store delivers. It returns their offsets.
func (x *billed) work(cfg client.GroupConfig) (offsets []uint64) {
	x.group(cfg)
	c := must(x.client.Queue("s").Consume(x.t.Context(), "g", client.MaxInFlight(8)))(x.t)
	defer c.Close()
	for range x.records {
		m := must(nextMessage(timeout(x.t, patience), c))(x.t)
		time.Sleep(3 * time.Minute / time.Duration(x.records)) // long enough for the search for expired messages
		must(0, m.Ack(x.t.Context()))(x.t)
		offsets = append(offsets, m.Offset)
	}
	return offsets
}

// idle leaves a backlog to a group without consumers, whose messages a monitor counts 24 times. If expire
// is set, their TTLs end one after another.
func (x *billed) idle(records int, day time.Duration, expire bool) {
	x.fill(records, func(i int, r *client.Record) {
		if expire {
			r.TTL = day/4 + day/2/time.Duration(records)*time.Duration(i)
		}
	})
	g := x.group(client.GroupConfig{})
	for hour := range 24 {
		time.Sleep(day / 24)
		info := must(g.Info(x.t.Context(), client.Counted()))(x.t)
		marked := expire && info.Ready > 0 // some of those may have just expired
		if (!info.Exact && !marked) || info.Ready+info.Totals.Expired != uint64(records) || (expire && hour == 23 && info.Ready > 0) {
			x.t.Fatalf("count %d: %+v", hour, info)
		}
	}
}

// trickle publishes one small record for each segment age.
func (x *billed) trickle(records int) {
	p := x.client.Publisher("s")
	for range records {
		x.write(p, client.Record{Value: make([]byte, 256)})
		time.Sleep(quietAge + quietAge/10)
	}
}

// TestStoreBill counts the store's requests and bytes for each workload at two sizes.
func TestStoreBill(t *testing.T) {
	records, factor, day := 256, 2, 16*time.Minute
	if *fullBill {
		records, factor, day = 1024, 10, 24*time.Hour
	}
	for _, w := range []struct {
		name string
		spec control.LogSpec
		run  func(x *billed, records int)
		// downloads is how often the data may be downloaded. Each upload may also be read back once.
		downloads float64
	}{
		{name: "idle", downloads: 0.1, run: func(x *billed, n int) { x.idle(n, day, false) }},
		{name: "idle with TTLs", downloads: 1.02, run: func(x *billed, n int) { x.idle(n, day, true) }},
		{name: "replay", downloads: 1.02, run: func(x *billed, n int) {
			x.fill(n, unedited)
			x.replay()
		}},
		{name: "backlog", downloads: 1.02, run: func(x *billed, n int) {
			x.fill(n, unedited)
			x.work(client.GroupConfig{})
		}},
		// A row does not tell TTLs from priorities, so the leader searches these objects first.
		{name: "backlog with TTLs, by key", downloads: 2.3, run: func(x *billed, n int) {
			x.fill(n, func(_ int, r *client.Record) { r.TTL = time.Hour })
			x.work(client.GroupConfig{OrderByKey: true})
		}},
		{name: "quiet", spec: control.LogSpec{SegmentAge: new(control.Duration(quietAge))}, run: func(x *billed, n int) {
			x.trickle(2 * n) // enough to close a segment that was uploaded in parts
		}},
	} {
		t.Run(w.name, func(t *testing.T) {
			measure := func(records int) (got bill) {
				Run(t, 1, func(t *testing.T, b *Bubble) {
					x := startBilled(t, b, w.spec)
					w.run(x, records)
					got = x.takeBill()
					t.Logf("%s, %d bytes of values, %d stored before: %+v", w.name, x.data, x.stored, got)
					if times := float64(got.downloaded-got.uploaded) / float64(max(x.data, x.stored)); times > w.downloads {
						t.Errorf("the data was downloaded %.2f times", times)
					}
					got.uploaded += x.stored // alone, a workload's uploads jump from nothing when its acks fill a segment
				})
				return got
			}
			small, large := measure(records), measure(factor*records)
			// The part that stays on the disk is a greater share of the small stream, and the sizes of the
			// ranges depend on scheduling.
			linear := func(small, large int64) bool { return float64(large) <= 1.3*float64(factor)*float64(small) }
			if !linear(small.requests, large.requests) || !linear(small.uploaded, large.uploaded) {
				t.Errorf("%d times the data has raised the bill from %+v to %+v", factor, small, large)
			}
		})
	}
}
