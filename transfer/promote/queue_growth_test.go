// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const grownShards = 4

// growingQueue is a queue that drops unmatched messages, so a shard that opens without a group loses them.
type growingQueue struct {
	*switchRig
	queue  *client.Queue
	id     string
	groups map[string]uint64 // ids by name
	pushed []string          // keys of the acknowledged messages

	mu      sync.Mutex
	stalled []string      // directories whose writes wait
	resume  chan struct{} // closed to end that wait
}

// regionsOf maps each group to the prefixes of the keys that it selects.
func regionsOf() map[string][]string {
	return map[string][]string{"eu": {"eu/"}, "us": {"us/"}, "audit": {"eu/", "us/"}}
}

func startGrowingQueue(t *testing.T) *growingQueue {
	q := &growingQueue{groups: map[string]uint64{}, resume: make(chan struct{})}
	stall := &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: q.isStalled, Hook: func(faultfs.Call) { <-q.resume }}
	q.switchRig = startPrimary(t, t.TempDir(), func(c *node.Config) { c.FS = faultfs.Wrap(disk.OS(), stall) })
	created, err := q.node.Admin().CreateQueue(t.Context(), admin.QueueSpec{Name: "jobs", Unmatched: new(control.UnmatchedDrop)})
	q.must(err)
	q.id, q.queue = created.ID, q.node.Connect().Queue("jobs")
	for name, prefixes := range regionsOf() {
		g := q.queue.Group(name)
		q.must(g.Ensure(t.Context(), client.GroupConfig{Filter: &client.KeyFilter{Prefixes: prefixes}}))
		info, err := g.Info(t.Context())
		q.must(err)
		q.groups[name] = info.ID
	}
	q.push("before", 0)
	return q
}

func (q *growingQueue) isStalled(name string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Contains(q.stalled, filepath.Join(filepath.Base(filepath.Dir(filepath.Dir(name))), filepath.Base(filepath.Dir(name))))
}

// stall keeps shards that are yet to be added from storing anything, so that they stay closed.
func (q *growingQueue) stall(shards ...int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, shard := range shards {
		q.stalled = append(q.stalled, filepath.Join(q.id, fmt.Sprint(shard)))
	}
}

func (q *growingQueue) grow() error {
	_, err := q.node.Admin().UpdateQueue(q.t.Context(), "jobs", 0, admin.QueuePatch{Shards: new(grownShards), MoveKeys: true})
	return err
}

// push adds a message of each region to each of the shards. Its client is new, and so knows every shard.
func (q *growingQueue) push(era string, shards ...uint32) {
	q.t.Helper()
	c := q.node.Connect()
	defer c.Close()
	for _, shard := range shards {
		for _, region := range []string{"eu", "us"} {
			for i := 0; ; i++ {
				rec := client.Record{Key: fmt.Appendf(nil, "%s/%s/%d", region, era, i)}
				home, err := c.Queue("jobs").ShardOf(await.Within(q.t), rec)
				q.must(err)
				if home == shard {
					_, err = c.Queue("jobs").Push(await.Within(q.t), rec)
					q.must(err)
					q.pushed = append(q.pushed, string(rec.Key))
					break
				}
			}
		}
	}
}

// wantClosed fails unless some shard has yet to adopt the groups.
func (q *growingQueue) wantClosed() {
	q.t.Helper()
	ctx, cancel := context.WithTimeout(q.t.Context(), 3*time.Second)
	defer cancel()
	if _, err := q.node.Connect().Queue("jobs").Groups(ctx); err == nil {
		q.t.Fatal("every shard is open")
	}
}

// showAnnouncement gives copies the catalog as it is between the two commits, which a single node passes at once.
func (q *growingQueue) showAnnouncement() {
	export, err := q.node.Control().ExportCatalog(q.t.Context())
	q.must(err)
	at := slices.IndexFunc(export.Rows, func(r control.CatalogRow) bool { return r.Kind == "log" && r.Key == q.id })
	var row map[string]json.RawMessage
	q.must(json.Unmarshal(export.Rows[at].Value, &row))
	row["first_shards"], row["next_shards"] = json.RawMessage("1"), fmt.Append(nil, grownShards)
	export.Rows[at].Value, err = json.Marshal(row)
	q.must(err)
	q.onRequest(func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == control.CatalogPath && json.NewEncoder(w).Encode(export) == nil
	})
}

