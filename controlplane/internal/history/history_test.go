// SPDX-License-Identifier: Apache-2.0

package history

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const logName = "t/n/q"

type usage = brokerapi.ConsumerUsage

// at returns the time of a sample.
func at(step int) time.Time { return time.Unix(1_800_000_000, 0).Add(time.Duration(step) * Step) }

// queue returns a measured queue with a consumer "c", which has one usage in each shard.
func queue(name, kind string, shards ...usage) Log {
	var depth int64
	l := Log{Name: name, Preset: control.PresetQueue, Shards: len(shards), Complete: true}
	for i, u := range shards {
		u.Name, u.Kind = "c", kind
		l.Readings = append(l.Readings, Reading{ConsumerUsage: u, Shard: uint32(i)})
		depth += u.Lag
	}
	l.Usage = &control.LogUsage{Depth: &depth, Dead: new(int64(0)), Bytes: new(int64(0))}
	return l
}

func add(r *Recorder, step int, logs ...Log) {
	r.Add(&Sample{Time: at(step), Logs: logs, KafkaComplete: true})
}

func row(log, kind string) *control.ConsumerLag {
	return &control.ConsumerLag{Log: log, Kind: kind, Name: "c"}
}

func series(h *control.History, name string) string {
	text, _ := json.Marshal(h.Series[name])
	return string(text)
}

func TestHistoryHasBacklogsRatesAndGaps(t *testing.T) {
	var r Recorder
	group := func(lag int64, done uint64) Log {
		return queue(logName, control.ConsumerGroup, usage{Lag: lag, Done: done}, usage{Lag: 1, Done: done})
	}
	add(&r, 0, group(4, 100))
	add(&r, 1, group(4, 150))
	add(&r, 2, Log{Name: logName}) // a shard did not report
	add(&r, 3, group(9, 170))
	add(&r, 4, group(9, 0))   // the group was reset
	add(&r, 7, group(19, 30)) // a large sample stands for three steps
	add(&r, 7, group(99, 30)) // a repeated time is ignored
	add(&r, 12, group(0, 30)) // the process was suspended
	h := r.OfConsumer(row(logName, control.ConsumerGroup), time.Hour)
	const lag = "[5,5,null,10,10,20,20,20,null,null,null,null,1]"
	if series(h, "lag") != lag || series(h, "done") != "[null,10,null,2,0,2,2,2,null,null,null,null,0]" || !h.End.Equal(at(12)) {
		t.Errorf("lag is %s and done %s, up to %v", series(h, "lag"), series(h, "done"), h.End)
	}
	if got := series(r.OfLog(logName, time.Minute), "depth"); got != "[20,null,null,null,null,1]" {
		t.Errorf("the depth of the last minute is %s", got)
	}
}

func TestDeletedLogsAndConsumersLeaveNoHistory(t *testing.T) {
	var r Recorder
	l := queue(logName, control.ConsumerGroup, usage{Lag: 7})
	add(&r, 0, l)
	add(&r, 1, queue(logName, control.ConsumerGroup))
	add(&r, 2, l)
	if got := series(r.OfConsumer(row(logName, control.ConsumerGroup), time.Hour), "lag"); got != "[7]" {
		t.Errorf("a new group of the same name has %s", got)
	}
	l.ID = batch.LogID{1}
	add(&r, 3, l)
	if got := series(r.OfLog(logName, time.Hour), "depth"); got != "[7]" {
		t.Errorf("a new log of the same name has %s", got)
	}
	add(&r, -100, l)
	if got := series(r.OfLog(logName, time.Hour), "depth"); got != "[7]" {
		t.Errorf("after the clock was set back, the log has %s", got)
	}
	if add(&r, 4); len(r.logs) != 0 {
		t.Errorf("%d deleted logs are kept", len(r.logs))
	}
}

