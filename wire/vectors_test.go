// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

var update = flag.Bool("update", false, "write golden vectors that do not exist yet (existing ones are frozen)")

const vectorDir = "testdata/vectors/frames"

// TestVectors compares each sample's encoding with its golden bytes, and its decoded form with the
// accompanying JSON. An existing vector is never rewritten, because other clients are built against
// it.
func TestVectors(t *testing.T) {
	seen := map[Type]bool{}
	for _, s := range samples() {
		seen[s.frame.Type()] = true
		t.Run(s.name, func(t *testing.T) {
			got := AppendFrame(nil, s.corr, s.frame)
			golden(t, s.name+".hex", hexLines(got))
			golden(t, s.name+".json", meaning(t, s))
		})
	}
	for typ := range typeNames {
		if Type(typ).Known() && !seen[Type(typ)] {
			t.Errorf("no vector for %s", Type(typ))
		}
	}
}

func golden(t *testing.T, name string, want []byte) {
	t.Helper()
	path := filepath.Join(vectorDir, name)
	got, err := os.ReadFile(path)
	if os.IsNotExist(err) && *update {
		if err := os.MkdirAll(vectorDir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, want, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs:\n--- frozen\n%s--- now\n%s", path, got, want)
	}
}

// TestRefused reads bodies that must be refused: "<type>[+<flags>] <hex of the body> # why" on each line.
func TestRefused(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(vectorDir, "refused.txt"))
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]Type{}
	for typ, name := range typeNames {
		names[name] = Type(typ)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		input, why, ok := strings.Cut(line, "#")
		name, digits, _ := strings.Cut(strings.TrimSpace(input), " ")
		name, flagDigits, flagged := strings.Cut(name, "+")
		flags, err := strconv.ParseUint(flagDigits, 16, 8)
		if flagged && err != nil {
			t.Fatalf("line %q: %v", line, err)
		}
		body, err := hex.DecodeString(strings.ReplaceAll(digits, " ", ""))
		typ, known := names[name]
		if !ok || err != nil || !known {
			t.Fatalf("line %q: %v", line, err)
		}
		err = ParseFrame(Header{Type: typ, Flags: uint8(flags)}, newFrame(typ), body)
		if err == nil {
			t.Errorf("accepted, must be refused: %s", line)
		} else if c := code.From(err).Code; c != code.BadRequest && c != code.Unsupported {
			t.Errorf("%s: got %v, want BadRequest or Unsupported (%s)", name, err, why)
		}
	}
}

type sample struct {
	name  string
	corr  uint64
	frame Frame
}

