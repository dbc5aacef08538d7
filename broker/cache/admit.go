// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"context"

	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/shard"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// admit processes all pending requests with a single change to the feed's selection.
func (f *feed) admit(ctx context.Context) error {
	rs := f.take()
	if len(rs) == 0 && len(f.touched) == 0 {
		return nil
	}
	var (
		adds []*watch
		ends []request
	)
	for _, r := range rs {
		switch {
		case !r.end:
			f.count(r.watch.filter, 1)
			f.watches[r.watch] = struct{}{}
			adds = append(adds, r.watch)
		case !r.watch.over:
			f.over(r.watch)
			ends = append(ends, r)
		case r.why == nil:
			f.w.cfg.Refuse(r.corr, noWatch(r.watch.id))
		}
	}
	err := f.checkOffsets(ctx, adds)
	// The order matters: register the watch, get the position where live delivery starts, then send
	// the changes before that position. Any other order could miss a change.
	var pos fanout.Position
	if err == nil {
		pos, err = f.register()
	}
	if lapsed := f.shard.CheckLease(); lapsed != nil && err == nil && len(adds) > 0 {
		err = lapsed // pos may be stale
	}
	if err != nil {
		f.refuseAll(adds, err)
		for _, r := range ends { // these may refer to the refused watches
			f.w.cfg.Refuse(r.corr, noWatch(r.watch.id))
		}
		return err
	}
	for _, x := range adds {
		f.begin(x, pos)
	}
	f.beginHistory(adds, pos)
	for _, r := range ends {
		f.end(r)
	}
	return nil
}

// count adjusts the number of watches that use a filter.
func (f *feed) count(x wire.Filter, by int) {
	if _, known := f.touched[x]; !known {
		f.touched[x] = f.counts[x]
	}
	f.counts[x] += by
}

// over marks a watch as ended. Its filter is released at the next change of the selection.
func (f *feed) over(x *watch) {
	x.over = true
	f.count(x.filter, -1)
	delete(f.watches, x)
}

// refuseAll sends an error response for each watch that could not start.
func (f *feed) refuseAll(adds []*watch, why error) {
	for _, x := range adds {
		delete(f.watches, x)
		x.over = true
		f.w.cfg.Refuse(x.corr, why)
		f.w.forget(x)
	}
}

// checkOffsets finds the watches that cannot resume from their offset. They get a snapshot instead.
func (f *feed) checkOffsets(ctx context.Context, adds []*watch) error {
	var resumed []*watch
	for _, x := range adds {
		if x.start == wire.WatchOffset {
			resumed = append(resumed, x)
		}
	}
	if len(resumed) == 0 {
		return nil
	}
	how := make([]wire.WatchHow, len(resumed))
	var start uint64
	err := f.shard.Ask(ctx, func(c *shard.Core) {
		start = c.View().Start.Offset
		for i, x := range resumed {
			how[i] = wire.HowHistory
			if c.CheckRestored(x.offset, x.gen) != nil || c.CheckResume(x.offset, x.gen) != nil {
				how[i] = wire.HowReset
			}
		}
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	for i, x := range resumed {
		x.how = how[i]
		if x.how == wire.HowHistory {
			x.offset = max(x.offset, start) // passes deleted skips
		}
	}
	return nil
}

// register updates the feed's selection to cover the current watches, and returns the position from
// which it applies.
func (f *feed) register() (pos fanout.Position, err error) {
	var more, fewer []wire.Filter
	changed := false
	for x, before := range f.touched {
		now := f.counts[x]
		if now == 0 {
			delete(f.counts, x)
		}
		if (before == 0) == (now == 0) {
			continue
		}
		changed = true
		switch {
		case x.Kind == wire.FilterAll:
		case now > 0:
			more = append(more, x)
		default:
			fewer = append(fewer, x)
		}
	}
	clear(f.touched)
	if f.selection == nil || len(more)+len(fewer) > 0 {
		f.selection = f.selection.Changed(more, fewer)
	}
	selected := f.selection
	if f.counts[wire.Filter{}] > 0 {
		selected = nil // nil selects everything
	}
	switch {
	case f.sub == nil:
		if f.sub, pos, err = stream.OpenFeed(f.w.lane, f.id, f.shard, selected); err == nil {
			f.served = f.w.cfg.Serving(f.sub)
		}
	case changed:
		pos = f.sub.Reselect(selected)
	default:
		pos = f.shard.Hub().Position() // the selection is unchanged
	}
	return pos, err
}

// begin sends the response that reports where a watch starts.
func (f *feed) begin(x *watch, pos fanout.Position) {
	x.from = pos.Offset
	switch {
	case x.start == wire.WatchSnapshot:
		x.how = wire.HowSnapshot
	case x.how == wire.HowHistory && x.offset >= pos.Offset:
		x.how, x.from = wire.HowLive, x.offset
	}
	v := f.shard.View()
	f.add(x.corr, &wire.Watched{
		Shard: f.id, ID: x.id, Generation: v.Generation, From: x.from, How: x.how, Now: f.shard.Now(), LastLoss: v.LastLoss,
	})
	switch {
	case x.how == wire.HowLive:
		f.add(0, &wire.WatchDone{Shard: f.id, ID: x.id, From: x.from})
	case x.how != wire.HowHistory && !x.over:
		f.beginSnapshot(x)
	}
}

// end reports the end of a watch that was cancelled, lost its permission or failed.
func (f *feed) end(r request) {
	e := &wire.WatchEnd{Shard: f.id, ID: r.watch.id}
	e.Resume, e.Generation = f.resume(r.watch)
	if r.why != nil {
		e.Code, e.Message = r.why.Code, r.why.Message
		f.w.cfg.Ended(r.why)
	}
	f.add(r.corr, e)
	f.w.forget(r.watch)
}

// drop ends one watch with an error. The feed continues.
func (f *feed) drop(x *watch, why *code.Error) {
	f.over(x)
	f.end(request{watch: x, why: why})
}