func TestDeadLettersOfANewGroupAreGrowth(t *testing.T) {
	empty, unreported := []Log{queue(logName, control.ConsumerGroup)}, []Log{{Name: logName}}
	for name, test := range map[string]struct {
		earlier [][]Log // the samples before the group's first
		want    string
	}{
		"new group":         {[][]Log{empty}, "[0,20]"},
		"new log":           {[][]Log{nil}, "[0,20]"},
		"new during a gap":  {[][]Log{empty, unreported}, "[0,null,20]"},
		"first sample":      {nil, "[20]"},
		"first full report": {[][]Log{unreported}, "[20]"},
	} {
		var r Recorder
		for step, logs := range test.earlier {
			add(&r, step, logs...)
		}
		add(&r, len(test.earlier), queue(logName, control.ConsumerGroup, usage{Dead: 20}))
		if got := series(r.OfConsumer(row(logName, control.ConsumerGroup), time.Hour), "dead"); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestChartKeepsAnHour(t *testing.T) {
	var r Recorder
	for step := range 3 * maxRuns {
		add(&r, step, queue("busy", control.ConsumerGroup, usage{Lag: int64(step)}), queue("idle", control.ConsumerGroup))
	}
	depth := r.OfLog("busy", time.Hour).Series["depth"]
	if len(depth) != 360 || *depth[0] != 720 || *depth[359] != 1079 {
		t.Errorf("an hour has %d points from %v", len(depth), *depth[0])
	}
	if busy, idle := cap(r.logs["busy"].chart.runs), cap(r.logs["idle"].chart.runs); busy > 360 || idle > 1 {
		t.Errorf("a busy log has memory for %d runs, and an idle one for %d", busy, idle)
	}
}

func TestLargestBacklogsKeepTheirHistory(t *testing.T) {
	var r Recorder
	logs := make([]Log, 3*MaxSeries)
	for step := range 8 {
		for i := range logs {
			logs[i] = queue(fmt.Sprint(i), control.ConsumerGroup, usage{Lag: int64(i)})
		}
		if step == 2 { // an incident that ends at once
			logs[5] = queue("5", control.ConsumerGroup, usage{Lag: 1e6})
		}
		add(&r, step, logs...)
	}
	kept := 0
	for i := range logs {
		want := 0
		if i > 2*MaxSeries {
			want = 8
		} else if i == 5 {
			want = 6
		}
		name := fmt.Sprint(i)
		group, log := r.OfConsumer(row(name, control.ConsumerGroup), time.Hour), r.OfLog(name, time.Hour)
		if len(group.Series["lag"]) != want || len(log.Series["depth"]) != want || (log.OmittedBeyond == MaxSeries) != (want == 0) {
			t.Fatalf("log %d has %+v, and its group %+v; want %d points", i, log, group, want)
		}
		kept += min(want, 1)
	}
	if kept != MaxSeries || r.Stuck(row("1", control.ConsumerGroup)) == nil {
		t.Errorf("%d logs have a history, or a group without one is not marked as stuck", kept)
	}
	if large, small := (&Sample{Logs: logs}).Interval(), (&Sample{Logs: logs[:100]}).Interval(); large != 30*time.Second || small != Step {
		t.Errorf("the intervals are %v and %v", large, small)
	}
}

func TestKafkaGroupThatPassesASkipHasTheRateOfItsRecords(t *testing.T) {
	const skip = 1e15
	var r Recorder
	for step, o := range []control.KafkaOffset{
		{Offset: new(int64(100)), Lag: new(int64(50))},
		{Offset: new(int64(100 + skip + 50)), Lag: new(int64(0)), SkippedOffsets: skip},
	} {
		o.Log, o.Latest = "q", new(int64(150+skip))
		g := control.KafkaGroup{Tenant: "t", Namespace: "n", Name: "c", Offsets: []control.KafkaOffset{o}}
		r.Add(&Sample{Time: at(step), Logs: []Log{{Name: logName}}, Kafka: []control.KafkaGroup{g}, KafkaComplete: true})
	}
	if got := series(r.OfConsumer(row(logName, control.ConsumerKafka), time.Hour), "done"); got != "[null,5]" {
		t.Errorf("the rates are %s", got)
	}
}
