// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

func replayAll(t *testing.T, c *Core, batches []batch.Batch) *Core {
	t.Helper()
	for _, b := range batches {
		if err := c.Replay(b); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// fromNote returns a core that has replayed a note of the first n batches, and then the others.
func fromNote(t *testing.T, cfg Config, batches []batch.Batch, n int) *Core {
	t.Helper()
	checkpoint, extra := replayAll(t, New(cfg), batches[:n]).Note()
	c := replayAll(t, New(cfg), checkpoint)
	if err := c.RestoreNote(extra); err != nil {
		t.Fatal(err)
	}
	return replayAll(t, c, batches[n:])
}

func TestNoteKeepsCallsAndTheirDeadlines(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
	r.callWithin(time.Second, time.Hour)
	r.callWithin(time.Minute)
	r.pass(2 * time.Minute)
	full := replayAll(t, New(Config{}), r.log)
	want, _ := full.Note()
	deadlines := full.queue.groups.AppendNote(nil)
	if len(deadlines) <= len(New(Config{}).queue.groups.AppendNote(nil)) {
		t.Fatal("the log has no deadlines")
	}
	for n := 2; n <= len(r.log); n++ {
		if full.Announces(r.log[n-1]) {
			continue
		}
		c := fromNote(t, Config{}, r.log, n)
		got, _ := c.Note()
		if !bytes.Equal(slices.Concat(got...), slices.Concat(want...)) || c.log.segment != full.log.segment {
			t.Errorf("a note of %d batches changes the state", n)
		}
		if !bytes.Equal(c.queue.groups.AppendNote(nil), deadlines) {
			t.Errorf("a note of %d batches changes the deadlines", n)
		}
	}
}

func TestEveryAnnouncementIsRecognized(t *testing.T) {
	kafka := batch.KafkaProducer{ID: 1, Family: 2, Epoch: 3}
	for _, e := range []batch.Entry{
		batch.Calls{Rows: []batch.Call{{Group: 1, Keep: 1}}}, batch.Dropped{}, batch.ExternalProducer{ID: 1}, kafka, appendDisguised(nil, kafka)[0],
	} {
		if !New(Config{}).Announces(batch.BuildControl(e)) {
			t.Errorf("%T is no announcement", e)
		}
	}
	if New(Config{}).Announces(batch.BuildControl(batch.Producer{ID: 1})) {
		t.Error("a producer's removal is an announcement")
	}
}

func TestNoteKeepsAnnouncementsWhoseBatchesWereLost(t *testing.T) {
	kafka := batch.KafkaProducer{ID: 1, Family: 2, Epoch: 3}
	log := append(batch.BuildCheckpoint(batch.LogStart{}),
		batch.BuildControl(kafka), batch.BuildControl(batch.ExternalProducer{ID: 4}), batch.BuildControl(batch.LogStart{}))
	for i, b := range log {
		b.Assign(batch.Assigned{Sequence: uint64(i), Generation: 1, AppendTime: 1})
	}
	// A restored log gets its fork from its next leader, and not from a note.
	c := fromNote(t, Config{Generation: 5}, log, len(log))
	if c.producers.announced != kafka || c.externals.announced != 4 || c.log.fork.stored != 0 {
		t.Errorf("announced are %+v and %d, and the fork is %d", c.producers.announced, c.externals.announced, c.log.fork.stored)
	}
}

func TestNoteBasisHasTheSettingsThatChangeAReplay(t *testing.T) {
	seen := map[string]bool{}
	for _, cfg := range []Config{{}, {DedupWindow: time.Hour}, {KeepNewest: true}, {KeepUnsettled: true}} {
		if basis := cfg.NoteBasis(); seen[basis] || (basis == "") != cfg.KeepUnsettled {
			t.Errorf("%+v has the basis %q", cfg, basis)
		}
		seen[cfg.NoteBasis()] = true
	}
}
