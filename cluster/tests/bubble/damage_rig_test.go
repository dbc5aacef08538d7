// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has the rig that damages a single copy while it is written. Its model is the promise of R9: whatever
// was acknowledged is there after the repair, unless its own batch was damaged. The rig knows those batches because
// it remembers the bytes that it overwrites. It never asks the repair what was lost.

// ledgerRecord is a record that the rig has tried to write.
type ledgerRecord struct {
	key     string
	offset  uint64
	stored  bool // the write was acknowledged
	damaged bool // a batch that holds it was damaged
	acked   bool // the group's ack was confirmed
	mayAck  bool // the group has tried to ack it
	fence   client.Fence
}

// overwrite is one piece of damage.
type overwrite struct {
	file     string
	pos      int
	original []byte
}

// storedBatch is a batch as it was written.
type storedBatch struct {
	batch.Batch
	pos int
}

// damageRig writes to the log "s" of a single node. A stream has the cursor "d", and all but a cache the group "g".
type damageRig struct {
	t      *testing.T
	rng    *rand.Rand
	node   *Node
	client *client.Client
	preset string

	records    []*ledgerRecord // a value begins with its index
	nextOffset uint64          // every later write must get at least this offset
	commits    map[uint64]bool // the cursor's confirmed offsets whose batches are undamaged
	groupLost  bool            // the batch that describes the group was damaged
	damage     []overwrite     // since the last repair
}

func startDamageRig(t *testing.T, b *Bubble, preset string, spec control.LogSpec) *damageRig {
	t.Helper()
	if trio.Enabled() {
		t.Skip("changes the files of a single node")
	}
	r := &damageRig{t: t, rng: b.Rand("damage"), node: b.Start(), preset: preset, commits: map[uint64]bool{}}
	spec.Name, spec.Shards = "s", new(1)
	must(r.node.API().Logs(preset).Create(t.Context(), "default", "default", spec))(t)
	r.client = r.node.Connect()
	r.ensureGroup()
	return r
}

func (r *damageRig) group() *client.Group { return r.client.Queue("s").Group("g") }

func (r *damageRig) ensureGroup() {
	if r.preset != control.PresetCache {
		must(0, r.group().Ensure(soon(r.t), client.GroupConfig{From: client.PlaceEarliest()}))(r.t)
	}
}

// restart ends the node with stop, calls meanwhile, and starts the node again.
func (r *damageRig) restart(stop, meanwhile func()) {
	r.client.Close()
	stop()
	if meanwhile != nil {
		meanwhile()
	}
	r.node.Boot()
	r.client = r.node.Connect()
}

// write stores a record of about size bytes.
func (r *damageRig) write(size int) error {
	index := len(r.records)
	rec := &ledgerRecord{key: fmt.Sprint("k", r.rng.IntN(12))}
	if r.rng.IntN(5) == 0 { // it is never overwritten, so a cache's compaction must relocate it
		rec.key = fmt.Sprint("once", index)
	}
	r.records = append(r.records, rec)
	value := fmt.Appendf(nil, "%d ", index)
	for len(value) < size { // random, so that compression changes little
		value = append(value, byte(r.rng.Uint32()))
	}
	if r.preset == control.PresetCache {
		version, err := r.client.Cache("s").Put(soon(r.t), rec.key, value)
		if err != nil {
			return err
		}
		rec.offset = version - 1
	} else {
		ack, err := r.client.Queue("s").Push(soon(r.t), client.Record{Key: []byte(rec.key), Value: value})
		if err != nil {
			return err
		}
		rec.offset = ack.Offset
	}
	if rec.offset < r.nextOffset {
		r.t.Fatalf("record %d got offset %d, but those below %d were used", index, rec.offset, r.nextOffset)
	}
	rec.stored = true
	r.nextOffset = rec.offset + 1
	return nil
}

// recordOf returns the record that a value belongs to.
func (r *damageRig) recordOf(value []byte) (index int, _ *ledgerRecord) {
	if _, err := fmt.Sscanf(string(value), "%d ", &index); err != nil || index >= len(r.records) {
		r.t.Fatalf("the value %.20q was never written", value)
	}
	return index, r.records[index]
}