// wantEveryMessage drains one group after the other, so that the last has no worker until the end.
func (q *growingQueue) wantEveryMessage() {
	q.t.Helper()
	for _, name := range []string{"eu", "us", "audit"} {
		want := slices.DeleteFunc(slices.Sorted(slices.Values(q.pushed)), func(key string) bool {
			return !slices.ContainsFunc(regionsOf()[name], func(prefix string) bool { return strings.HasPrefix(key, prefix) })
		})
		if got := q.drain(name); !slices.Equal(got, want) {
			q.t.Errorf("group %s got\n%q, want\n%q", name, got, want)
		}
	}
	groups, err := q.queue.Groups(await.Within(q.t))
	q.must(err)
	ids := map[string]uint64{}
	for _, g := range groups {
		if len(g.Shards) == grownShards {
			ids[g.Name] = g.ID
		}
	}
	if !maps.Equal(ids, q.groups) {
		q.t.Errorf("the groups in every shard are %v, want %v", ids, q.groups)
	}
}

// drain settles a group's messages, and returns their keys in order.
func (q *growingQueue) drain(group string) (keys []string) {
	q.t.Helper()
	consumer, err := q.queue.Consume(await.Within(q.t), group)
	q.must(err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(q.t.Context(), 5*time.Second)
	defer cancel()
	for m, err := range consumer.Messages(ctx) {
		if errors.Is(err, context.DeadlineExceeded) {
			break
		}
		q.must(err)
		keys = append(keys, string(m.Key))
		q.must(m.Ack(ctx))
	}
	slices.Sort(keys)
	return keys
}

func TestCopyFromTheMiddleOfAQueuesGrowthLosesNoMessage(t *testing.T) {
	moments := []struct {
		name   string
		shards int // in the copy
		reach  func(*growingQueue)
	}{
		{"announced", 1, (*growingQueue).showAnnouncement},
		{"all closed", grownShards, func(q *growingQueue) {
			q.stall(1, 2, 3)
			q.must(q.grow())
			q.wantClosed()
			q.push("during", 0)
		}},
		{"one open", grownShards, func(q *growingQueue) {
			q.stall(1, 3)
			q.must(q.grow())
			q.wantClosed()
			q.push("during", 0, 2)
		}},
		{"added after the first catalog", grownShards, func(q *growingQueue) {
			before, err := q.node.Control().ExportCatalog(q.t.Context())
			q.must(err)
			var once sync.Once
			q.onRequest(func(w http.ResponseWriter, r *http.Request) (responded bool) {
				if r.URL.Path == control.CatalogPath {
					once.Do(func() { responded = q.grow() == nil && json.NewEncoder(w).Encode(before) == nil })
				}
				return responded
			})
		}},
	}
	ways := map[string]func(q *growingQueue, dir string){
		"restore": func(q *growingQueue, dir string) { q.backUpAndRestore(disk.OS(), dir) },
		"promotion": func(q *growingQueue, dir string) {
			ctx, cancel := context.WithTimeout(q.t.Context(), 5*time.Second)
			defer cancel()
			q.must(standby.Run(ctx, disk.OS(), dir, standby.Options{Source: q.source(q.node.Context().APIKey), Name: "b"}))
			_, err := q.promote(dir, Options{})
			q.must(err)
		},
	}
	for _, moment := range moments {
		for way, move := range ways {
			t.Run(moment.name+"/"+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					q, dir := startGrowingQueue(t), t.TempDir()
					func() {
						defer close(q.resume) // also after a failure, or the node could not stop
						moment.reach(q)
						move(q, dir)
					}()
					q.node.Stop()

					q.switchRig = startPrimary(t, dir)
					d, err := q.node.Admin().Queue(t.Context(), "jobs")
					q.must(err)
					if d.Shards != moment.shards || (d.FirstShards != 0) != (d.Shards > 1) {
						t.Fatalf("the copy has %d shards, at first %d; want %d", d.Shards, d.FirstShards, moment.shards)
					}
					q.must(q.grow()) // an operator repeats the command
					q.push("after", 0, 1, 2, 3)
					q.queue = q.node.Connect().Queue("jobs")
					q.wantEveryMessage()
				})
			})
		}
	}
}
