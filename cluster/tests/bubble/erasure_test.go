// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/storage/vfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// secret is the data to be erased.
const secret = "alice@example.org"

// erasing is a cluster with the log "s".
type erasing struct {
	*brokers
	c *client.Client
}

func startErasing(t *testing.T, b *Bubble, size int, preset string, spec control.LogSpec) *erasing {
	x := &brokers{t: t}
	x.Node, x.nodes = b.startCluster(size, func(*controlplane.InstanceConfig) {}, func(c *node.Config) { c.Reserve = zonedReserve })
	x.api = x.API()
	x.create(preset, spec)
	return &erasing{x, x.Connect()}
}

// holding returns the files of all brokers that contain some text.
func (x *erasing) holding(text string) (found []string) {
	for _, name := range slices.Sorted(maps.Keys(x.nodes)) {
		n := x.nodes[name]
		for _, file := range n.files("", "") {
			if data, _ := vfs.ReadFile(n.disk, file, 1<<30); bytes.Contains(data, []byte(text)) { // it may just have been deleted
				found = append(found, name+":"+file)
			}
		}
	}
	return found
}

func (x *erasing) holds(text, suffix string) bool {
	return slices.ContainsFunc(x.holding(text), func(file string) bool { return strings.HasSuffix(file, suffix) })
}

func (x *erasing) wantGone(text string) {
	x.t.Helper()
	if found := x.holding(text); len(found) > 0 {
		x.t.Fatalf("%q is still in %v", text, found)
	}
}

func (x *erasing) compact() (control.Compaction, error) {
	return x.api.CompactAndWait(x.t.Context(), "default", "default", "s", 20*time.Second)
}

// wantFailure checks that a compaction fails with a code, and that its message has some words.
func (x *erasing) wantFailure(want code.Code, words string) {
	x.t.Helper()
	result, err := x.compact()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), words) || result.State == control.CompactionErased {
		x.t.Fatalf("the compaction ended as %+v with %v, want %v and %q", result, err, want, words)
	}
}

// putKeys gives the keys k0 to k(n-1) their names as values.
func (x *erasing) putKeys(n int) {
	cache := x.c.Cache("s")
	for i := range n {
		key := fmt.Sprint("k", i)
		cache.PutAsync(x.t.Context(), key, []byte(key))
	}
	must(0, cache.Flush(x.t.Context()))(x.t)
}

func (x *erasing) wantKeys(n int) {
	x.t.Helper()
	for i := 0; i < n; i += 1 + n/200 {
		key := fmt.Sprint("k", i)
		if e := must(x.c.Cache("s").Get(x.t.Context(), key))(x.t); string(e.Value) != key {
			x.t.Fatalf("key %s has the value %q", key, e.Value)
		}
	}
}

// putSecrets writes the keys secret/0 to secret/15, until the journals of n brokers have them.
func (x *erasing) putSecrets(n int) {
	waitUntil(x.t, "the journals to have the secret", func() bool {
		for i := range 16 {
			x.c.Cache("s").PutAsync(x.t.Context(), fmt.Sprint(secret, "/", i), []byte(secret))
		}
		must(0, x.c.Cache("s").Flush(x.t.Context()))(x.t)
		journals := slices.DeleteFunc(x.holding(secret), func(file string) bool { return !strings.HasSuffix(file, storage.JournalName) })
		return len(journals) >= n
	})
}

func (x *erasing) deleteSecrets() { must(x.c.Cache("s").DeletePrefix(x.t.Context(), secret))(x.t) }

// segmentBytes returns the bytes that were ever written to the files of shards.
func (x *erasing) segmentBytes() (n int64) {
	for _, broker := range x.nodes {
		for file, written := range broker.disk.Stats().Written {
			if inShards(file) {
				n += written
			}
		}
	}
	return n
}

func noTombstones(shards int) control.LogSpec {
	return control.LogSpec{Shards: &shards, TombstoneRetention: new(control.Duration(0))}
}