// work receives all of the group's messages, acks those that finish selects, and releases the others.
func (r *damageRig) work(finish func(index int) bool) (received map[int]bool, _ error) {
	consumer, err := r.client.Queue("s").Consume(soon(r.t), "g", client.MustExist(), client.MaxInFlight(1000))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	received = map[int]bool{}
	var held []*client.Message
	ctx := timeout(r.t, 2*time.Second)
	for m, err := range consumer.Messages(ctx) {
		if err != nil && ctx.Err() != nil {
			break
		}
		if err != nil {
			return nil, err
		}
		index, rec := r.recordOf(m.Value)
		if rec.acked {
			r.t.Fatalf("record %d at offset %d was acked, and is delivered again", index, m.Offset)
		}
		if m.Fence().Compare(rec.fence) <= 0 {
			r.t.Fatalf("record %d has the fence %v after %v", index, m.Fence(), rec.fence)
		}
		rec.fence = m.Fence()
		received[index] = true
		if !finish(index) {
			held = append(held, m)
			continue
		}
		rec.mayAck = true
		if err := m.Ack(soon(r.t)); err != nil {
			return nil, err
		}
		rec.acked = true
	}
	for _, m := range held {
		if err := m.Release(soon(r.t)); err != nil {
			return nil, err
		}
	}
	return received, nil
}

// commit reads the stream with the cursor, and commits it after the last record.
func (r *damageRig) commit() error {
	s, err := r.client.Subscribe(soon(r.t), "s", client.Durable("d"), client.ManualCommit(), client.FromEarliest(), client.UntilMark())
	if err != nil {
		return err
	}
	defer s.Close()
	var end uint64
	for rec, err := range s.Records(soon(r.t)) {
		if err != nil {
			return err
		}
		end = rec.Offset + 1
	}
	if err := s.Commit(soon(r.t)); err != nil {
		return err
	}
	if end > 0 {
		r.commits[end] = true
	}
	return nil
}

// batchesOf returns the batches of a segment file as they were before any damage.
func (r *damageRig) batchesOf(file string) (batches []storedBatch) {
	data := must(vfs.ReadFile(r.node.disk, file, 1<<30))(r.t)
	for _, x := range slices.Backward(r.damage) {
		if x.file == file {
			copy(data[x.pos:], x.original)
		}
	}
	for pos := segment.HeaderSize; pos < len(data); {
		b, err := batch.CheckStored(data[pos:])
		if err != nil { // zeros, or a write that a power cut has torn
			break
		}
		batches = append(batches, storedBatch{b, pos})
		pos += len(b)
	}
	return batches
}

func (r *damageRig) segments() []string {
	synctest.Wait() // so that no file is being written or removed
	return slices.DeleteFunc(r.node.files("shards", ".seg"), func(name string) bool { return path.Base(path.Dir(name)) != "0" })
}

// damageAtRandom flips a bit, or overwrites a range of bytes.
func (r *damageRig) damageAtRandom() {
	files := r.segments()
	if len(files) == 0 {
		return
	}
	newest := files[len(files)-1]
	file := newest
	if r.rng.IntN(3) == 0 {
		file = files[r.rng.IntN(len(files))]
	}
	batches := r.batchesOf(file)
	if n := len(batches); file == newest && n > 0 {
		// Damage within the last flush cannot be told from a write that a power cut has torn.
		flushed := batches[n-1].Flushed()
		batches = slices.DeleteFunc(batches, func(b storedBatch) bool { return b.Sequence() >= flushed })
	}
	if len(batches) == 0 {
		return
	}
	b, last := batches[r.rng.IntN(len(batches))], batches[len(batches)-1]
	pos := b.pos + r.rng.IntN(len(b.Batch))
	switch r.rng.IntN(8) {
	case 0: // the file's header, or its checkpoint
		pos = r.rng.IntN(segment.HeaderSize + len(batches[0].Batch))
	case 1, 2:
		pos = b.pos + r.rng.IntN(batch.HeaderSize)
	}
	size := min(1+r.rng.IntN(600), last.pos+len(last.Batch)-pos)
	switch r.rng.IntN(4) {
	case 0:
		r.overwrite(file, pos, size, func(byte) byte { return 0 })
	case 1:
		r.overwrite(file, pos, size, func(byte) byte { return byte(r.rng.Uint32()) })
	default:
		r.overwrite(file, pos, 1, func(was byte) byte { return was ^ 1<<r.rng.IntN(8) })
	}
}

