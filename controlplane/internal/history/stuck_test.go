// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func describe(s *control.Stuck) string {
	if s == nil {
		return ""
	}
	text := fmt.Sprint(s.Reason, " ", s.Since.Sub(at(0)), " ", s.Shards)
	if s.MayBeEarlier {
		text += " or earlier"
	}
	return text
}

// Each case runs for five minutes. n is the number of the sample.
func TestStuckGroupsAndSubscriptions(t *testing.T) {
	const group, subscription = control.ConsumerGroup, control.ConsumerSubscription
	always := func(shards ...usage) func(uint64) []usage { return func(uint64) []usage { return shards } }
	for name, tc := range map[string]struct {
		kind   string
		shards func(n uint64) []usage
		want   string
	}{
		"idle":         {group, always(usage{}), ""},
		"delayed":      {group, always(usage{Lag: 9, Delayed: 9}), ""},
		"paused":       {group, always(usage{Lag: 9, Paused: true}), ""},
		"throttled":    {group, always(usage{Lag: 9, Active: true, HeldBack: true}, usage{Lag: 9, Active: true}), ""},
		"counting":     {group, always(usage{Lag: 9, Uncounted: true}, usage{Lag: 9, Unrouted: true}), ""},
		"a long job":   {group, always(usage{Lag: 9, Active: true, InFlight: 1, OldestClaim: 1, AckWait: time.Hour}), ""},
		"abandoned":    {group, always(usage{Lag: 9, HeldBack: true}), "no_consumer 0s [] or earlier"},
		"at its limit": {group, always(usage{Lag: 9, Active: true, AtDeadLimit: true}), "dead_letter_limit 0s [] or earlier"},
		"paused with a hung job": {
			group, always(usage{Lag: 9, Paused: true, InFlight: 1, OldestClaim: 4}), "hung_job 0s [0] or earlier",
		},
		"busy in another shard": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Active: true}, {Lag: 9, Active: true, Done: n, InFlight: 1, OldestClaim: n + 1}}
		}, ""},
		"rejecting": {group, func(n uint64) []usage { return []usage{{Lag: 9, Active: true, DeadTotal: n}} }, ""},
		"failing": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Active: true, Done: min(n, 3), Failed: n, InFlight: 1, OldestClaim: n + 1}}
		}, "no_progress 30s []"},
		"failing with a backoff": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Delayed: 9, Active: true, Retrying: true, Failed: n / 6}}
		}, "no_progress 1m0s []"},
		"failing and throttled": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Active: true, HeldBack: true, Retrying: true, Failed: n}}
		}, "no_progress 10s []"},
		"one failure and a long backoff": {group, func(n uint64) []usage {
			return []usage{{Lag: 1, Delayed: 1, Active: true, Retrying: true, Failed: min(n, 1)}}
		}, ""},
		"some fail": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Delayed: 9, Active: true, Retrying: true, Failed: n, Done: n / 5}}
		}, ""},
		"the failing job is cancelled": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Delayed: 9, Active: true, Retrying: n < 20, Failed: min(n, 19)}}
		}, ""},
		"one key fills its memory": {group, func(n uint64) []usage {
			return []usage{{Lag: 9, Active: true, HeldBack: true, Done: n, KeysFillMemory: n > 2}}
		}, "keys_fill_memory 30s []"},
		"its worker leaves": {group, func(n uint64) []usage {
			return []usage{{Lag: int64(n), Active: n < 12, Done: min(n, 12)}}
		}, "no_consumer 2m0s []"},
		"a job becomes due": {group, func(n uint64) []usage {
			return []usage{{Lag: 1, Delayed: int64(1 - min(n/24, 1))}}
		}, "no_consumer 4m0s []"},
		"not for long": {group, func(n uint64) []usage { return []usage{{Lag: int64(n / 25)}} }, ""},
		"recovered":    {group, func(n uint64) []usage { return []usage{{Lag: 9, Done: n / 30}} }, ""},
		"one job hangs": {group, func(n uint64) []usage {
			moving := usage{Lag: 9, Active: true, Done: n, InFlight: 2, OldestClaim: n + 1, AckWait: 30 * time.Second}
			hanging := moving
			hanging.OldestClaim = min(n, 9) + 1
			return []usage{moving, hanging}
		}, "hung_job 1m30s [1]"},
		"one shard stops": {subscription, func(n uint64) []usage {
			return []usage{{Lag: 5, Active: true, Done: n}, {Lag: 5, Active: true, Done: min(n, 6)}, {Active: true}}
		}, "no_progress 1m0s [1]"},
		"no reader": {subscription, always(usage{Lag: 1}, usage{Lag: 1}), "no_consumer 0s [0 1] or earlier"},
	} {
		var r Recorder
		for n := range 31 {
			add(&r, n, queue(logName, tc.kind, tc.shards(uint64(n))...))
		}
		if got := describe(r.Stuck(row(logName, tc.kind))); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// The leader changes before sample 12. Each case lists the new leader's readings, of which the last repeats.
func TestMarkLastsThroughAChangeOfLeaderUntilProgress(t *testing.T) {
	hung := usage{Lag: 9, Active: true, HeldBack: true, InFlight: 1, OldestClaim: 7}
	paused := usage{Lag: 9, Active: true, HeldBack: true}
	redelivered := hung
	redelivered.OldestClaim = 1
	for name, tc := range map[string]struct {
		before usage
		after  []usage
		marked int // for how many of the next 20 samples
	}{
		"counting":              {usage{Lag: 9}, []usage{{Lag: 9, Uncounted: true}, {Lag: 9}}, 20},
		"counting, and working": {usage{Lag: 9}, []usage{{Lag: 9, Uncounted: true}, {Lag: 8, Uncounted: true, Done: 1}}, 1},
		"its throttle pauses":   {usage{Lag: 9, Active: true}, []usage{paused, paused, {Lag: 9, Active: true}}, 20},
		"hanging again":         {hung, []usage{paused, paused, paused, redelivered}, 20},
		"the job finishes":      {hung, []usage{paused, {Lag: 8, Active: true, HeldBack: true, Done: 1}}, 1},
		"only throttled":        {hung, []usage{paused}, 9},
		"keys":                  {usage{Lag: 9, Active: true, HeldBack: true, KeysFillMemory: true}, []usage{paused}, 9},
	} {
		var r Recorder
		c := row(logName, control.ConsumerGroup)
		for n := range 12 {
			add(&r, n, queue(logName, control.ConsumerGroup, tc.before))
		}
		was := describe(r.Stuck(c))
		for n := range 20 {
			u := tc.after[min(n, len(tc.after)-1)]
			l := queue(logName, control.ConsumerGroup, u)
			l.Readings[0].Generation = 2
			add(&r, 12+n, l)
			c.State, c.Lag, c.InFlight = control.UsageCurrent, u.Lag, u.InFlight
			want := was
			if n >= tc.marked {
				want = ""
			}
			if got := describe(r.Stuck(c)); got != want || was == "" {
				t.Errorf("%s: sample %d has the mark %q, want %q", name, n, got, want)
				break
			}
		}
	}
}

func TestStuckKafkaPartitions(t *testing.T) {
	committed := func(offset, latest int64) control.KafkaOffset {
		return control.KafkaOffset{Offset: &offset, Latest: &latest, Lag: new(latest - offset), Member: "m"}
	}
	uncommitted := func(latest int64) control.KafkaOffset {
		return control.KafkaOffset{Latest: &latest, Uncommitted: latest, Member: "m"}
	}
	type partitions = []control.KafkaOffset
	for name, tc := range map[string]struct {
		offsets func(n int64) partitions
		want    string
	}{
		"behind but moving":  {func(n int64) partitions { return partitions{committed(n, 100*n)} }, ""},
		"one stops":          {func(n int64) partitions { return partitions{committed(n, n+1), committed(min(n, 9), n+1)} }, "no_progress 1m30s [1]"},
		"started at the end": {func(n int64) partitions { return partitions{committed(n, n), uncommitted(50)} }, ""},
		"never commits":      {func(n int64) partitions { return partitions{uncommitted(n)} }, ""},
		"stops at its first": {func(n int64) partitions { return partitions{committed(n, n), uncommitted(n / 12)} }, "no_progress 2m0s [1]"},
		"its leader is down": {func(n int64) partitions {
			if n > 2 {
				return partitions{{Offset: new(int64(1))}}
			}
			return partitions{committed(1, 5)}
		}, ""},
	} {
		var r Recorder
		for n := range 31 {
			g := control.KafkaGroup{Tenant: "t", Namespace: "n", Name: "c", Offsets: tc.offsets(int64(n))}
			for i := range g.Offsets {
				g.Offsets[i].Log, g.Offsets[i].Shard = "q", uint32(i)
			}
			r.Add(&Sample{Time: at(n), Logs: []Log{{Name: logName}}, Kafka: []control.KafkaGroup{g}, KafkaComplete: true})
		}
		if got := describe(r.Stuck(row(logName, control.ConsumerKafka))); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// A report without the figures of progress must not look like no progress.
func TestGroupOfAnEarlierBrokerIsNeverStuck(t *testing.T) {
	var r Recorder
	l := queue(logName, control.ConsumerGroup, usage{Lag: 9})
	l.Readings[0].Unreported = true
	for n := range 31 {
		add(&r, n, l)
	}
	c := row(logName, control.ConsumerGroup)
	if h := r.OfConsumer(c, 2*Step); r.Stuck(c) != nil || series(h, "lag") != "[9,9]" || series(h, "done") != "[null,null]" {
		t.Errorf("it is %q, with the lag %s and the rates %s", describe(r.Stuck(c)), series(h, "lag"), series(h, "done"))
	}
}

func TestNewerFiguresEndTheMark(t *testing.T) {
	var r Recorder
	for n := range 31 {
		add(&r, n, queue(logName, control.ConsumerGroup, usage{Lag: 9}))
	}
	for c, want := range map[control.ConsumerLag]bool{{Lag: 9}: true, {}: false, {Lag: 9, Paused: true}: false, {Lag: 2, Delayed: 2}: false} {
		c.Log, c.Kind, c.Name, c.State = logName, control.ConsumerGroup, "c", control.UsageCurrent
		if got := r.Stuck(&c) != nil; got != want {
			t.Errorf("%+v: stuck is %v", c, got)
		}
	}
}
