// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"bytes"
	"context"
	"math"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	lookWithin = 2 * time.Second       // longest wait for exact counts
	lookAgain  = 10 * time.Millisecond // polling interval during that wait
)

// PermittedInfos returns the state of a shard's groups. If f.Look is set, it waits up to 2 s for exact
// counts. Unless patterns is nil, it lists only the groups that a grant limited to those keys may
// consume, and refuses a query that names another.
func PermittedInfos(ctx context.Context, s Shard, f *wire.GroupQuery, patterns []string) (*wire.GroupInfos, error) {
	until := time.Now().Add(lookWithin)
	for {
		out, exact, err := infos(ctx, s, f, patterns)
		if err != nil || !f.Look || exact || time.Now().After(until) {
			return out, err
		}
		if !wait.Sleep(ctx, lookAgain) {
			return nil, context.Cause(ctx)
		}
	}
}

// infos queries the shard once. It lists consumers only for a single group, since each may have
// thousands. Unless exact is true, a later query may know more.
func infos(ctx context.Context, s Shard, f *wire.GroupQuery, patterns []string) (_ *wire.GroupInfos, exact bool, _ error) {
	out := &wire.GroupInfos{Shard: f.Shard, Generation: s.View().Generation}
	var list []group.Info
	var refused *code.Error
	err := inspect(ctx, s, func(v *group.View) {
		if patterns == nil {
			out.Unmatched = v.Unmatched()
		}
		out.Dropped = v.Dropped()
		if f.Group != "" {
			if refused = v.Permits(f.Group, patterns); refused != nil {
				return
			}
			if f.Look {
				v.Look(f.Group)
			}
			if x, ok := v.Info(f.Group); ok {
				list = append(list, x)
			}
			return
		}
		list = v.PermittedInfos(f.After, int(f.Limit)+1, false, patterns)
		for i := range list[:min(len(list), int(f.Limit))] {
			if f.Look {
				v.Look(list[i].Name)
			}
		}
	})
	if err != nil {
		return nil, false, err
	}
	if refused != nil {
		return nil, false, refused
	}
	if f.Group != "" && len(list) == 0 {
		return nil, false, code.New(code.NotFound, "the log has no group %q", f.Group)
	}
	size := 0
	exact = true
	for i := range list {
		one := wire.GroupInfos{Infos: []wire.GroupInfo{infoOf(&list[i])}}
		appended, fetching := oldestAppend(s, &list[i])
		one.Infos[0].OldestAppend = appended
		if size += one.Size(); i > 0 && (i == int(f.Limit) || size > browseBytes) {
			out.More = true
			break
		}
		out.Infos = append(out.Infos, one.Infos[0])
		// The sweep of expired messages keeps its own pace, so waiting for it would be futile.
		exact = exact && !list[i].Uncounted && !list[i].Unrouted && !fetching
	}
	return out, exact, nil
}

func infoOf(x *group.Info) wire.GroupInfo {
	out := wire.GroupInfo{
		ID: x.ID, Name: x.Name, Resets: x.Resets, Settings: x.Settings, Totals: x.Totals, Created: x.Created,
		Start: x.Start, Next: x.Next, End: x.End, Ready: x.Ready, InFlight: x.InFlight, Delayed: x.Delayed, Dead: x.Dead, Ranges: x.Ranges,
		Held: wire.Held(x.Held), Exact: x.Exact, Throttled: x.Throttled,
	}
	for _, c := range x.Consumers {
		w := wire.ConsumerInfo{Name: c.Name, InFlight: uint32(min(c.InFlight, math.MaxInt32))}
		if !c.Starved {
			w.Credit = 1 // only the lane knows the actual amount
		}
		out.Consumers = append(out.Consumers, w)
	}
	return out
}

// archive is the part of [host.Shard] that describes records in the object store.
type archive interface {
	ArchivedAppendTime(offset uint64) (micros int64, fetching bool)
}

