// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"errors"
	"log"
	"time"
)

// verdict is the result of an audit.
type verdict struct {
	readings, acknowledged, pending, online, refusals int
	slowest                                           time.Duration
	violations
	delays
}

// violations are failures that waiting cannot repair.
type violations struct {
	lostReadings, lostCommands int // acknowledged, but not stored at that offset
	misordered                 int // readings stored twice or out of order
	forged                     int
}

// delays are failures only if they last.
type delays struct {
	unanswered    int // commands to a powered device that have no receipt
	silent        int // powered devices without a new reading
	wrongPresence int // session keys that are missing or stale
}

// judge compares the brokers' responses with the contents of the logs. Sessions maps each powered
// device to its session key. Those devices must have sent a reading after the given time.
func judge(acked responses, logs map[string][]item, sessions map[string]string, since time.Time) verdict {
	v := verdict{
		readings: len(acked.readings), refusals: acked.refusals, slowest: acked.slowest,
		lostReadings: missing(acked.readings, logs[telemetry]),
		lostCommands: missing(acked.commands, logs[commands]),
	}
	v.checkOrder(logs[telemetry])
	v.checkReceipts(logs[commands], sessions)
	v.checkPresence(logs[registry], sessions)
	for id := range sessions {
		if acked.lastReading[id].Before(since) {
			v.silent++
		}
	}
	for _, items := range logs {
		for _, it := range items {
			if it.Value == forgedValue {
				v.forged++
			}
		}
	}
	return v
}

func missing(want, got []item) (n int) {
	found := make(map[item]bool, len(got))
	for _, it := range got {
		found[it] = true
	}
	for _, it := range want {
		if !found[it] {
			n++
		}
	}
	return n
}

func (v *verdict) checkOrder(readings []item) {
	last := map[string]int{}
	for _, it := range readings {
		var r reading
		if json.Unmarshal([]byte(it.Value), &r) != nil {
			continue // counted as forged or lost
		}
		if r.Seq <= last[it.Key] {
			v.misordered++
		}
		last[it.Key] = r.Seq
	}
}

func (v *verdict) checkReceipts(records []item, sessions map[string]string) {
	open := map[uint64]string{} // the device of each command without a receipt
	for _, it := range records {
		var r receipt
		if id, kind := it.topic(); kind == "command" {
			open[it.Offset] = id
		} else if json.Unmarshal([]byte(it.Value), &r) == nil && open[r.Command] == id {
			delete(open, r.Command)
			v.acknowledged++
		}
	}
	for _, id := range open {
		if sessions[id] == "" {
			v.pending++
		} else {
			v.unanswered++
		}
	}
}

func (v *verdict) checkPresence(entries []item, sessions map[string]string) {
	for _, it := range entries {
		if id, kind := it.topic(); sessions[id] == it.Key {
			v.online++
		} else if kind == "session" {
			v.wrongPresence++
		}
	}
	v.wrongPresence += len(sessions) - v.online
}

func (v *verdict) violated() bool { return v.violations != violations{} }
func (v *verdict) settled() bool  { return v.delays == delays{} }

var errAudit = errors.New("the audit failed")

func (v *verdict) err() error {
	if v.violated() || !v.settled() {
		return errAudit
	}
	return nil
}

func (v *verdict) print(out *log.Logger) {
	out.Printf("  readings   %d acknowledged (slowest %v); %d lost, %d repeated or out of order",
		v.readings, v.slowest.Round(time.Millisecond), v.lostReadings, v.misordered)
	out.Printf("  commands   %d acknowledged, %d pending for offline devices; %d lost, %d unanswered",
		v.acknowledged, v.pending, v.lostCommands, v.unanswered)
	out.Printf("  presence   %d online; %d wrong, %d silent", v.online, v.wrongPresence, v.silent)
	out.Printf("  forgeries  %d refused; %d stored", v.refusals, v.forged)
}
