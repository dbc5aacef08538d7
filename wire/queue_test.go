// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A list of the maximum length is parsed, and a longer one is refused.
func TestQueueFrameListsAreBounded(t *testing.T) {
	runs := make([]SettleRun, MaxSettleRuns+1)
	for i := range runs {
		runs[i] = SettleRun{Op: SettleReject, HandOut: uint64(i), Count: 1}
	}
	runs[0].Reason = string(make([]byte, MaxReason))
	tokens := make([]batch.SettledToken, MaxSettleTokens+1)
	failed := make([]SettleFailed, MaxSettleTokens+1)
	late := make([]ExtendFailed, MaxSettleTokens+1)
	for i := range failed {
		failed[i].Code, late[i].Code = code.NoLongerOwner, code.NoLongerOwner
	}
	infos := make([]GroupInfo, MaxGroupInfos+1)
	messages := make([]BrowsedMessage, MaxBrowse+1)
	for i := range infos {
		infos[i].ID, infos[i].Name, messages[i].State = 1, "w", MessageReady
	}
	long := make([]byte, batch.MaxHeaderBytes+1)
	browse := func(header, value int) *Browse {
		return &Browse{States: MessageRecord, Limit: 1, HasHeader: true, Header: string(long[:header]), HeaderValue: long[:value]}
	}
	seek := func(n int) *GroupCommand {
		return &GroupCommand{Op: GroupDiscard, Group: "w", Offsets: make([]uint64, n)}
	}
	reply := func(size int) *Settle {
		return &Settle{GroupID: 1, Runs: []SettleRun{{Op: SettleReply, Count: 1, Reply: string(make([]byte, size))}}}
	}
	errorReply := func(errorType string, size int) *Settle {
		return &Settle{GroupID: 1, Runs: []SettleRun{{Op: SettleErrorReply, Count: 1, Reason: errorType, Reply: string(make([]byte, size))}}}
	}
	longestType := strings.Repeat("t", batch.MaxErrorType)
	keep := func(d time.Duration) *Call {
		return &Call{CallSettings{KeepMs: uint32(d / time.Millisecond)}, Publish{Batch: batch.Batch("b")}}
	}
	filter := func(size int) *GroupCommand {
		settings := batch.GroupSettings{Filter: &batch.KeyFilter{Keys: []string{string(long[:size])}}}
		return &GroupCommand{Op: GroupUpdate, Group: "w", HasSettings: true, Settings: settings}
	}
	for _, c := range []struct {
		name       string
		most, over Frame
	}{
		{"runs", &Settle{GroupID: 1, Runs: runs[:MaxSettleRuns]}, &Settle{GroupID: 1, Runs: runs}},
		{
			"reason", &Settle{GroupID: 1, Runs: runs[:1]},
			&Settle{GroupID: 1, Runs: []SettleRun{{Op: SettleReject, Count: 1, Reason: string(make([]byte, MaxReason+1))}}},
		},
		{"unsettled", &Settled{Failed: failed[:MaxSettleTokens]}, &Settled{Failed: failed}},
		{"tokens", &Extend{GroupID: 1, Tokens: tokens[:MaxSettleTokens]}, &Extend{GroupID: 1, Tokens: tokens}},
		{"unextended", &Extended{Failed: late[:MaxSettleTokens]}, &Extended{Failed: late}},
		{"reply", reply(batch.MaxReply), reply(batch.MaxReply + 1)},
		{"error's message", errorReply("t", batch.MaxErrorMessage), errorReply("t", batch.MaxErrorMessage+1)},
		{"error's type", errorReply(longestType, 0), errorReply(longestType+"t", 0)},
		{"error without a type", errorReply("t", 0), errorReply("", 0)},
		{"error's type with a control character", errorReply("é t", 0), errorReply("t\n", 0)},
		{"time to keep a reply", keep(batch.MaxKeepReply), keep(batch.MaxKeepReply + time.Millisecond)},
		{"offsets", seek(MaxCommandOffsets), seek(MaxCommandOffsets + 1)},
		{"part of a filter", filter(batch.MaxKey), filter(batch.MaxKey + 1)},
		{"groups", &GroupInfos{Infos: infos[:MaxGroupInfos]}, &GroupInfos{Infos: infos}},
		{"messages", &Browsed{Messages: messages[:MaxBrowse]}, &Browsed{Messages: messages}},
		{"header", browse(batch.MaxHeaderBytes, 0), browse(batch.MaxHeaderBytes+1, 0)},
		{"header value", browse(0, batch.MaxHeaderBytes), browse(0, batch.MaxHeaderBytes+1)},
	} {
		for _, f := range []Frame{c.most, c.over} {
			raw := AppendFrame(nil, 0, f)
			h, err := ParseHeader([HeaderSize]byte(raw))
			if err != nil {
				t.Fatal(err)
			}
			err = ParseFrame(h, newFrame(f.Type()), raw[HeaderSize:])
			if (f == c.most && err != nil) || (f == c.over && !errors.Is(err, ErrValue)) {
				t.Errorf("%s, %d bytes: %v", c.name, h.Size, err)
			}
		}
	}
}

