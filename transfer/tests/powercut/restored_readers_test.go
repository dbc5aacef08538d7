// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file tests positions and ids before, in and after the skip of a restore.

const jobs = "jobs" // a queue with the group "g"

// replaceBy stops the node, and starts one on a copy.
func (p *primary) replaceBy(saved savedCopy) *primary {
	p.client.Close() // or it would keep dialing
	p.Stop()
	time.Sleep(time.Second)
	d, dir := saved()
	return startOn(p.t, d, dir)
}

func (p *primary) publish(log, value string) uint64 {
	p.t.Helper()
	ack, err := p.client.Publisher(log).Publish(await.Within(p.t), client.Record{Key: []byte("k"), Value: []byte(value)})
	must(p.t, err)
	return ack.Offset
}

func (p *primary) trimBefore(log string, offset uint64) {
	p.t.Helper()
	_, err := p.client.Trim(await.Within(p.t), log, client.TrimBeforeOffset(0, offset))
	must(p.t, err)
}

func (p *primary) createJobs() *client.Group {
	p.create(control.PresetQueue, jobs, control.LogSpec{Shards: new(1)})
	g := p.client.Queue(jobs).Group("g")
	must(p.t, g.Ensure(await.Within(p.t), client.GroupConfig{}))
	return g
}

// readToEnd returns a log's values and gaps, followed by the code of any error, and the position after them.
func (p *primary) readToEnd(log string, opts ...client.SubscribeOption) (got []string, position string) {
	p.t.Helper()
	s, err := p.client.Subscribe(await.Within(p.t), log, append(opts, client.UntilMark())...)
	if err != nil {
		return []string{client.AsError(err).Code.Error()}, ""
	}
	defer s.Close()
	noteGap := func(g client.Gap) { got = append(got, fmt.Sprintf("%s from %d", g.Reason, g.From)) }
	for r, err := range s.Records(await.Within(p.t)) {
		must(p.t, err)
		if r.Gap != nil {
			noteGap(*r.Gap)
		}
		got = append(got, string(r.Value))
	}
	for _, g := range s.PendingGaps() {
		noteGap(g)
	}
	return got, s.Position()
}

func (p *primary) wantRead(log string, start client.SubscribeOption, want ...string) {
	p.t.Helper()
	if got, _ := p.readToEnd(log, start); !slices.Equal(got, want) {
		p.t.Errorf("read %q from %s, want %q", got, log, want)
	}
}

// wantFirstChange requires the kind of a watch's first change.
func (p *primary) wantFirstChange(want client.ChangeKind, opts ...client.WatchOption) {
	p.t.Helper()
	w, err := p.client.Cache(cache).Watch(await.Within(p.t), opts...)
	must(p.t, err)
	defer w.Close()
	for c, err := range w.Changes(await.Within(p.t)) {
		if err != nil || c.Kind != want {
			p.t.Errorf("the first change is %s, %v, want %s", c.Kind, err, want)
		}
		break
	}
}

func TestReaderInsideARestoresSkipIsTold(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		publishBoth := func(value string) uint64 {
			p.publish(cache, value)
			return p.publish(stream, value)
		}
		publishBoth("kept")
		saved := p.saveBackup()
		publishBoth("lost")
		p = p.replaceBy(saved)
		p.wantRead(stream, client.FromOffset(0, 2), "cut from 1")
		end := publishBoth("new")
		check := func() {
			t.Helper()
			for _, log := range []string{stream, cache} {
				p.wantRead(log, client.FromOffset(0, 1), "new")
				p.wantRead(log, client.FromOffset(0, 2), "cut from 1", "new")
				p.wantRead(log, client.FromOffset(0, end), "new")
			}
			p.wantFirstChange(client.Put, client.FromVersion(1))
			p.wantFirstChange(client.Reset, client.FromVersion(2))
			p.wantFirstChange(client.Reset, client.FromVersion(2), client.Key("k"))
		}
		check()
		p = p.replaceBy(p.saveBackup()) // the skip is no longer the newest
		check()
		p.trimBefore(stream, 100)
		p.wantRead(stream, client.FromOffset(0, 100), "new")
		p.wantRead(stream, client.FromOffset(0, 2), "cut from 1", "new")
	})
}