// overwrite damages a file, and withdraws the promises that the batches there have made.
func (r *damageRig) overwrite(file string, pos, size int, change func(byte) byte) {
	for _, b := range r.batchesOf(file) {
		if b.pos < pos+size && pos < b.pos+len(b.Batch) {
			r.t.Logf("damaging batch %d in %s at its byte %d; control: %v", b.Sequence(), path.Base(file), pos-b.pos, b.IsControl())
			r.excuse(b.Batch)
		}
	}
	f := must(r.node.disk.OpenFile(file))(r.t)
	data := make([]byte, size)
	must(f.ReadAt(data, int64(pos)))(r.t)
	r.damage = append(r.damage, overwrite{file, pos, bytes.Clone(data)})
	for i := range data {
		data[i] = change(data[i])
	}
	must(f.WriteAt(data, int64(pos)))(r.t)
	must(0, errors.Join(f.Sync(), f.Close()))(r.t)
}

// excuse allows the loss of what one batch holds. A checkpoint only repeats earlier batches.
func (r *damageRig) excuse(b batch.Batch) {
	if b.IsCheckpoint() {
		return
	}
	var rec batch.Record
	for records := b.Records(); !b.IsControl() && must(records.Next(&rec))(r.t); {
		_, damaged := r.recordOf(rec.Value)
		damaged.damaged = true
	}
	for _, e := range must(b.Entries())(r.t) {
		switch e := e.(type) {
		case batch.Group:
			r.loseGroup()
		case batch.Cursor:
			delete(r.commits, e.Offset)
		case batch.Settled:
			for _, rec := range r.records {
				if slices.ContainsFunc(e.Ranges, func(x batch.OffsetRange) bool { return x.From <= rec.offset && rec.offset < x.To }) {
					rec.acked = false
				}
			}
		}
	}
}

func (r *damageRig) loseGroup() {
	r.groupLost = true
	for _, rec := range r.records {
		rec.acked = false
	}
}

// excuseCheckpoints allows the loss of the cursor and the group if every checkpoint is damaged.
func (r *damageRig) excuseCheckpoints() {
	for _, file := range r.segments() {
		batches := r.batchesOf(file)
		if len(batches) == 0 || !batches[0].IsCheckpointStart() {
			continue
		}
		hits := func(x overwrite) bool {
			return x.file == file && x.pos < batches[0].pos+len(batches[0].Batch) && x.pos+len(x.original) > batches[0].pos
		}
		if !slices.ContainsFunc(r.damage, hits) {
			return
		}
	}
	clear(r.commits)
	r.loseGroup()
}

// repair stops the node and repairs the log. If interrupt is set, the power fails during a first attempt.
func (r *damageRig) repair(interrupt bool) {
	r.restart(r.node.Stop, func() {
		r.excuseCheckpoints()
		dir := r.node.shardDirs(r.t)[0]
		repairOn := func(disk vfs.FS) error {
			_, err := inspect.RepairWithoutStore(disk, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow))
			return err
		}
		if interrupt {
			changes := []faultfs.Op{faultfs.Create, faultfs.Remove, faultfs.Rename, faultfs.WriteAt, faultfs.Truncate, faultfs.Sync, faultfs.SyncDir}
			dying := faultfs.Wrap(r.node.disk, &faultfs.Rule{Ops: changes, Skip: r.rng.IntN(40), Err: errDead})
			_ = repairOn(dying) // it may end first
			r.node.disk = r.node.disk.Crash(r.rng)
		}
		must(0, repairOn(r.node.disk))(r.t)
		if report := must(inspect.Read(r.node.disk, dir, inspect.Options{}))(r.t); !report.Sound {
			r.t.Fatalf("the repair has left %v", report.Problems)
		}
	})
	r.damage = nil
}

// check verifies every promise that still holds.
func (r *damageRig) check() {
	switch r.preset {
	case control.PresetCache:
		r.checkKeys()
	case control.PresetStream:
		r.checkRecords()
		r.checkCursor()
		r.checkGroup()
	default:
		r.checkGroup()
	}
}

