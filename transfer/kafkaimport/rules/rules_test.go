// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"

	"margay.dev/transfer/kafkaimport/records"
)

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func pair[A, B any](a A, b B) []any { return []any{a, b} }

func TestOrigin(t *testing.T) {
	same(t, "equal", OriginOf("c/x", "c/x"), SameTopic)
	same(t, "no config", OriginOf("", "c/x"), NotImported)
	same(t, "another cluster", OriginOf("d/x", "c/x"), OtherCluster)
	same(t, "another id", OriginOf("c/y", "c/x"), Recreated)
	same(t, "an upgrade to ids", OriginOf("c/"+noTopicID, "c/x"), SameTopic)
}

func TestResume(t *testing.T) {
	source := Bounds{Start: 10, Stable: 20, End: 25}
	for copied, want := range map[int64][]any{
		0: {10, Continues}, 9: {10, Deleted}, 10: {10, Continues}, 20: {20, Continues}, 21: {21, Truncated},
	} {
		same(t, fmt.Sprint("copied ", copied), pair(Resume(copied, source, HarmlessGaps{Starting: true})), want)
	}
	same(t, "compaction", pair(Resume(9, source, HarmlessGaps{KeepsKeys: true})), pair(10, Continues))
	same(t, "empty when the import began", pair(Resume(0, source, HarmlessGaps{})), pair(10, Deleted))
	same(t, "epochs", []bool{EpochEndedEarly(5, 4), EpochEndedEarly(5, 5), EpochEndedEarly(5, -1)}, "[true false false]")
	same(t, "drained", []Drained{DrainOf(20, source), DrainOf(24, Bounds{0, 25, 25}), DrainOf(25, Bounds{0, 25, 25})}, []Drained{InTransaction, Behind, IsDrained})
}

func TestTrim(t *testing.T) {
	copied := Bounds{Start: 5, Stable: 9, End: 9}
	for start, want := range map[int64]bool{4: false, 5: false, 6: true, 9: true, 10: false} {
		same(t, fmt.Sprint("start ", start), pair(TrimTo(Bounds{Start: start}, copied, false)), pair(start, want))
	}
	same(t, "compacted", pair(TrimTo(Bounds{Start: 6}, copied, true)), pair(6, false))
}

func TestTrimmed(t *testing.T) {
	source := Bounds{Start: 5, Stable: 9, End: 12}
	for start, want := range map[int64]string{3: "[5 5]", 5: "[5 5]", 7: "[5 7]", 11: "[5 9]"} {
		same(t, fmt.Sprint("start ", start), pair(Trimmed(source, Bounds{Start: start}, false)), want)
	}
	same(t, "compacted", pair(Trimmed(source, Bounds{Start: 7}, true)), "[5 5]")
}

func TestLateOffsets(t *testing.T) {
	same(t, "the same topic", []int64{LateOffsets(5, 5, SameTopic), LateOffsets(5, 7, SameTopic), LateOffsets(5, 3, SameTopic)}, "[0 2 0]")
	same(t, "created again", LateOffsets(5, 3, Recreated), 3)
	same(t, "wrapped", LateOffsets(math.MaxInt64, math.MinInt64, SameTopic), 1)
}

func TestSizeLimit(t *testing.T) {
	limits := []bool{LimitsSize("delete", "0"), LimitsSize("delete", NoLimit), LimitsSize("delete", ""), LimitsSize("compact,delete", "5")}
	same(t, "limits", limits, "[true false false false]")
	same(t, "kept", []string{KeepingAll("5", 5, 5), KeepingAll("5", 6, 6), KeepingAll("5", 1<<20+1, 5)}, "[5 1048576 2097152]")
	const tenMiB, largest = "10485760", "9223372036854775807"
	same(t, "a copy that just fits", KeepingAll(tenMiB, 9<<20, 2<<20), 17<<20)
	same(t, "a source over its limit", KeepingAll(tenMiB, 30<<20, 12<<20), 30<<20)
	same(t, "about the same size", KeepingAll(tenMiB, 2<<20+5, 2<<20), tenMiB)
	same(t, "a smaller copy", KeepingAll(tenMiB, 2<<20, 9<<20), tenMiB)
	same(t, "no overflow", KeepingAll(largest, 9<<20, 2<<20), largest)
}

func TestOutdatedMove(t *testing.T) {
	at5 := Move{Recorded: true, Source: 5}
	outdated := []bool{at5.Outdated(Commit{Offset: 5}), at5.Outdated(Commit{Offset: 4}), at5.Outdated(NoCommit), Move{}.Outdated(Commit{Offset: 4})}
	same(t, "outdated", outdated, "[false true false false]")
}

func seen(source, copied int64) Seen { return Seen{Commit{Offset: source}, Commit{Offset: copied}} }