func TestReadOfALostVersionIsRefused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p, ctx := startPrimary(t), t.Context()
		kept := p.publish(cache, "kept") + 1
		saved := p.saveBackup()
		lost := p.publish(cache, "lost") + 1
		p = p.replaceBy(saved)
		k := p.client.Cache(cache)
		mirror, err := k.Mirror(ctx)
		must(t, err)
		defer mirror.Close()
		want := func(version uint64, want error) {
			t.Helper()
			if _, err := k.Get(ctx, "k", client.AtLeast(version)); !errors.Is(err, want) {
				t.Errorf("a get of at least version %d returned %v, want %v", version, err, want)
			}
			if err := mirror.WaitFor(await.Within(t), "k", version); !errors.Is(err, want) {
				t.Errorf("the mirror's wait for version %d returned %v, want %v", version, err, want)
			}
		}
		want(kept, nil)
		want(lost, client.ErrCut)
		written := p.publish(cache, "new") + 1
		want(written, nil)
		want(kept, nil)
		want(lost, client.ErrCut)
		deleted, err := k.Delete(ctx, "k")
		must(t, err)
		must(t, mirror.WaitFor(await.Within(t), "k", deleted))
	})
}

func TestImportedSkipIsNoLossAfterARestore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		p.importLogs()
		streams := p.source.REST.Logs(control.PresetStream)
		_, err := streams.Update(t.Context(), control.DefaultTenant, control.DefaultNamespace, gappedStream, 0, control.LogPatch{ImportSource: new("")})
		must(t, err)
		p = p.replaceBy(p.saveBackup())
		p.wantRead(gappedStream, client.FromOffset(0, importedEnd-1))
	})
}

func TestLostJobIsNotFound(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p, ctx := startPrimary(t), t.Context()
		g := p.createJobs()
		settled := client.MessageID{Offset: p.publish(jobs, "settled")}
		_, err := g.Cancel(ctx, settled)
		must(t, err)
		waiting := client.MessageID{Offset: p.publish(jobs, "waiting")}
		saved := p.saveBackup()
		call, err := p.client.Queue(jobs).Push(ctx, client.Record{}, client.KeepReply(time.Hour))
		must(t, err)
		p = p.replaceBy(saved)
		p.publish(jobs, "new")

		g = p.client.Queue(jobs).Group("g")
		grant := token.Grant{Actions: []token.Action{token.Consume}, Resource: "default/default/" + jobs}
		worker := p.Connect(client.WithToken(p.Token(control.DefaultTenant, time.Hour, grant))).Queue(jobs).Group("g")
		wantNotFound := func(_ any, err error) {
			t.Helper()
			if !errors.Is(err, client.ErrNotFound) {
				t.Errorf("got %v, want not_found", err)
			}
		}
		for _, id := range []client.MessageID{{Offset: call.Offset}, {Offset: 999_999_999}} {
			wantNotFound(worker.Message(ctx, id))
			wantNotFound(g.Cancel(ctx, id))
			wantNotFound(g.Reschedule(ctx, time.Now().Add(time.Hour), id))
			wantNotFound(p.client.Queue(jobs).Cancel(ctx, id))
			wantNotFound(p.client.Queue(jobs).Reschedule(ctx, time.Now().Add(time.Hour), id))
			wantNotFound(g.Redrive(ctx, client.RedriveOptions{Messages: []client.MessageID{id}}))
			wantNotFound(g.Discard(ctx, id))
		}
		_, err = p.client.Queue(jobs).PollReply(ctx, call.Ticket())
		if failed, ok := errors.AsType[*client.CallError](err); !ok || failed.State != client.CallLost {
			t.Errorf("the lost call returned %v", err)
		}
		if m, err := worker.Message(ctx, settled); m != nil || err != nil {
			t.Errorf("the settled job is %+v, %v", m, err)
		}
		if err := g.Seek(ctx, client.PlaceOffset(0, 999_999_999)); !errors.Is(err, client.ErrOutOfRange) {
			t.Errorf("a seek into the skip returned %v", err)
		}
		if m, err := g.Message(ctx, waiting); m == nil || err != nil {
			t.Errorf("the waiting job is %+v, %v", m, err)
		}
		must(t, g.Seek(ctx, client.PlaceOffset(0, call.Offset))) // the skip's start
	})
}

func TestDeletedSkipIsNoGap(t *testing.T) {
	for _, log := range []string{stream, tiered, jobs} {
		t.Run(log, func(t *testing.T) { inVirtualTime(t, func(t *testing.T) { checkDeletedSkip(t, log) }) })
	}
}