// Fields that an operation does not use are neither encoded nor counted by Size.
func TestSettleRunsEncodeOnlyTheirOperationsFields(t *testing.T) {
	for op, want := range map[SettleOp]SettleRun{
		SettleAck: {}, SettleNack: {AfterUs: 9, Reason: "why"}, SettleReject: {Reason: "why"}, SettleRelease: {},
		SettlePostpone: {AfterUs: 9},
	} {
		f := Settle{GroupID: 1, Runs: []SettleRun{{Op: op, HandOut: 3, Offset: 4, Count: 1, AfterUs: 9, Reason: "why"}}}
		body := f.Append(nil)
		if len(body) != f.Size() {
			t.Errorf("operation %d: Size says %d, Append wrote %d", op, f.Size(), len(body))
		}
		want.Op, want.HandOut, want.Offset, want.Count = op, 3, 4, 1
		if err := f.Parse(body); err != nil || f.Runs[0] != want {
			t.Errorf("operation %d came back as %+v, %v", op, f.Runs[0], err)
		}
	}
}

// A browsing client can distinguish a missing key from an empty one, and a tombstone from an empty
// value.
func TestBrowsedDistinguishesMissingFromEmpty(t *testing.T) {
	f := Browsed{Messages: []BrowsedMessage{
		{State: MessageReady}, {State: MessageReady, Key: []byte{}, Value: []byte{}}, {State: MessageReady, Value: []byte("v")},
	}}
	body := f.Append(nil)
	var back Browsed
	if err := back.Parse(body); err != nil {
		t.Fatal(err)
	}
	for i, m := range back.Messages {
		if w := f.Messages[i]; (m.Key == nil) != (w.Key == nil) || (m.Value == nil) != (w.Value == nil) {
			t.Errorf("message %d came back as %+v", i, m)
		}
	}
}

const sampleTime = 1_700_000_000_000_000