// checkRecords requires every undamaged record at its offset, and a gap for each of the others that is missing.
func (r *damageRig) checkRecords() {
	s := must(r.client.Subscribe(soon(r.t), "s", client.FromEarliest(), client.UntilMark()))(r.t)
	defer s.Close()
	read := map[int]bool{}
	var next uint64
	for got, err := range s.Records(soon(r.t)) {
		index, rec := r.recordOf(must(got, err)(r.t).Value)
		if read[index] || (rec.stored && rec.offset != got.Offset) {
			r.t.Fatalf("record %d was stored at offset %d, and is read at %d", index, rec.offset, got.Offset)
		}
		if len(read) > 0 && got.Offset != next && (got.Gap == nil || *got.Gap != client.Gap{From: next, To: got.Offset, Reason: got.Gap.Reason}) {
			r.t.Fatalf("offset %d follows %d with the gap %+v", got.Offset, next-1, got.Gap)
		}
		read[index] = true
		next = got.Offset + 1
	}
	for index, rec := range r.records {
		if rec.stored && !rec.damaged && !read[index] {
			r.t.Fatalf("record %d at offset %d is lost", index, rec.offset)
		}
	}
}

func (r *damageRig) checkCursor() {
	var at uint64
	for _, c := range must(r.client.Cursors(soon(r.t), "s"))(r.t) {
		at = c.Offset
	}
	for offset := range r.commits {
		if at < offset {
			r.t.Fatalf("the cursor was committed at %d, and is at %d", offset, at)
		}
	}
}

// checkKeys requires that no key has a value older than its newest undamaged one.
func (r *damageRig) checkKeys() {
	newest := map[string]int{}
	for index, rec := range r.records {
		switch {
		case rec.damaged: // compaction may have removed the older values
			delete(newest, rec.key)
		case rec.stored:
			newest[rec.key] = index
		}
	}
	for key, want := range newest {
		e, err := r.client.Cache("s").Get(soon(r.t), key)
		if err != nil {
			r.t.Fatalf("key %s had record %d: %v", key, want, err)
		}
		if got, _ := r.recordOf(e.Value); got < want {
			r.t.Fatalf("key %s had record %d, and has %d", key, want, got)
		}
	}
}

// checkGroup requires that the group gets exactly its unfinished messages, and counts no others.
func (r *damageRig) checkGroup() {
	if _, err := r.group().Info(soon(r.t)); r.groupLost && errors.Is(err, code.NotFound) {
		r.ensureGroup()
		for _, rec := range r.records {
			rec.acked = false
		}
	}
	r.groupLost = false
	received := must(r.work(func(int) bool { return false }))(r.t)
	for index, rec := range r.records {
		if rec.stored && !rec.damaged && !rec.mayAck && !received[index] {
			r.t.Fatalf("record %d at offset %d is not delivered", index, rec.offset)
		}
	}
	if info := must(r.group().Info(soon(r.t), client.Counted()))(r.t); info.Ready != uint64(len(received)) {
		r.t.Fatalf("the group counts %d messages, and gets %d", info.Ready, len(received))
	}
}

// step takes one random action. Its error is that of a request.
func (r *damageRig) step() error {
	switch n := r.rng.IntN(100); {
	case n < 65:
		return r.write(20 + r.rng.IntN(500))
	case n < 75 && r.preset != control.PresetCache:
		// Some messages stay, so that a queue's compaction must relocate them.
		_, err := r.work(func(index int) bool { return index%9 != 4 && r.rng.IntN(4) > 0 })
		return err
	case n < 75:
		_, err := r.client.Cache("s").Count(soon(r.t))
		time.Sleep(2 * time.Second) // for compaction
		return err
	case n < 82 && r.preset == control.PresetStream:
		return r.commit()
	case n < 90:
		return r.write(20)
	case n < 96:
		r.damageAtRandom()
	default:
		stops := []func(){r.node.Stop, r.node.Kill, func() { r.node.PowerCut(r.rng) }}
		r.restart(stops[r.rng.IntN(len(stops))], nil)
	}
	return nil
}

// run takes random steps. It repairs the log at the end, and sometimes if the damage makes a request fail.
func (r *damageRig) run(steps int) {
	for range steps {
		err := r.step()
		if err != nil && len(r.damage) == 0 {
			r.t.Fatalf("without damage: %v", err)
		}
		if err != nil && r.rng.IntN(3) == 0 {
			r.repair(r.rng.IntN(2) == 0)
			r.check()
		}
	}
	r.damageAtRandom()
	r.repair(r.rng.IntN(2) == 0)
	r.check()
	must(0, r.write(20))(r.t)
	r.restart(r.node.Kill, nil)
	r.check()
}

// writePastANote writes enough for a state note, and waits for it.
func (r *damageRig) writePastANote() {
	for range 18 {
		must(0, r.write(512<<10))(r.t)
	}
	waitUntil(r.t, "the log has a state note", func() bool { return len(r.node.files("shards", "/state")) > 0 })
}