func TestFollow(t *testing.T) {
	const end = 10
	for name, c := range map[string]struct {
		looks []Seen
		want  string
	}{
		"Margay has none":                  {[]Seen{seen(3, -1), seen(3, 3), seen(5, 3)}, "[true false true]"},
		"a restart knows nothing":          {[]Seen{seen(5, 3), seen(5, 3), seen(6, 3)}, "[false false true]"},
		"reset in the source":              {[]Seen{seen(5, 5), seen(1, 5)}, "[false true]"},
		"rewound in Margay after the move": {[]Seen{seen(5, 5), seen(5, 0), seen(5, 0)}, "[false false false]"},
		"both sides commit":                {[]Seen{seen(5, 5), seen(6, 4)}, "[false false]"},
		"ahead in Margay":                  {[]Seen{seen(5, 8), seen(6, 8), seen(7, 8)}, "[false false false]"},
		"not imported yet":                 {[]Seen{seen(11, -1), seen(5, -1), seen(11, 5)}, "[false true false]"},
	} {
		var before *Seen
		var writes []bool
		for _, now := range c.looks {
			write, after := Follow(before, now, end)
			before, writes = &after, append(writes, write)
		}
		same(t, name, writes, c.want)
	}
	_, after := Follow(new(seen(5, 5)), seen(11, 5), end)
	write, _ := Follow(&after, seen(11, 5), 11)
	same(t, "once imported", write, true)
}

func TestStanding(t *testing.T) {
	for now, want := range map[Seen]Standing{seen(5, 5): Copied, seen(5, -1): Uncopied, seen(10, 4): Uncopied, seen(11, 4): NotYet, seen(5, 6): AheadOfSource} {
		same(t, fmt.Sprint(now), StandingOf(now, 10), want)
	}
	same(t, "blocks", []bool{BlocksCutOver(seen(5, 4), false), BlocksCutOver(seen(5, 4), true), BlocksCutOver(seen(5, 5), false)}, "[true false false]")
}

func record(offset int64, key string, value []byte) *records.Record {
	return &records.Record{Offset: offset, Body: append(kbin.AppendVarintBytes(kbin.AppendVarintString(nil, key), value), 0)}
}

func TestCompare(t *testing.T) {
	s, v := Scope{SourceStart: 5, CopyStart: 3}, []byte("v")
	same(t, "equal", s.Compare(record(7, "k", v), record(7, "k", v)), Same)
	same(t, "null and empty", s.Compare(record(7, "k", nil), record(7, "k", []byte{})), Changed)
	same(t, "missing", pair(s.Compare(record(3, "k", v), nil), s.Compare(record(2, "k", v), nil)), pair(Missing, Same))
	same(t, "extra", pair(s.Compare(nil, record(5, "k", v)), s.Compare(nil, record(4, "k", v))), pair(Extra, Same))

	keyless := &records.Record{Offset: 7, Body: []byte{1, 1, 0}}
	s.Compacted = true
	same(t, "only the source compacts", pair(s.Compare(record(7, "k", v), nil), s.Compare(nil, keyless)), pair(Missing, Same))
	s.CopyCompacted = true
	same(t, "both compact", pair(s.Compare(record(7, "k", v), nil), s.Compare(keyless, nil)), pair(Same, Missing))
}

func TestAtCutOver(t *testing.T) {
	type configs = map[string]string
	source := func(policy string) configs {
		return configs{CleanupPolicy: policy, RetentionBytes: "5", RetentionMs: "7", "segment.ms": "1"}
	}
	for _, c := range []struct {
		source, chosen configs
		want           string
	}{
		{source("delete"), nil, "map[cleanup.policy:delete retention.bytes:5 retention.ms:7]"},
		{source("delete"), configs{RetentionMs: "9"}, "map[cleanup.policy:delete retention.bytes:5 retention.ms:9]"},
		{source("compact"), configs{CleanupPolicy: "delete"}, "map[cleanup.policy:delete retention.bytes:-1 retention.ms:-1]"},
		{source("compact"), configs{CleanupPolicy: "compact,delete", RetentionMs: "9"}, "map[cleanup.policy:compact,delete retention.bytes:-1 retention.ms:9]"},
		{source("compact,delete"), configs{CleanupPolicy: "delete"}, "map[cleanup.policy:delete retention.bytes:5 retention.ms:7]"},
		{nil, configs{RetentionMs: "9"}, "map[retention.ms:9]"},
	} {
		same(t, fmt.Sprint(c.source, c.chosen), AtCutOver(c.source, c.chosen), c.want)
	}
}

// The result is the same however many passes the memory requires.
func TestKeys(t *testing.T) {
	v := []byte("v")
	for _, maxKeys := range []int{1000, 3} {
		k := NewKeys(maxKeys)
		var found []string
		for again := true; again; {
			k.Add(record(0, "compacted in Margay", v), nil)
			k.Add(nil, record(1, "tombstone expired unread", v))
			k.Add(record(2, "missing", v), nil)
			k.Add(nil, record(3, "deleted on both", v))
			k.Add(nil, record(4, "deleted on both", nil))
			k.Add(nil, record(5, "replaced after the end", v))
			k.Add(record(6, "compacted in Margay", v), record(6, "compacted in Margay", v))
			for i := range int64(20) {
				k.Add(record(7+i, fmt.Sprint(i), v), record(7+i, fmt.Sprint(i), v))
			}
			k.Add(record(30, "replaced after the end", v), nil)
			if len(k.last) > maxKeys {
				t.Errorf("%d keys in memory", len(k.last))
			}
			again = k.EndPass(Scope{Compacted: true, CopyCompacted: true}, 30, func(offset int64, d Difference) { found = append(found, fmt.Sprint(offset, " ", d)) })
		}
		slices.Sort(found)
		same(t, fmt.Sprint(maxKeys, " keys"), found, []string{"1 " + string(Extra), "2 " + string(Missing)})
	}
}