func TestCompactErasesSegmentsAndJournals(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetCache, noTombstones(6))
		x.putKeys(300)
		x.putSecrets(3)
		x.deleteSecrets()
		if result := must(x.compact())(t); result.Kept.Records != 300 {
			t.Errorf("the compaction has kept %+v, want 300 keys", result.Kept)
		}
		x.wantGone(secret)

		time.Sleep(5 * time.Second) // for the journals' write-backs
		written := x.segmentBytes()
		must(x.compact())(t)
		if more := x.segmentBytes() - written; more != 0 {
			t.Errorf("compacting a log without garbage wrote %d bytes", more)
		}
		for _, n := range x.nodes {
			n.PowerCut(b.Rand("cut"))
		}
		for _, n := range x.nodes {
			n.Boot()
		}
		x.awaitOnline()
		x.wantGone(secret)
		x.wantKeys(300)
	})
}

func TestSnapshotOfTheKeysIsErased(t *testing.T) {
	for _, lag := range []time.Duration{0, time.Minute} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			spec := noTombstones(1)
			spec.Replicas, spec.MaxCompactionLag = new(1), new(control.Duration(lag))
			x := startErasing(t, b, 3, control.PresetCache, spec)
			must(x.c.Cache("s").Put(t.Context(), secret, []byte("v")))(t)
			x.putKeys(40_000) // enough for a snapshot at the stop
			leader := x.leader()
			leader.Stop()
			leader.Boot()
			x.awaitOnline()
			if !x.holds(secret, keyindex.FileName) {
				t.Fatalf("no snapshot has the key; it is in %v", x.holding(secret))
			}
			x.deleteSecrets()
			time.Sleep(lag)
			if lag == 0 {
				must(x.compact())(t)
			}
			x.wantGone(secret)
		})
	}
}

func TestCompactNamesABrokerThatIsDown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetCache, noTombstones(6))
		x.putKeys(100)
		x.putSecrets(3)
		x.deleteSecrets()
		down := x.shard().Leader
		x.nodes[down].Kill()
		x.wantFailure(code.Unavailable, "broker "+down+": it is down")
		x.nodes[down].Boot()
		must(x.compact())(t)
		x.wantGone(secret)
		x.wantKeys(100)
	})
}

func TestCompactWaitsForAFollowerThatIsBehind(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetCache, noTombstones(1))
		must(x.c.Cache("s").Put(t.Context(), secret, []byte(secret)))(t)
		x.deleteSecrets()
		leader := x.shard().Leader
		follower := slices.DeleteFunc(x.shard().Replicas, func(name string) bool { return name == leader })[0]
		b.Network.Cut(x.nodes[leader].host(), x.nodes[follower].host())
		x.wantFailure(code.Unavailable, "broker "+follower+": shard 0: its copy")
	})
}

func TestCompactErasesTheJournalOfAFormerReplica(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 4, control.PresetCache, noTombstones(8))
		x.putKeys(100)
		x.putSecrets(4)
		x.deleteSecrets()
		must(x.api.DrainNode(t.Context(), "b4"))(t)
		waitUntil(t, "the drain", func() bool { return must(x.api.DrainProgress(t.Context(), "b4"))(t).Remaining == 0 })
		must(x.compact())(t)
		x.wantGone(secret)
		x.wantKeys(100)
	})
}

// No leader waits for a broker without replicas, so only its missing confirmation delays the result.
func TestCompactWaitsForAFormerReplicaThatIsDown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 4, control.PresetCache, noTombstones(8))
		x.putSecrets(4)
		x.deleteSecrets()
		must(x.api.DrainNode(t.Context(), "b4"))(t)
		waitUntil(t, "the drain", func() bool { return must(x.api.DrainProgress(t.Context(), "b4"))(t).Remaining == 0 })
		x.nodes["b4"].Kill()
		x.wantFailure(code.Unavailable, "broker b4: it is down")
		x.nodes["b4"].Boot()
		must(x.compact())(t)
		x.wantGone(secret)
	})
}