func samples() []sample {
	nightly := ScheduleInfo{Name: "nightly", Next: 1_700_013_600_000_000, Last: 1_699_927_200_000_000, Ticks: 7, Settings: batch.ScheduleSettings{
		Cron: "0 3 * * *", Zone: "Europe/Berlin", TTL: 3_600_000_000, Priority: 2, Headers: []byte("\x01\x01a\x01b"), Value: []byte("report"),
	}}
	log := batch.LogID{0: 0x01, 1: 0x23, 14: 0xfe, 15: 0xff}
	limits := Limits{
		MaxFrame: MaxFrame, MaxBatch: 8 << 20, MaxRecord: 8 << 20, MaxKey: 4096, MaxHeaders: 64,
		MaxHeaderBytes: 16 << 10, MaxInFlight: 32 << 20,
	}
	failed := code.New(code.OutOfRange, "subscribe shard 3: offset 5 has expired").
		With(code.DetailEarliest, 10).With(code.DetailLatest, 1<<40).With(code.DetailShard, 3)
	conflict := code.New(code.Conflict, "publish shard 3: the key has another version").
		With(code.DetailLatest, 1<<40).With(code.DetailShard, 3).With(code.DetailIndex, 2)
	unmatched := code.New(code.NotFound, "no group selects the key").With(code.DetailIndex, 1)
	unmatched.Details.Refused = code.IndexesOf([]uint64{0b1010, 0, 1 << 63})
	value := Entry{
		Kind: EntryValue, Key: []byte("meter/7"), Offset: 499, Generation: 6, AppendTime: 1_700_000_000_000_001,
		Expires: 1_700_000_060_000_001, Value: []byte("42"), Headers: []byte("\x01\x04unit\x03kWh"),
	}
	gone := Entry{Kind: EntryExpired, Key: []byte("meter/8"), Offset: 1 << 40, Generation: 7, AppendTime: -1}
	moved := code.New(code.NotLeader, "shard 0 is led elsewhere").At("b2.example:7420", 9)
	moved.RetryAfter = 250_000_000
	return append([]sample{
		{"hello", 1, &Hello{VersionMin: 1, VersionMax: 2, Features: 1, Client: "margay-go/1.0"}},
		{"hello_ok", 1, &HelloOk{
			Version: 1, Features: 1, Limits: limits, KeepAliveMs: 5000, IdleMs: 30000, Node: "b1", Cluster: "main",
		}},
		{"auth", 2, &Auth{Token: strings.Repeat("t", 130)}},
		{"auth_ok", 2, &AuthOk{Expires: 1_700_000_000_000_000, Subject: "svc/orders"}},
		{"error", 1 << 63, NewError(failed)},
		{"error_moved", 77, NewError(moved)},
		{"error_conflict", 77, NewError(conflict)},
		{"error_unmatched", 77, NewError(unmatched)},
		{"connection_list", 4, &ConnectionList{Tenant: "acme", After: "3fa2-16", Limit: 100}},
		{"connections", 4, &Connections{Connections: []ConnectionInfo{{
			ID: "3fa2-17", Tenant: "acme", Subject: "sensor-1", Remote: "192.0.2.7:50412", Client: "margay-go/1.0",
			Connected: 1_700_000_000_000_000, Subscriptions: 2, PublishedBytes: 1 << 40,
		}}}},
		{"connection_close", 5, &ConnectionClose{ID: "3fa2-17"}},
		{"ping", 3, &Ping{}},
		{"pong", 3, &Pong{}},
		{"goodbye", 0, &Goodbye{Code: code.ShuttingDown, Message: "rolling upgrade"}},
		{"lookup", 4, &Lookup{Name: "acme/prod/orders"}},
		{"log_info_routes", 4, &LogInfo{
			Log: log, Name: "acme/prod/orders", Ack: AckQuorum, MinAck: AckLeader, Fsync: FsyncAlways, Storage: StorageDisk,
			MapVersion: 12, Shards: []Route{{"b1:7420", 7}, {"", 0}}, Keep: KeepAll,
		}},
		{"log_info_keys", 4, &LogInfo{Log: log, Name: "acme/prod/meters", Keep: KeepNewest, DefaultTTL: 60_000_000}},
		{"log_info_unsettled", 4, &LogInfo{Log: log, Name: "acme/prod/emails", Keep: KeepUnsettled}},
		{"log_info_partitioner", 4, &LogInfo{Log: log, Name: "acme/prod/clicks", Keep: KeepAll, Partitioner: PartitionerMurmur2}},
		{"log_info_grown", 4, &LogInfo{Log: log, Name: "acme/prod/clicks", Keep: KeepAll, Partitioner: PartitionerMurmur2, FirstShards: 3}},
		{"offsets", 5, &Offsets{Log: log, Shard: 1}},
		{"offsets_ok", 5, &OffsetsOk{Shard: 1, Generation: 7, Earliest: 100, Latest: 2000, AppendTime: 1_700_000_000_000_001}},
		{"publish", 6, &Publish{Log: log, Shard: 2, Previous: 41, Ack: AckQuorum, TimeoutMs: 5000, Batch: batch.Batch("\x01\x02\x03")}},
		{"publish_conditions", 6, &Publish{
			Log: log, Shard: 2, Ack: AckQuorum, Conditions: []Condition{{}, {Record: 3, Version: 1 << 40}}, Batch: batch.Batch("\x01\x02\x03"),
		}},
		{"publish_generations", 6, &Publish{
			Log: log, Conditions: []Condition{{}, {Record: 3, Version: 9, Generation: 4}}, Derives: []Derive{{1, OpAdd}}, Batch: batch.Batch("\x01"),
		}},
		{"publish_derive", 6, &Publish{
			Log: log, Shard: 2, Derives: []Derive{{0, OpAdd}, {3, OpTouch}}, Batch: batch.Batch("\x01\x02\x03"),
		}},
		{"publish_initial_ttl", 6, &Publish{Log: log, Derives: []Derive{{0, OpAddInitialTTL}}, Batch: batch.Batch("\x01")}},
		{"publish_conditions_derive", 6, &Publish{
			Log: log, Shard: 2, Conditions: []Condition{{Record: 1, Version: 500}}, Derives: []Derive{{1, OpAdd}}, Batch: batch.Batch("\x01"),
		}},
		{"publish_epoch", 6, &Publish{Log: log, Previous: 41, Family: 1 << 40, Epoch: 3, Batch: batch.Batch("\x01")}},
		{"published", 6, &Published{
			BaseOffset: 500, Generation: 7, AppendTime: 1_700_000_000_000_002, Count: 10, Replicas: 3,
			Reached: ReachedFlushed | ReachedCommitted,
		}},
		{"published_earliest", 6, &Published{BaseOffset: 500, Generation: 7, Count: 1, Replicas: 1, HasEarliest: true, Earliest: 40}},
		{"published_sums", 6, &Published{
			BaseOffset: 500, Generation: 7, AppendTime: 1_700_000_000_000_002, Count: 4, Replicas: 3, Sums: []int64{42, -1 << 63},
		}},
		{"subscribe", 7, &Subscribe{
			Log: log, Shards: []Start{
				{Shard: 0, Kind: StartLatest},
				{Shard: 1, Kind: StartOffset, At: 150, Generation: 6},
				{Shard: 2, Kind: StartTime, At: 1_700_000_000_000_000},
			}, Policy: PolicyCatchUp, QueueRecords: 1000, QueueBytes: 1 << 20, UntilMark: true,
		}},
		{"subscribe_filters", 8, &Subscribe{Log: log, Shards: []Start{{Shard: 1}}, Filters: []Filter{
			{FilterExact, ""}, {FilterPrefix, "meter/"}, {FilterPattern, "device/+/telemetry/#"},
		}}},
		{"subscribe_durable", 9, &Subscribe{Log: log, Shards: []Start{{Shard: 1, Kind: StartEarliest}}, Durable: "meter-7"}},
		{"subscribe_holder", 9, &Subscribe{
			Log: log, Shards: []Start{{Shard: 1}}, Durable: "meter-7", Holder: Holder{Shard: 2, Generation: 7, Epoch: 41},
		}},
		{"subscribe_filters_durable", 10, &Subscribe{
			Log: log, Shards: []Start{{Shard: 1}}, Filters: []Filter{{FilterPattern, "#"}}, Durable: strings.Repeat("n", MaxName),
		}},
		{"subscribed", 7, &Subscribed{Shards: []Started{
			{Shard: 0, Generation: 7, Offset: 2000, Latest: 2000}, {Shard: 1, Generation: 7, Offset: 150, Latest: 900},
		}}},
		{"subscribed_durable", 9, &Subscribed{Durable: true, Shards: []Started{
			{Shard: 0, Generation: 7, Offset: 2000, Latest: 2000, Epoch: 1},
			{Shard: 1, Generation: 7, Offset: 150, Latest: 900, Resumed: true, Epoch: 1 << 40},
		}}},
		{"deliver", 0, &Deliver{Shard: 1, Mark: 900, Batch: batch.Batch("\x0a\x0b")}},
		{"gap", 0, &Gap{Shard: 1, From: 150, To: 160, Reason: GapRetention}},
		{"progress", 0, &Progress{Shard: 1, Next: 160, Mark: 900, Generation: 7}},
		{"end", 7, &End{Shard: AllShards, Code: code.SlowConsumer, Message: "queue is full", Resume: []Resume{{0, 2000, 7}, {1, 160, 7}}}},
		{"end_reached", 7, &End{Shard: 1}},
		{"subscribe_credit", 9, &Subscribe{Log: log, Shards: []Start{{Shard: 1}}, Durable: "meter-7", HasCredit: true, Credit: 4 << 20}},
		{"credit", 0, &Credit{Bytes: 1 << 20}},
		{"unsubscribe", 7, &Unsubscribe{}},
		{"deliver_slice", 0, &DeliverSlice{Shard: 1, Mark: 900, Slices: []byte{0x0a, 0x0b}}},
		{"commit", 11, &Commit{Shards: []Committing{{0, 2001}, {1, 160}}}},
		{"committed", 11, &Committed{}},
		{"cursor_list", 12, &CursorList{Log: log}},
		{"cursor_list_shard", 12, &CursorList{Log: log, HasShard: true, Shard: 2}},
		{"cursor_delete_id", 13, &CursorDelete{Log: log, Name: "meter-7", HasShard: true, Shard: 2, ID: [16]byte{1, 15: 2}}},
		{"follow", 0, &Follow{Log: log, Stop: true}},
		{"routes", 0, &Routes{Log: log, MapVersion: 9, Shards: []Route{{"b1:7420", 3}, {"", 4}}}},
		{"route_changes", 0, &RouteChanges{Log: log, MapVersion: 9, Changes: []RouteChange{{1, "b1:7420", 3}, {70, "", 4}}}},
		{"brokers", 0, &Brokers{Addresses: []string{"b1:7420", "b2:7420"}}},
		{"cursors", 12, &Cursors{Cursors: []CursorInfo{
			{"meter-7", 0, 2001, 7, 1_700_000_000_000_000, true}, {"n", 1, 0, 0, -1, false},
		}}},
		{"cursors_none", 12, &Cursors{}},
		{"cursor_delete_all", 13, &CursorDelete{Log: log, Name: "meter-7", ID: [16]byte{1, 15: 2}}},
		{"done", 13, &Done{}},
		{"producer_close", 14, &ProducerClose{Log: log, Shard: 1, Producer: 1 << 63}},
		{"producer_state", 14, &ProducerState{Log: log, Shard: 1, Producer: 1 << 63}},
		{"producer_last", 14, &ProducerLast{LastSequence: 41, BaseOffset: 500, Known: true}},
		{"producer_last_unknown", 14, &ProducerLast{}},
		{"kept_request", 14, &KeptRequest{Log: log, Shard: 1, Producer: KeptProducer{State: batch.LogID{7}, Name: "p/at/0/3"}}},
		{"kept_request_forget", 14, &KeptRequest{Log: log, Shard: 1, Forget: true, Producer: KeptProducer{State: batch.LogID{7}}}},
		{"publish_kept", 6, &Publish{
			Log: log, Previous: 4, Derives: []Derive{{Op: OpAdd}}, Kept: KeptProducer{State: batch.LogID{7}, Name: "p/at/0/3"}, Batch: batch.Batch("\x01\x02\x03"),
		}},
		{"set_last", 15, &SetLast{Log: log, Shard: 1, ID: 1 << 63, GraceMs: 30_000, Batch: batch.Batch("\x01\x02\x03")}},
		{"clear_last", 16, &ClearLast{Log: log, Shard: 1, ID: 1 << 63}},
		{"read_copy", 18, &ReadCopy{Log: log, Shard: 1, Kind: CopyDigests, From: 5, Until: 1 << 40}},
		{"copy_bounds", 18, &CopyBounds{From: 5, Until: 1 << 40, Generation: 7}},
		{"copy_data", 18, &CopyData{File: "gaps.json", Data: []byte("{}")}},
		{"read_copy_object", 18, &ReadCopy{Log: log, Shard: 1, Kind: CopyObject, From: 5}},
		{"copy_from", 18, &CopyFrom{Log: log, Shard: 1, ID: 3, Sequence: 5, Offset: 500, Generation: 7, Digest: 1 << 63}},
		{"copy_round", 18, &CopyRound{Stamp: 1 << 40, Offers: true}},
		{"copy_event", 18, &CopyEvent{Log: log, Shard: 1, ID: 3, Kind: FeedReached, Stamp: 1 << 40, Value: 5, Start: 2}},
		{"copy_event_ended", 18, &CopyEvent{Log: log, Shard: 1, ID: 3, Kind: FeedEnded, Data: []byte("moved")}},
		{"trim", 17, &Trim{Log: log, Shard: 1, Kind: StartOffset, At: 150}},
		{"trim_time", 17, &Trim{Log: log, Shard: 1, Kind: StartTime, At: 1_700_000_000_000_000}},
		{"trimmed", 17, &Trimmed{Earliest: 140}},
		{"get", 18, &Get{
			Log: log, Shard: 1, Stale: true, AtLeast: 500, TimeoutMs: 5000, Keys: [][]byte{[]byte("meter/7"), {}, []byte("nobody")},
		}},
		{"got", 18, &Got{Shard: 1, Generation: 7, AsOf: 500, Entries: []Entry{
			value, {Kind: EntryValue, Offset: 1 << 63, Generation: 1, AppendTime: 1}, {},
		}}},
		{"import", 19, &Import{Log: log, Shard: 1, End: 500, First: 1 << 40, TimeoutMs: 30_000, Batch: batch.Batch("batch")}},
		{"import_skip", 19, &Import{Log: log, Shard: 1, End: 500, First: 501}},
		{"response_limit", 0, &ResponseLimit{Bytes: 64 << 10, PerValue: true}},
		{"oversized", 18, &Oversized{}},
		{"got_small", 18, &GotSmall{Shard: 1, Generation: 7, AsOf: 500, Entries: []Entry{
			{Kind: EntryKey, Key: []byte("photo"), Offset: 498, Generation: 6, AppendTime: 1}, value, {},
		}}},
		{"list", 19, &List{Log: log, Shard: 1, Filter: Filter{FilterPrefix, "meter/"}, HasAfter: true, After: "meter/6", Limit: MaxEntries}},
		{"list_all", 19, &List{Log: log, Shard: 1, Stale: true, KeysOnly: true, Limit: 1}},
		{"listed", 19, &Listed{Shard: 1, Generation: 7, AsOf: 500, Entries: []Entry{value}}},
		{"listed_keys", 19, &Listed{Shard: 1, Generation: 7, AsOf: 500, More: true, Next: "meter/7", Entries: []Entry{
			{Kind: EntryKey, Key: value.Key, Offset: value.Offset, Generation: 6, AppendTime: value.AppendTime},
		}}},
		{"listed_none", 19, &Listed{Shard: 1, Generation: 7}},
		{"publish_passable", 6, &Publish{Log: log, Previous: 4, Ack: AckLeader, Passable: true, Batch: batch.Batch("\x01")}},
		{"publish_independent", 6, &Publish{
			Log: log, Previous: 4, Ack: AckQuorum, Passable: true, Independent: true,
			Conditions: []Condition{{Record: 1, Version: 9}}, Batch: batch.Batch("\x01"),
		}},
		{"published_losers", 6, &Published{
			BaseOffset: 500, Generation: 7, AppendTime: 1_700_000_000_000_002, Count: 251, Replicas: 3,
			Reached: ReachedFlushed | ReachedCommitted, HasEarliest: true, Earliest: 40, Losers: []Loser{
				{Record: 0, Fate: batch.FateDuplicate, Value: 41, Generation: 6, AppendTime: 1_700_000_000_000_001},
				{Record: 1, Fate: batch.FateConflict, Value: 1 << 40},
				{Record: 7, Fate: batch.FateTooManyKeys, Value: 1000},
				{Record: 8, Fate: batch.FateUnmatched},
				{Record: 255, Fate: batch.FateForgotten},
			},
		}},
		{"published_refusal", 6, &Published{
			Replicas: 3, Reached: ReachedCommitted, Losers: []Loser{{Record: 2, Fate: batch.FateConflict, Value: 1 << 40}},
			Refusal: NewError(conflict),
		}},
		{"publish_attempt", 6, &Publish{Log: log, Previous: 4, Attempt: 2, Batch: batch.Batch("\x01")}},
		{"publish_external", 6, &Publish{Log: log, External: External{Secret: [16]byte{1, 15: 9}, DoubtMs: 1500}, Probe: 4, Batch: batch.Batch("\x01")}},
		{"publish_staged", 6, &Publish{Log: log, Family: 8, Epoch: 3, Connection: 77, Batch: batch.Batch("\x01")}},
		{"slot", 25, &Slot{Log: log, Shard: 2, Op: SlotAbort, Producer: 8, Epoch: 4, Number: 12, Name: "billing-0"}},
		{"listener_call", 26, &ListenerCall{Body: []byte("{}")}},
		{"listener_reply", 26, &ListenerReply{Body: []byte("{}")}},
		{"place", 27, &Place{Log: log, Shard: 2, Op: PlaceUndo}},
		{"next_record", 28, &NextRecord{Log: log, Shard: 1, From: 41}},
		{"schedule_command", 29, &ScheduleCommand{ID: [16]byte{1, 15: 2}, Log: log, Shard: 1, Op: ScheduleCreate, Name: "nightly", Settings: nightly.Settings}},
		{"schedule_command_keep", 29, &ScheduleCommand{
			ID: [16]byte{1, 15: 2}, Log: log, Shard: 1, Op: ScheduleUpdate, Name: "nightly", Settings: nightly.Settings,
			Keep: batch.ScheduleTimetable | batch.ScheduleValue,
		}},
		{"schedule_done", 29, &ScheduleDone{Created: true, Changed: true, Schedule: nightly}},
		{"schedule_query", 30, &ScheduleQuery{Log: log, Shard: 1, After: "hourly", Limit: 100}},
		{"schedules", 30, &Schedules{More: true, Schedules: []ScheduleInfo{
			nightly, {Name: "sweep", Paused: true, Problem: "storage is full", Withheld: true, Settings: batch.ScheduleSettings{Every: 60_000_000}},
		}}},
		{"waiting", 7, &Waiting{Replicating: true}},
		{"compact", 40, &Compact{Log: log, Shard: 1, ID: 77}},
		{"compaction", 40, &Compaction{
			State: CompactionHeld, Reason: "a transaction is open", Extent: CopyExtent{Shard: 1, Start: 20, Length: 31, Generation: 3},
			Kept: Kept{Records: 1, DeadLetters: 2, Replies: 3, Tombstones: 4, DedupIDs: 5, Schedules: 6, LastRecords: 7},
		}},
		{"erase", 41, &Erase{Log: log, Broker: "b2", Extents: []CopyExtent{{Start: 5, Length: 9, Generation: 1}, {Shard: 1, Start: 20, Length: 31, Generation: 3}}}},
		{"erased", 41, &Erased{Pending: "its copy of shard 1 is behind", Lost: true}},
		{"hole_list", 35, &HoleList{Log: log, Shard: 1}},
		{"holes", 35, &Holes{Ranges: []batch.OffsetRange{{From: 5, To: 9}, {From: 20, To: 1 << 32}}}},
		{"find_loss", 31, &FindLoss{Log: log, Shard: 1, After: "log/1/a"}},
		{"loss", 31, &Loss{More: true, Objects: []LostObject{{Name: "log/1/b", From: 250, To: 500}, {Name: "log/1/c", From: 500, To: 750, Damaged: true}}}},
		{"accept_loss", 32, &AcceptLoss{Log: log, Shard: 1, Objects: []string{"log/1/b", "log/1/c"}}},
		{"placed", 27, &Placed{Scattered: true, Unexplained: 4}},
		{"scatter", 23, &Scatter{Log: log}},
		{"survey", 23, &Survey{Log: log, Shards: []uint32{0, 3}}},
		{"placement", 23, &Placement{Scattered: true, Missing: []uint32{3}}},
		{"get_newest", 24, &GetNewest{Log: log, Shard: 1, Keys: [][]byte{[]byte("meter/7")}}},
		{"list_newest", 24, &ListNewest{Log: log, Shard: 1, KeysOnly: true, HasAfter: true, After: "meter/6", Limit: 64}},
		{"newest", 24, &Newest{Forgotten: 1_600_000_000_000_000, More: true, Next: "meter/8", Entries: []Entry{
			value, {Kind: EntryDeleted, Key: []byte("meter/8"), Offset: 501, Generation: 7, AppendTime: 1},
		}}},
		{"newest_staged", 24, &Newest{Entries: []Entry{value}, Staged: []int64{1_600_000_000_000_000}, Shards: 7}},
		{"newest_grown", 24, &Newest{Entries: []Entry{value}, Shards: 7}},
		{"count", 20, &Count{Log: log, Shard: 1, Filter: Filter{FilterPattern, "meter/+"}}},
		{"counted", 20, &Counted{Shard: 1, Generation: 7, AsOf: 500, Count: 1 << 40}},
		{"watch", 21, &Watch{Log: log, Shard: 1, ID: 1, Start: WatchSnapshot, Filter: Filter{FilterExact, "meter/7"}}},
		{"watch_offset", 21, &Watch{Log: log, Shard: 1, ID: 1 << 63, Start: WatchOffset, Offset: 150, Generation: 6}},
		{"watched_reset", 21, &Watched{Shard: 1, ID: 1, Generation: 7, From: 500, How: HowReset, Now: 1}},
		{"watched_state", 21, &Watched{ID: 1, Generation: 7, Now: 1_700_000_000_000_001, LastLoss: 5}},
		{"watch_entries", 0, &WatchEntries{Shard: 1, ID: 1, Entries: []Entry{
			value, {Kind: EntryDeleted, Key: value.Key, Offset: 501, Generation: 7, AppendTime: 1, Headers: value.Headers}, gone,
		}}},
		{"watch_done", 0, &WatchDone{Shard: 1, ID: 1, From: 500}},
		{"unwatch", 22, &Unwatch{ID: 1}},
		{"watch_end", 22, &WatchEnd{Shard: 1, ID: 1, Resume: 510, Generation: 7}},
		{"watch_end_all", 0, &WatchEnd{Shard: 1, Code: code.NotLeader, Message: "shard 1 is led elsewhere", Resume: 510, Generation: 7}},
	}, queueSamples(log)...)
}

