// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"bytes"
	"context"
	"slices"
	"time"

	"margay.dev/controlplane"
	"margay.dev/transfer/copies"
	"margay.dev/wire"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// maxRounds bounds a link's unfinished rounds. Several keep a distant link busy.
const maxRounds = 8

// link is one connection to a broker.
type link struct {
	id      uint64
	broker  string
	stream  *copies.Stream
	opened  int64    // when it had connected
	rounds  int      // requested and unfinished
	asOf    int64    // stamp of the last finished round
	reached []*shard // shards that have reached a target in the current round
}

func (l *link) send(request wire.Frame) {
	if err := l.stream.Send(request); err != nil {
		l.stream.Close() // its reader then reports the end
	}
}

// setBrokers keeps a link to each of the brokers, and to no other.
func (f *follower) setBrokers(ctx context.Context, brokers []control.NodeDocument) {
	for name, stop := range f.brokers {
		if !slices.ContainsFunc(brokers, func(b control.NodeDocument) bool { return b.Name == name }) {
			stop()
			delete(f.brokers, name)
		}
	}
	for _, b := range brokers {
		if f.brokers[b.Name] == nil {
			listed, stop := context.WithCancel(ctx)
			f.brokers[b.Name] = stop
			f.workers.Go(func() { f.keepLink(ctx, listed, b.Name) })
		}
	}
}

// keepLink connects to a broker again and again, until listed ends. ctx is that of the run.
func (f *follower) keepLink(ctx, listed context.Context, broker string) {
	var warned time.Time
	for {
		err := f.readLink(ctx, listed, broker)
		if listed.Err() == nil && time.Since(warned) > time.Minute {
			f.Logger.Warn("cannot follow a broker; retrying", "broker", broker, "error", err)
			warned = time.Now()
		}
		if !wait.Sleep(listed, retryPause/2) {
			return
		}
	}
}

func (f *follower) readLink(ctx, listed context.Context, broker string) error {
	// Batches must not overtake the catalog. If the primary were lost in between, a release without their
	// version would accept the directory, and a promotion would keep the lower version.
	version := ask(listed, f, func() control.Format { return controlplane.ExportFormat(&f.catalog.Export) })
	stream, err := f.Source.DialAt(listed, broker, version)
	if err != nil {
		return err
	}
	defer stream.Close()
	l := &link{broker: broker, stream: stream, opened: time.Now().UnixMicro()}
	f.post(ctx, func() error {
		l.id = f.newID()
		f.links[l.id] = l
		l.requestRound()
		return nil
	})
	for {
		var e wire.CopyEvent
		if err := stream.NextEvent(listed, &e); err != nil {
			f.post(ctx, func() error {
				f.dropLink(l)
				return nil
			})
			return err
		}
		e.Data = bytes.Clone(e.Data)
		f.post(ctx, func() error { return f.onEvent(l, &e) })
	}
}

func (f *follower) dropLink(l *link) {
	delete(f.links, l.id)
	for _, s := range f.shards {
		if s.link == l {
			f.detach(s)
		}
	}
}

func (f *follower) requestRounds() {
	for _, l := range f.links {
		l.requestRound()
	}
}

func (l *link) requestRound() {
	if l.rounds < maxRounds {
		l.rounds++
		l.send(&wire.CopyRound{Stamp: uint64(time.Now().UnixMicro()), Offers: true})
	}
}

func (f *follower) onEvent(l *link, e *wire.CopyEvent) error {
	s := f.shards[control.ShardRef{Log: e.Log, Shard: e.Shard}]
	switch {
	case e.Kind == wire.FeedRoundEnd:
		f.endRound(l, int64(e.Stamp))
	case s == nil: // the broker's catalog is ahead; it repeats the offer
	case e.Kind == wire.FeedOffer:
		f.onOffer(l, s, e)
	case s.link == l && s.attachment == e.ID:
		f.lastEvent = time.Now()
		return f.onShardEvent(s, e)
	}
	return nil
}

func (f *follower) endRound(l *link, stamp int64) {
	l.rounds--
	l.asOf = stamp
	for _, s := range l.reached {
		if s.link == l {
			s.endRound(stamp)
			f.changed(s)
		}
	}
	l.reached = nil
	f.commitIfDue()
}