func TestCompactOnAFullDiskLosesNothing(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetCache, noTombstones(1))
		must(x.c.Cache("s").Put(t.Context(), secret, []byte(secret)))(t)
		x.putKeys(20_000)
		x.deleteSecrets()
		leave := func(spare int64) {
			for _, n := range x.nodes {
				n.disk.SetCapacity(n.disk.Used() + zonedReserve + spare)
			}
			time.Sleep(3 * time.Second) // for the next measurement
		}
		time.Sleep(5 * time.Second) // for the journals' write-backs
		leave(100 << 10)
		x.wantFailure(code.StorageFull, "bytes of disk space")
		leave(-4 << 10)
		x.wantFailure(code.StorageFull, "is full")
		x.wantKeys(20_000)
		leave(1 << 40)
		must(x.compact())(t)
		x.wantGone(secret)
		x.wantKeys(20_000)
	})
}

func TestCompactReportsWhatTheCompactionLagHolds(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetCache, control.LogSpec{CompactionLag: new(control.Duration(time.Minute))})
		must(x.c.Cache("s").Put(t.Context(), "k", []byte(secret)))(t)
		must(x.c.Cache("s").Delete(t.Context(), "k"))(t)
		x.wantFailure(code.Conflict, "compaction_lag keeps")
		if !x.holds(secret, ".seg") {
			t.Fatal("the value is gone within the compaction lag")
		}
		time.Sleep(time.Minute)
		if result := must(x.compact())(t); result.Kept.Tombstones != 1 {
			t.Errorf("the compaction has kept %+v, want the tombstone", result.Kept)
		}
		x.wantGone(secret)
	})
}

func TestCompactRefusesAStream(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		startErasing(t, b, 3, control.PresetStream, control.LogSpec{}).wantFailure(code.BadRequest, "is a stream")
	})
}

func TestTrimmedRecordsLeaveTheJournals(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetStream, control.LogSpec{Shards: new(6)})
		x.putSecrets(3)
		must(x.c.Trim(t.Context(), "s", client.TrimBeforeTime(time.Now().Add(time.Second))))(t)
		time.Sleep(10*time.Minute + 10*time.Second)
		x.wantGone(secret)
	})
}

func TestLongestLagErasesEveryFile(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const lag = 40 * time.Second
		spec := noTombstones(6)
		spec.MaxCompactionLag = new(control.Duration(lag))
		x := startErasing(t, b, 3, control.PresetCache, spec)
		x.putKeys(100)
		time.Sleep(5 * time.Second) // for the journals' write-backs
		written := x.segmentBytes()
		time.Sleep(lag)
		if more := x.segmentBytes() - written; more != 0 {
			t.Errorf("an idle log without garbage wrote %d bytes", more)
		}
		x.putSecrets(3)
		x.deleteSecrets()
		time.Sleep(lag)
		x.wantGone(secret)
		x.wantKeys(100)
	})
}

func (x *erasing) push(key, value string, opts ...client.RecordOption) client.Ack {
	return must(x.c.Queue("s").Push(x.t.Context(), client.Record{Key: []byte(key), Value: []byte(value)}, opts...))(x.t)
}

// settle passes the next n messages of the group g to a function.
func (x *erasing) settle(n int, f func(*client.Message) error) {
	consumer := must(x.c.Queue("s").Consume(x.t.Context(), "g"))(x.t)
	defer consumer.Close()
	for range n {
		must(0, f(must(nextMessage(timeout(x.t, patience), consumer))(x.t)))(x.t)
	}
}