func checkDeletedSkip(t *testing.T, log string) {
	p := startPrimary(t)
	p.create(control.PresetQueue, jobs, control.LogSpec{Shards: new(1)})
	savePosition := func(name string) client.SubscribeOption {
		p.publish(log, "old")
		_, position := p.readToEnd(log, client.FromEarliest())
		must(t, p.client.CommitCursor(t.Context(), log, name, position))
		return client.FromPosition(position)
	}
	behind, caughtUp := savePosition("behind"), savePosition("caught-up")
	must(t, p.client.Queue(log).Group("g").Ensure(t.Context(), client.GroupConfig{}))
	_, err := p.client.Queue(log).Group("g").Cancel(t.Context(), client.MessageID{Offset: 1})
	must(t, err)
	p = p.replaceBy(p.saveBackup())
	p.trimBefore(log, p.publish(log, "new"))

	p.wantRead(log, caughtUp, "new")
	p.wantRead(log, client.FromOffset(0, 2), "new")
	p.wantRead(log, client.Durable("caught-up"), "new")
	p.wantRead(log, behind, "out_of_range")
	if log == jobs {
		p.wantRead(log, client.Durable("behind"), "retention from 1", "new")
	} else {
		_, err := p.client.SkipLostRecords(t.Context(), log, "behind")
		must(t, err)
		p.wantRead(log, client.Durable("behind"), "new")
	}
	if info, err := p.client.Queue(log).Group("g").Info(t.Context()); err != nil || info.Totals.Lost != 1 || info.Ready != 1 {
		t.Errorf("the group is %+v, %v, want one lost and one ready message", info, err)
	}
	p.trimBefore(log, p.publish(log, "newer"))
	p.wantRead(log, caughtUp, "out_of_range")
}

func TestWatchPassesADeletedSkip(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t)
		large := make([]byte, 10*segmentBytes) // so the next record begins a segment, and makes this one garbage
		_, _ = p.random.Read(large)            // never fails
		p.publish(cache, "first")
		p.publish(cache, string(large))
		p = p.replaceBy(p.saveBackup())
		end := p.publish(cache, "new")
		await.Poll{Every: time.Second}.True(t, "compaction", func() bool {
			bounds, err := p.client.Offsets(t.Context(), cache)
			return err == nil && bounds[0].Earliest == end
		})
		p.wantFirstChange(client.Put, client.FromVersion(2))
		p.wantFirstChange(client.Reset, client.FromVersion(1))
		p.wantRead(cache, client.FromOffset(0, 2), "new")
	})
}

// wantKept requires that a group of the cache delivers the relocated records first, and counts no loss.
func (p *primary) wantKept(group string, want ...string) {
	p.t.Helper()
	c, err := p.client.Queue(cache).Consume(await.Within(p.t), group)
	must(p.t, err)
	defer c.Close()
	var got []string
	for m, err := range c.Messages(await.Within(p.t)) {
		must(p.t, err)
		must(p.t, m.Ack(p.t.Context()))
		if got = append(got, fmt.Sprintf("%s=%.5s", m.Key, m.Value)); len(got) == len(want) {
			break
		}
	}
	info, err := p.client.Queue(cache).Group(group).Info(p.t.Context())
	must(p.t, err)
	if !slices.Equal(got, want) || info.Totals.Lost > 0 {
		p.t.Errorf("group %s got %q and has lost %d, want %q", group, got, info.Totals.Lost, want)
	}
}

func TestGroupOfACacheGetsRelocatedRecords(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p, ctx := startPrimary(t), t.Context()
		group := func(name string) *client.Group { return p.client.Queue(cache).Group(name) }
		compact := func() {
			p.write(30, cache)
			time.Sleep(upkeepTime)
		}
		p.publish(cache, "old")
		_, err := p.client.Publisher(cache).Publish(ctx, client.Record{Key: []byte("first"), Value: []byte("live")})
		must(t, err)
		time.Sleep(time.Second)
		since := time.Now()
		time.Sleep(time.Second)
		p.publish(cache, "live")
		_, err = p.client.Publisher(cache).Publish(ctx, client.Record{Key: []byte("gone")})
		must(t, err)
		all := []string{"first=live", "k=live", "gone="}
		must(t, group("early").Ensure(ctx, client.GroupConfig{}))
		compact()
		must(t, group("late").Ensure(ctx, client.GroupConfig{}))
		must(t, group("restored").Ensure(ctx, client.GroupConfig{}))
		compact()
		p.wantKept("early", all...)
		p.wantKept("late", all...)
		must(t, group("late").Seek(ctx, client.PlaceTime(since)))
		p.wantKept("late", all[1:]...)

		restored := p.replaceBy(p.saveBackup())
		restored.random, restored.written = p.random, p.written
		p = restored
		compact()
		p.wantKept("restored", all...)
		for _, name := range []string{"early", "late", "restored"} {
			must(t, group(name).Delete(ctx))
		}
		compact()
		if found, err := p.client.Queue(cache).Peek(ctx, 1); err != nil || len(found) != 1 || string(found[0].Key) != "first" {
			t.Errorf("a peek returned %v, %v, want the first key", found, err)
		}
		p.wantKept("new", all...)
	})
}
