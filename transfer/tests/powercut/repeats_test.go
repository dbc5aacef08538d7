// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// savedCopy is a backup or a standby. Each call makes a node's directory of it, on a new disk.
type savedCopy func() (*memfs.FS, string)

func (p *primary) saveBackup() savedCopy {
	saved := memfs.New(nil)
	p.backUp(saved, fullDir, nil)
	return func() (*memfs.FS, string) {
		d := saved.Clone()
		restore(p.t, importer{faultfs.Wrap(d), p.t}, fullDir)
		return d, restoredDir
	}
}

func (p *primary) saveStandby() savedCopy {
	saved := p.copyOnce()
	return func() (*memfs.FS, string) {
		d := saved.Clone()
		promoteOnce(p.t, d)
		return d, standbyDir
	}
}

// Each round writes, saves a copy, writes more, and loses the node. Any copy so far then replaces it.
func TestNoVersionRepeatsAcrossRestoresAndPromotions(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) { checkNoVersionRepeats(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func checkNoVersionRepeats(t *testing.T, random *rand.Rand) {
	p := startPrimary(t)
	var version, offset uint64 // the highest so far
	write := func() {
		put, err := p.client.Cache(cache).Put(await.Within(t), "k", []byte("v"))
		must(t, err)
		ack, err := p.client.Publisher(tiered).Publish(await.Within(t), client.Record{})
		must(t, err)
		if put <= version || ack.Offset < offset {
			t.Fatalf("got version %d after %d, and offset %d after %d", put, version, ack.Offset, offset)
		}
		version, offset = put, ack.Offset+1
	}
	var copies []savedCopy
	for range 6 {
		write()
		save := []func() savedCopy{p.saveBackup, p.saveStandby}[random.IntN(2)]
		copies = append(copies, save())
		write()
		p.client.Close() // or it would keep dialing
		p.Stop()
		time.Sleep(time.Millisecond << random.IntN(12))
		d, dir := copies[random.IntN(len(copies))]()
		p = startOn(t, d, dir)
	}
	write()
}

// An application creates its logs at each start, and every copy is older than they are.
func TestLostLogsRepeatNothingWhenCreatedAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t, withKafka)
		p.create(control.PresetStream, "memory", control.LogSpec{Storage: new(control.StorageMemory)})
		copies := []savedCopy{p.saveBackup(), p.saveStandby()}
		next := map[string]uint64{} // the lowest unused offset of each log
		write := func(logs ...string) {
			for _, log := range logs {
				ack, err := p.client.Publisher(log).Publish(await.Within(t), client.Record{Key: []byte("k"), Value: []byte("v")})
				must(t, err)
				if last, written := next[log]; ack.Offset < last || (!written && ack.Offset != 0) {
					t.Fatalf("%s has a record at offset %d, after its end at %d", log, ack.Offset, last)
				}
				next[log] = ack.Offset + 1
			}
		}
		start := func() {
			p.create(control.PresetCache, "new-cache", control.LogSpec{})
			p.create(control.PresetQueue, "new-queue", control.LogSpec{})
			p.create(control.PresetStream, "new-tiered", control.LogSpec{Tiered: new(true)})
			p.createTopic("new-topic")
			write("new-cache", "new-queue", "new-tiered", "new-topic", "memory")
		}
		replace := func(saved savedCopy) {
			p.client.Close() // or it would keep dialing
			p.Stop()
			time.Sleep(time.Second)
			d, dir := saved()
			p = startOn(t, d, dir)
		}
		start()
		for _, saved := range append(copies, copies[0]) {
			replace(saved)
			start()
		}
		time.Sleep(time.Second)
		p.Restart()
		write("memory")

		replace(p.saveStandby())
		first := next["new-topic"] - 1
		topic := &gapped{t: t, client: p.client, name: "new-topic", records: []uint64{first}, end: first + 1}
		topic.want("a replay", topic.read(client.FromEarliest()), topic.records)
		topic.want("a Kafka fetch from the start", topic.fetch(p, 0), topic.records)
		topic.want("a Kafka fetch after a lost record", topic.fetch(p, 1), topic.records)
	})
}

func (p *primary) createTopic(name string) {
	p.t.Helper()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Version = 4
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}
	if response := p.askKafka(request).(*kmsg.CreateTopicsResponse).Topics[0]; response.ErrorCode != 0 {
		p.t.Fatalf("create topic %s: %+v", name, response)
	}
}

func TestShardsThatARestoreHasLostRepeatNoOffsetWhenAddedAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		saved := p.saveBackup()
		p.Stop()
		d, dir := saved()
		p = startOn(t, d, dir)
		streams := p.source.REST.Logs(control.PresetStream)
		_, err := streams.Update(t.Context(), control.DefaultTenant, control.DefaultNamespace, stream, 0, control.LogPatch{Shards: new(2), MoveKeys: true})
		must(t, err)
		time.Sleep(upkeepTime)
		ends, err := p.client.Offsets(await.Within(t), stream)
		must(t, err)
		if len(ends) != 2 || ends[0].Latest == 0 || ends[1].Latest != ends[0].Latest {
			t.Errorf("the shards have the offsets %+v, want the same skip in both", ends)
		}
	})
}

func TestFenceRisesInACacheThatARestoreHasLost(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		saved := p.saveBackup()
		createAndLock := func(partitioner string) (fence client.LockFence) {
			p.create(control.PresetCache, partitioner, control.LogSpec{Partitioner: &partitioner})
			must(t, p.client.Cache(partitioner).WithLock(await.Within(t), "k", func(_ context.Context, held client.LockFence) error {
				fence = held
				return nil
			}))
			return fence
		}
		lost := map[string]client.LockFence{}
		for _, partitioner := range []string{control.PartitionerXXH64, control.PartitionerMurmur2} {
			lost[partitioner] = createAndLock(partitioner)
		}
		p = p.replaceBy(saved)
		for partitioner, before := range lost {
			if next := createAndLock(partitioner); next.Compare(before) <= 0 {
				t.Errorf("with %s, the fence %s follows %s", partitioner, next, before)
			}
		}
	})
}

// The lost node has finished the import, and written more.
func TestRestoredImportSkipsWhenItEnds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		p.importLogs()
		saved := p.saveBackup()
		finishAndWrite := func() uint64 {
			caches := p.source.REST.Logs(control.PresetCache)
			_, err := caches.Update(t.Context(), control.DefaultTenant, control.DefaultNamespace, gappedCache, 0, control.LogPatch{ImportSource: new("")})
			must(t, err)
			version, err := p.client.Cache(gappedCache).Put(await.Within(t), "k", []byte("v"))
			must(t, err)
			return version
		}
		lost := finishAndWrite()
		if lost != importedEnd+1 {
			t.Errorf("without a restore, the first version after the import is %d", lost)
		}
		p.Stop()
		d, dir := saved()
		p = startOn(t, d, dir)
		if version := finishAndWrite(); version <= lost {
			t.Errorf("got version %d after %d", version, lost)
		}
	})
}