// oldestAppend returns the append time of a group's oldest outstanding message (us), or 0 if there is
// none or it is unknown. If fetching is set, the time is an estimate until the store responds.
func oldestAppend(s Shard, x *group.Info) (micros int64, fetching bool) {
	if x.Next >= x.End {
		return 0, false
	}
	if x.NextAppended != 0 {
		return x.NextAppended, false
	}
	v := s.View()
	if a, ok := s.(archive); ok && v.Tiered() && x.Next < v.LocalStart().Offset {
		return a.ArchivedAppendTime(x.Next)
	}
	var l last
	b, _, err := l.find(s, x.Next, x.NextSequence)
	if err == nil && x.NextSequence != 0 { // the batch has the time of the relocation
		visitMeta(b, x.Next, func(_ *batch.Meta, _ uint64, appended int64) { micros = appended })
		return micros, false
	}
	// An import appends a skip together with the message that follows it.
	if err != nil || (!has(b, x.Next) && !b.IsSkip()) {
		return 0, false // deleted, or relocated since x was taken
	}
	return b.AppendTime(), false
}

// Messages reads the metadata of the messages at the given offsets, omitting deleted ones.
func Messages(ctx context.Context, s Shard, offsets []uint64) ([]group.Message, error) {
	out := make([]group.Message, 0, len(offsets))
	err := readMetas(ctx, s, offsets, func(m *batch.Meta, offset uint64, appended int64) {
		out = append(out, group.MessageOf(m, offset, appended))
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// UnroutedKeys reads [group.Command.MessageKeys], so that a cancellation need not wait for a scan that only
// a consumer would resume. A deleted message has no key.
func UnroutedKeys(ctx context.Context, s Shard, name string, offsets []uint64) (map[uint64][]byte, error) {
	var unrouted []uint64
	if err := inspect(ctx, s, func(v *group.View) { unrouted = v.Unrouted(name, offsets) }); err != nil {
		return nil, err
	}
	keys := make(map[uint64][]byte, len(unrouted))
	err := readMetas(ctx, s, unrouted, func(m *batch.Meta, offset uint64, _ int64) { keys[offset] = bytes.Clone(m.Key) })
	start := s.View().Start.Offset
	for _, o := range unrouted {
		// Below the start, a message that was not found may just have been relocated, so the caller must retry.
		if _, found := keys[o]; !found && o >= start {
			keys[o] = nil
		}
	}
	return keys, err
}

// metaVisitor receives a message's metadata, which it must not keep, and its append time (us).
type metaVisitor func(m *batch.Meta, offset uint64, appended int64)

// readMetas visits the messages at the given offsets, omitting deleted ones.
func readMetas(ctx context.Context, s Shard, offsets []uint64, visit metaVisitor) error {
	f := finder{s: s, list: make([]location, len(offsets))}
	for i, o := range offsets {
		f.list[i].offset = o
	}
	if err := inspect(ctx, s, func(v *group.View) { locate(v, f.list) }); err != nil {
		return err
	}
	for i, o := range offsets {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		x, err := f.find(ctx, i, nil)
		if err != nil {
			return err
		}
		if x != nil {
			visitMeta(x, o, visit)
		}
	}
	return nil
}

func visitMeta(x *host.Shared, offset uint64, visit metaVisitor) {
	var m batch.Meta
	for metas := x.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil || !ok {
			return
		}
		if metas.Offset() == offset {
			visit(&m, offset, metas.AppendTime())
			return
		}
	}
}

// Count counts the messages below an offset that a group still needs, or that are kept for a later one. It
// waits up to 2 s for an exact result.
func Count(ctx context.Context, s Shard, below uint64) (n uint64, exact bool, _ error) {
	until := time.Now().Add(lookWithin)
	for {
		var count uint64
		var countable bool
		last := time.Now().After(until)
		err := inspect(ctx, s, func(v *group.View) {
			countable = v.Countable(below)
			if countable || last { // counting visits each group's backlog, so it is done only once
				count = v.CountBelow(below)
			}
		})
		if err != nil {
			return 0, false, err
		}
		if countable || last {
			return count, countable && !s.View().MayHaveUnlistedSkips(0), nil
		}
		if !wait.Sleep(ctx, lookAgain) {
			return 0, false, context.Cause(ctx)
		}
	}
}