// queueSamples are the frames of queues.
func queueSamples(log batch.LogID) []sample {
	settings := batch.DefaultGroupSettings()
	settings.OrderByKey, settings.DeadExpired = true, true
	filtered, unfiltered := settings, settings
	filtered.Filter = &batch.KeyFilter{Keys: []string{"kéy", "vip"}, Prefixes: []string{"uk-"}, Patterns: []string{"orders/eu/#"}}
	unfiltered.Filter = &batch.KeyFilter{}
	temporary := filtered
	temporary.DeleteAfter = new(uint64(300_000_000))
	throttled := settings
	throttled.Throttle = &batch.Throttle{
		Group: batch.ThrottleLimits{MaxRunning: 200, Rate: 100, Period: 60_000_000, Burst: 10},
		Key:   batch.ThrottleLimits{MaxRunning: 1, Rate: 5, Period: 1_000_000, Burst: 2},
	}
	totals := batch.GroupTotals{
		Acked: 400, Expired: 3, Cancelled: 2, Lost: 1, Discarded: 4, Dead: 5, Redriven: 6, Attempts: 1 << 40, Base: 100,
	}
	id := [16]byte{0: 0xaa, 15: 0xbb}
	return []sample{
		{"consume", 23, &Consume{Log: log, Group: "workers", Consumer: "w-1", MaxInFlight: 64, Concurrency: 8, Shards: []uint32{0, 2}}},
		{"consume_strict_starts", 23, &Consume{Log: log, Group: "workers", Concurrency: 8, Shards: []uint32{0}, StrictStarts: true}},
		{"consume_widest", 23, &Consume{
			Log: log, Group: "w", Consumer: strings.Repeat("n", MaxName), MaxInFlight: MaxInFlight, Concurrency: 1<<32 - 1, Shards: []uint32{1<<32 - 1},
		}},
		{"consumed", 23, &Consumed{GroupID: 1 << 63, AckWaitUs: 30_000_000, Shards: []Consuming{{0, 7, 0}, {2, 1 << 40, 3}}}},
		{"consumed_temporary", 23, &Consumed{
			GroupID: 1, AckWaitUs: 30_000_000, Shards: []Consuming{{0, 7, 0}, {2, 9, 0}}, Created: []int64{sampleTime, sampleTime + 1},
		}},
		{"consumed_forks", 23, &Consumed{
			GroupID: 1, AckWaitUs: 30_000_000, Shards: []Consuming{{0, 7, 0}, {2, 1 << 40, 3}}, Forks: []ShardFork{{2, 1 << 39}},
		}},
		{"messages", 0, &Messages{Shard: 2, Generation: 7, Resets: 3, HandOut: 41, Batch: []byte("\x01\x02\x03")}},
		{"messages_offer", 0, &Messages{Shard: 2, Generation: 7, HandOut: 41, Offer: true, Batch: []byte("\x01")}},
		{"messages_prefetched", 0, &Messages{Shard: 2, Generation: 7, HandOut: 41, Prefetched: true, Batch: []byte("\x01")}},
		{"messages_throttled", 0, &Messages{Shard: 2, Generation: 7, HandOut: 41, Throttled: true, Batch: []byte("\x01")}},
		{"messages_on_demand", 0, &Messages{Shard: 2, Generation: 7, HandOut: 41, Prefetched: true, OnDemand: true, Batch: []byte("\x01")}},
		{"messages_expiries", 0, &Messages{
			Shard: 2, Generation: 7, HandOut: 41, Expiries: []MessageExpiry{{1, sampleTime}, {4, 0}}, Batch: []byte("\x01"),
		}},
		{"shard_time", 0, &ShardTime{Shard: 2, Now: sampleTime}},
		{"messages_slice", 0, &Messages{
			Shard: 2, Generation: 7, HandOut: 1 << 40, Attempts: []MessageAttempt{{0, 2}, {5, 10}}, Slice: true, Batch: []byte("\x01"),
		}},
		{"settle", 24, &Settle{GroupID: 1 << 63, Shard: 2, Resets: 3, Generation: 7, Runs: []SettleRun{
			{Op: SettleAck, HandOut: 41, Offset: 500, Count: 10},
			{Op: SettleNack, HandOut: 51, Offset: 510, Count: 1, AfterUs: 5_000_000, Reason: "the mail server is busy"},
			{Op: SettleReject, HandOut: 52, Offset: 511, Count: 1, Reason: "no such address"},
			{Op: SettleRelease, HandOut: 1<<64 - 2, Offset: 1<<64 - 2, Count: 2},
		}}},
		{"settle_postpone", 24, &Settle{GroupID: 1, Generation: 7, Runs: []SettleRun{
			{Op: SettlePostpone, HandOut: 41, Offset: 500, Count: 2, AfterUs: 5_000_000},
		}}},
		{"settled", 24, &Settled{Failed: []SettleFailed{{0, 3, code.NoLongerOwner}, {2, 0, code.NoLongerOwner}}}},
		{"settled_all", 24, &Settled{}},
		{"extend", 25, &Extend{
			GroupID: 1 << 63, Shard: 2, Resets: 3, Generation: 7, ForUs: maxExtendUs, Tokens: []batch.SettledToken{{HandOut: 41, Offset: 500}, {HandOut: 43, Offset: 1 << 40}},
		}},
		{"extended", 25, &Extended{Failed: []ExtendFailed{{1, code.NoLongerOwner}}}},
		{"flow", 0, &Flow{MaxInFlight: 32, Begun: []Begun{{0, 17}, {2, 1 << 40}}}},
		{"flow_receipt", 0, &Flow{MaxInFlight: 32, Begun: []Begun{{2 | Receipt, 17}}}},
		{"flow_byte_limit", 0, &Flow{MaxInFlight: 32, ByteLimit: 1 << 40}},
		{"flow_capacity", 0, &Flow{MaxInFlight: 32, StartWindow: 8, HasStartWindow: true, Capacity: 3, HasCapacity: true}},
		{"flow_start_window", 0, &Flow{MaxInFlight: 32, ByteLimit: 1 << 40, StartWindow: 8, HasStartWindow: true}},
		{"flow_stop", 0, &Flow{}},
		{"leave", 26, &Leave{}},
		{"group_changed", 0, &GroupChanged{Shard: 2, Resets: 1, AckWaitUs: 1_000_000}},
		{"consume_end", 26, &ConsumeEnd{Shard: AllShards}},
		{"consume_end_shard", 0, &ConsumeEnd{Shard: 2, Code: code.NotLeader, Message: "shard 2 is led elsewhere"}},
		{"group_command_create", 27, &GroupCommand{
			ID: id, Log: log, Shard: 1, Op: GroupCreate, Group: "workers", GroupID: 1 << 63, Position: Position{Kind: PositionTime, Time: sampleTime},
			HasSettings: true, Settings: settings,
		}},
		{"group_command_filter", 27, &GroupCommand{
			ID: id, Log: log, Op: GroupCreate, Group: "eu", GroupID: 1 << 63, HasSettings: true, Settings: filtered,
		}},
		{"group_command_temporary", 27, &GroupCommand{ID: id, Log: log, Op: GroupCreate, Group: "eu", HasSettings: true, Settings: temporary}},
		{"group_command_throttle", 27, &GroupCommand{ID: id, Log: log, Op: GroupUpdate, Group: "eu", HasSettings: true, Settings: throttled}},
		{"group_command_keep", 27, &GroupCommand{
			ID: id, Log: log, Op: GroupUpdate, Group: "eu", HasSettings: true, Settings: settings, Keep: batch.GroupAckWait | batch.GroupMaxDead,
		}},
		{"group_command_remove_filter", 27, &GroupCommand{ID: id, Log: log, Op: GroupUpdate, Group: "eu", HasSettings: true, Settings: unfiltered}},
		{"settle_reply", 25, &Settle{GroupID: 1 << 63, Shard: 1, Generation: 7, Runs: []SettleRun{
			{Op: SettleReply, HandOut: 1, Offset: 500, Count: 1, Reply: "42"}, {Op: SettleReply, HandOut: 2, Offset: 501, Count: 1},
		}}},
		{"call", 33, &Call{CallSettings{KeepMs: 60_000, Group: "workers"}, Publish{Log: log, Shard: 1, Previous: 3, Batch: batch.Batch("batch")}}},
		{"call_deadlines", 33, &Call{CallSettings{KeepMs: 60_000, Deadlines: true}, Publish{Log: log, Shard: 1, Batch: batch.Batch("batch")}}},
		{"settle_error_reply", 25, &Settle{GroupID: 1 << 63, Shard: 1, Generation: 7, Runs: []SettleRun{
			{Op: SettleErrorReply, HandOut: 1, Offset: 500, Count: 1, Reason: "not_found", Reply: "no user 7"},
		}}},
		{"call_outcome_error", 34, &CallOutcome{State: batch.CallErrored, Value: []byte("no user 7"), ErrorType: "not_found"}},
		{"await_call", 34, &AwaitCall{Log: log, Shard: 1, Offset: 500, Generation: 7, Wait: true}},
		{"call_outcome", 34, &CallOutcome{State: batch.CallReplied, Value: []byte("42")}},
		{"group_command_seek", 27, &GroupCommand{ID: id, Log: log, Op: GroupSeek, Group: "workers", Position: Position{Kind: PositionOffset, Offset: 500}}},
		{"group_command_redrive", 27, &GroupCommand{
			ID: id, Log: log, Op: GroupRedrive, Group: "workers", GroupID: 1 << 63, Offsets: []uint64{500, 1 << 40}, Rate: 100,
		}},
		{"group_command_reschedule", 27, &GroupCommand{ID: id, Log: log, Op: GroupReschedule, Offsets: []uint64{500}, AtUs: sampleTime}},
		{"group_done", 27, &GroupDone{GroupID: 1 << 63, Count: 2, Again: true}},
		{"group_done_created", 27, &GroupDone{GroupID: 1 << 63, Created: true}},
		{"group_done_grown", 27, &GroupDone{GroupID: 1 << 63, Count: 1, Shards: 4}},
		{"group_query", 28, &GroupQuery{Log: log, Shard: 1, Group: "workers", Limit: 1, Look: true}},
		{"group_query_all", 28, &GroupQuery{Log: log, Shard: 1, After: "workers", Limit: MaxGroupInfos}},
		{"group_infos", 28, &GroupInfos{Shard: 1, Generation: 7, More: true, Infos: []GroupInfo{
			{
				ID: 1 << 63, Name: "workers", Resets: 3, Settings: settings, Totals: totals, Created: sampleTime, Start: 100, Next: 500, End: 900,
				Ready: 300, InFlight: 64, Delayed: 36, Dead: 5, Ranges: 12, OldestAppend: sampleTime - 1, Held: HeldDead, Exact: true,
				Consumers: []ConsumerInfo{{"w-1", 60, 4}, {"", 4, 0}},
			},
			{ID: 1, Name: "z", Created: -1, Held: HeldOpening},
		}}},
		{"group_infos_dropped", 28, &GroupInfos{Shard: 1, Generation: 7, Unmatched: 20, Dropped: 1 << 40}},
		{"group_infos_throttle", 28, &GroupInfos{Shard: 1, Generation: 7, Infos: []GroupInfo{
			{ID: 2, Name: "exports", Settings: throttled, Created: sampleTime, Ready: 9, Throttled: true},
			{ID: 1, Name: "workers", Settings: settings, Created: sampleTime},
		}}},
		{"group_infos_filter", 28, &GroupInfos{Shard: 1, Generation: 7, Infos: []GroupInfo{
			{ID: 1 << 63, Name: "eu", Settings: filtered, Totals: totals, Created: sampleTime},
			{ID: 1, Name: "workers", Settings: settings, Created: sampleTime},
		}}},
		{"group_infos_unmatched", 28, &GroupInfos{Shard: 1, Generation: 7, Unmatched: 20}},
		{"group_query_count", 28, &GroupQuery{Log: log, Shard: 1, Limit: 1, CountBelow: 900}},
		{"group_infos_counted", 28, &GroupInfos{Shard: 1, Generation: 7, Counted: true, Messages: 4, Exact: true}},
		{"group_infos_none", 28, &GroupInfos{Shard: 1, Generation: 7}},
		{"browse", 29, &Browse{
			Log: log, Shard: 1, Group: "workers", States: MessageReady | MessageDead, HasAfter: true, After: 500, Limit: MaxBrowse,
			Filter: Filter{FilterPrefix, "mail/"}, HasHeader: true, Header: "kind", HeaderValue: []byte("invoice"),
		}},
		{"browse_longest_first", 29, &Browse{
			Log: log, Shard: 1, Group: "workers", States: MessageInFlight, HasAfter: true, After: 500, Limit: 25,
			LongestFirst: true, AfterRank: 1_700_000_000_000_000,
		}},
		{"browse_records", 29, &Browse{Log: log, Shard: 1, States: MessageRecord, Limit: 1}},
		{"browsed", 29, &Browsed{Shard: 1, Generation: 7, More: true, Next: 511, Messages: []BrowsedMessage{
			{
				Offset: 510, State: MessageDead, Attempts: 10, Expires: sampleTime + 9, Reason: batch.DeadAttempts, Error: "the mail server is busy",
				At: sampleTime + 5, AppendTime: sampleTime, Generation: 6, Priority: 9, Key: []byte("mail/7"), Value: []byte{}, Headers: []byte("\x01\x04kind\x07invoice"),
			},
			{Offset: 511, State: MessageInFlight, Attempts: 1, Due: -1, Consumer: "w-1", At: sampleTime, AppendTime: sampleTime, Generation: 7, Key: []byte{}},
		}}},
		{"browsed_none", 29, &Browsed{Shard: 1, Generation: 7}},
	}
}