func TestCompactKeepsWhatAQueueNeeds(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startErasing(t, b, 3, control.PresetQueue, control.LogSpec{}), t.Context()
		queue := x.c.Queue("s")
		must(0, queue.Group("g").Ensure(ctx, client.GroupConfig{Filter: &client.KeyFilter{Prefixes: []string{"job"}}}))(t)
		x.push("job", secret)
		x.push("job", "dead letter")
		x.push("job", "delayed", client.Delay(time.Minute))
		x.push("other", "unmatched")
		kept := x.push("job", "call", client.KeepReply(time.Hour)).Ticket()
		x.push("job", "short call", client.KeepReply(time.Second))
		x.settle(5, func(m *client.Message) error {
			switch {
			case string(m.Value) == "dead letter":
				return m.Reject(ctx, "broken")
			case string(m.Value) == "call":
				return m.Reply(ctx, []byte("kept reply"))
			case string(m.Value) == "short call":
				return m.Reply(ctx, []byte("reply to "+secret))
			case m.Attempt == 1:
				return m.NackAsync(time.Millisecond, "cannot mail "+secret).Wait(ctx)
			}
			return m.Ack(ctx)
		})
		x.push("job", "waiting")
		generation := x.shard().Generation
		leader := x.leader()
		leader.Kill()
		x.awaitLeaderAfter(generation)
		leader.Boot()
		time.Sleep(5 * time.Second) // the short call's reply expires

		result := must(x.compact())(t)
		if want := (control.Kept{Records: 4, DeadLetters: 1, Replies: 1}); result.Kept != want {
			t.Errorf("the compaction has kept %+v, want %+v", result.Kept, want)
		}
		x.wantGone(secret)
		if reply := must(queue.Reply(ctx, kept))(t); string(reply.Value) != "kept reply" {
			t.Errorf("the reply is %q", reply.Value)
		}
		time.Sleep(time.Minute)
		must(queue.Group("g").Redrive(ctx, client.RedriveOptions{All: true}))(t)
		var left []string
		x.settle(3, func(m *client.Message) error {
			left = append(left, string(m.Value))
			return m.Ack(ctx)
		})
		slices.Sort(left)
		if want := []string{"dead letter", "delayed", "waiting"}; !slices.Equal(left, want) || !x.holds("unmatched", ".seg") {
			t.Errorf("the group got %q, want %q; the unmatched message is in %v", left, want, x.holding("unmatched"))
		}
	})
}

func TestCompactErasesATrimmedPartOfASegment(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startErasing(t, b, 3, control.PresetQueue, control.LogSpec{})
		x.push("job", secret)
		x.push("job", "waiting")
		must(x.c.Trim(t.Context(), "s", client.TrimBeforeOffset(0, 1)))(t)
		if result := must(x.compact())(t); result.Kept.Records != 1 {
			t.Errorf("the compaction has kept %+v, want one message", result.Kept)
		}
		x.wantGone(secret)
	})
}

func TestCompactDoesNotRestartTheAgeOfMessages(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const maxAge = 80 * time.Second
		x, ctx := startErasing(t, b, 3, control.PresetQueue, control.LogSpec{MaxAge: new(control.Duration(maxAge))}), t.Context()
		group := x.c.Queue("s").Group("g")
		must(0, group.Ensure(ctx, client.GroupConfig{}))(t)
		wantWaiting := func(want ...string) {
			t.Helper()
			var got []string
			for m, err := range x.c.Queue("s").Find(ctx) {
				got = append(got, string(must(m, err)(t).Value))
			}
			if !slices.Equal(got, want) {
				t.Fatalf("the queue has %q, want %q", got, want)
			}
		}
		began := time.Now()
		for _, value := range []string{"old", "young"} {
			x.push("job", value, client.Delay(maxAge-time.Second))
			time.Sleep(maxAge / 4)
			x.push("job", secret)
			x.settle(1, func(m *client.Message) error { return m.Ack(ctx) })
			must(x.compact())(t)
			time.Sleep(maxAge / 8)
		}
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		time.Sleep(time.Until(began.Add(maxAge - time.Second)))
		wantWaiting("old", "young")
		time.Sleep(maxAge/8 + 10*time.Second) // a segment's span, and one check
		wantWaiting("young")
	})
}