func newFrame(t Type) Frame {
	for _, s := range samples() {
		if s.frame.Type() == t {
			return reflect.New(reflect.TypeOf(s.frame).Elem()).Interface().(Frame)
		}
	}
	return nil
}

// hexLines writes the header on one line and the body in lines of 32 bytes.
func hexLines(frame []byte) []byte {
	out := []byte(hex.EncodeToString(frame[:HeaderSize]) + "\n")
	for body := frame[HeaderSize:]; len(body) > 0; {
		n := min(32, len(body))
		out = append(hex.AppendEncode(out, body[:n]), '\n')
		body = body[n:]
	}
	return out
}

// meaning is the JSON of a frame: fields by their snake_case names, bytes as hex, numbers in full.
func meaning(t *testing.T, s sample) []byte {
	t.Helper()
	body := plain(reflect.ValueOf(s.frame).Elem())
	flags := uint8(0)
	if f, ok := s.frame.(Flagged); ok {
		flags = f.Flags()
		dropUnflagged(body.(map[string]any), s.frame.Type(), flags)
	}
	out, err := json.MarshalIndent(map[string]any{
		"type": uint8(s.frame.Type()), "name": s.frame.Type().String(), "flags": flags, "corr": s.corr, "body": body,
	}, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	return append(out, '\n')
}

// dropUnflagged removes the optional fields whose flags are not set.
func dropUnflagged(body map[string]any, t Type, flags uint8) {
	for _, x := range []struct {
		typ   Type
		flag  uint8
		field string
	}{
		{TypeSubscribe, FlagFilters, "filters"},
		{TypeSubscribe, FlagDurable, "durable"},
		{TypeSubscribe, FlagHolder, "holder"},
		{TypeSubscribe, FlagCredit, "credit"},
		{TypeSubscribed, FlagDurable, "durable"},
		{TypePublish, FlagConditions, "conditions"},
		{TypePublish, FlagDerive, "derives"},
		{TypePublished, FlagSums, "sums"},
		{TypePublished, FlagLosers, "losers"},
		{TypeLogInfo, FlagPartitioner, "partitioner"},
		{TypeLogInfo, FlagFirstShards, "first_shards"},
		{TypeNewest, FlagShardCount, "shards"},
		{TypeNewest, FlagStagedTimes, "staged"},
		{TypePublish, FlagExternal, "external"},
		{TypePublish, FlagProbe, "probe"},
		{TypePublish, FlagAttempt, "attempt"},
		{TypeConsumed, FlagTemporary, "created"},
		{TypeGroupInfos, FlagDropped, "dropped"},
		{TypeConsumed, FlagForks, "forks"},
		{TypeMessages, FlagExpiries, "expiries"},
		{TypeFlow, FlagByteLimit, "byte_limit"},
		{TypeFlow, FlagStartWindow, "start_window"},
		{TypeFlow, FlagCapacity, "capacity"},
		{TypeGroupCommand, FlagSettings, "settings"},
		{TypeGroupCommand, FlagKeep, "keep"},
		{TypeScheduleCommand, FlagKeep, "keep"},
		{TypeGroupInfos, FlagUnmatched, "unmatched"},
		{TypeGroupDone, FlagShardCount, "shards"},
		{TypeGroupQuery, FlagCount, "count_below"},
		{TypeGroupInfos, FlagCounted, "messages"},
		{TypeGroupInfos, FlagCounted, "exact"},
		{TypeCursorList, FlagShard, "shard"},
		{TypeCursorDelete, FlagShard, "shard"},
		{TypeBrowse, FlagHeader, "header"},
		{TypeBrowse, FlagHeader, "header_value"},
		{TypeBrowse, FlagLongestFirst, "after_rank"},
	} {
		if x.typ == t && flags&x.flag == 0 {
			delete(body, x.field)
		}
	}
	for _, said := range []string{ // the flags already give these
		"slice", "offer", "prefetched", "on_demand", "has_start_window", "has_settings", "has_header", "has_shard", "has_earliest", "counted",
		"has_credit", "longest_first",
		"strict_starts", "has_capacity", "throttled",
	} {
		delete(body, said)
	}
	if conditions, ok := body["conditions"].([]any); ok && flags&FlagGenerations == 0 {
		for _, x := range conditions {
			delete(x.(map[string]any), "generation")
		}
	}
	if publish, ok := body["publish"].(map[string]any); ok {
		dropUnflagged(publish, TypePublish, flags)
	}
	for _, bit := range []string{"passable", "independent"} { // they share the byte of the ack level
		if body[bit] == false {
			delete(body, bit)
		}
	}
	if kept, ok := body["kept"].(map[string]any); ok && kept["name"] == "" {
		delete(body, "kept")
	}
	if t == TypePublished && flags&FlagEarliest == 0 {
		delete(body, "earliest")
	}
	if t == TypePublish && flags&FlagEpoch == 0 {
		delete(body, "family")
		delete(body, "epoch")
	}
	if t == TypePublish && flags&FlagStaged == 0 {
		delete(body, "connection")
	}
	if t == TypeSubscribed && flags&FlagDurable == 0 {
		for _, s := range body["shards"].([]any) {
			delete(s.(map[string]any), "resumed")
			delete(s.(map[string]any), "epoch")
		}
	}
}

func plain(v reflect.Value) any {
	switch x := v.Interface().(type) {
	case batch.LogID:
		return x.String()
	case batch.Batch:
		return hex.EncodeToString(x)
	case []byte:
		return hex.EncodeToString(x)
	case [16]byte:
		return hex.EncodeToString(x[:])
	case code.Details:
		m := map[string]any{}
		var unmatched []int
		for i := range batch.MaxRecords {
			if x.Refused.Has(i) {
				unmatched = append(unmatched, i)
			}
		}
		if unmatched != nil {
			m["unmatched"] = unmatched
		}
		for k := code.DetailEarliest; k <= code.LastDetail; k++ {
			if val, ok := x.Get(k); ok {
				m[k.String()] = val
			}
		}
		return m
	}
	switch v.Kind() {
	case reflect.Struct:
		m := map[string]any{}
		for i := range v.NumField() {
			if f := v.Field(i); f.Kind() == reflect.Pointer && f.IsNil() {
				continue // an optional field that is not encoded
			}
			if run, ok := reflect.TypeAssert[SettleRun](v); ok && !run.Op.Replies() && v.Type().Field(i).Name == "Reply" {
				continue
			}
			if name := v.Type().Field(i).Name; (name == "ErrorType" || name == "Deadlines" || name == "Throttled") && v.Field(i).IsZero() {
				continue // added after the first vectors of their frames
			}
			m[snake(v.Type().Field(i).Name)] = plain(v.Field(i))
			if f := v.Field(i); v.Type() == reflect.TypeFor[BrowsedMessage]() && f.Kind() == reflect.Slice && f.IsNil() && v.Type().Field(i).Name != "Headers" {
				m[snake(v.Type().Field(i).Name)] = nil // none is not the same as empty
			}
		}
		return m
	case reflect.Pointer:
		return plain(v.Elem())
	case reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = plain(v.Index(i))
		}
		return list
	case reflect.String:
		return v.String()
	case reflect.Bool:
		return v.Bool()
	case reflect.Int64:
		return v.Int()
	default:
		return v.Uint()
	}
}

func snake(name string) string {
	var b strings.Builder
	word := false // the rune before could end a word: ID and TTL are one word each
	for _, r := range name {
		if unicode.IsUpper(r) && word {
			b.WriteByte('_')
		}
		word = unicode.IsLower(r)
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}
