// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// promoted is an era that a restore or a forced promotion starts.
const promoted = 1_800_000_000_000_000

var (
	start    = time.Date(2027, time.March, 1, 0, 0, 0, 0, time.UTC)
	earliest = wire.Position{Kind: wire.PositionEarliest}
	latest   = wire.Position{Kind: wire.PositionLatest}
)

func TestNewGroupStartsAsConfigured(t *testing.T) {
	ago := func(d time.Duration) wire.Position {
		return wire.Position{Kind: wire.PositionTime, Time: start.Add(-d).UnixMicro()}
	}
	for _, c := range []struct {
		reset   string
		isQueue bool
		want    wire.Position
	}{
		{"", false, latest},
		{"", true, earliest},
		{"latest", true, latest},
		{"earliest", false, earliest},
		{"by_duration:P1DT2H3M4.5S", true, ago(26*time.Hour + 3*time.Minute + 4500*time.Millisecond)},
		{"by_duration:pt0s", false, ago(0)},
		{"by_duration:P999999999D", false, earliest},
	} {
		configs := map[string]string{}
		if c.reset != "" {
			configs[offsetReset] = c.reset
		}
		if got := Start(start, configs, c.isQueue, 0, 1); got != c.want {
			t.Errorf("%q, queue %t: got %+v, want %+v", c.reset, c.isQueue, got, c.want)
		}
	}
}

func TestOnlyANewQueueGroupSkipsMessages(t *testing.T) {
	for name, c := range map[string]struct {
		found Finding
		want  [3]wire.Position
	}{
		"new":                      {Finding{}, [3]wire.Position{latest, latest, latest}},
		"deleted natively":         {Finding{Recorded: &group.ShareTopic{Partitions: 3}}, [3]wire.Position{latest, latest, latest}},
		"part of a native group":   {Finding{Exists: true}, [3]wire.Position{earliest, earliest, earliest}},
		"older than a shard":       {Finding{Exists: true, Recorded: &group.ShareTopic{Partitions: 2}}, [3]wire.Position{earliest, earliest, earliest}},
		"unfinished, and grown":    {Finding{Exists: true, Recorded: &group.ShareTopic{Creating: 2}}, [3]wire.Position{latest, latest, earliest}},
		"lost in a promotion":      {Finding{Recorded: &group.ShareTopic{Partitions: 3}, Current: group.History{Era: promoted}}, [3]wire.Position{earliest, earliest, earliest}},
		"deleted after a failover": {Finding{Recorded: &group.ShareTopic{Partitions: 3}, Current: group.History{Era: 7}}, [3]wire.Position{latest, latest, latest}},
	} {
		c.found.Shards = len(c.want)
		for shard, want := range c.want {
			if got := Start(start, nil, false, shard, c.found.NewShards()); got != want {
				t.Errorf("%s: shard %d starts at %+v, want %+v", name, shard, got, want)
			}
		}
	}
}

func TestOnlyChangedConfigsReplaceSettings(t *testing.T) {
	native := batch.DefaultGroupSettings()
	native.AckWait, native.OrderByKey = 7e6, true
	for _, c := range []struct {
		applied, wanted group.Delivery
		ackWait         uint64
		attempts        uint32
		differ          bool
	}{
		{group.Delivery{}, group.Delivery{}, 7e6, 10, false},
		{group.Delivery{LockMillis: 2000}, group.Delivery{LockMillis: 2000, Attempts: 3}, 7e6, 3, true},
		{group.Delivery{LockMillis: notApplied}, group.Delivery{LockMillis: 2000}, 2e6, 10, true},
		{group.Delivery{LockMillis: 2000, Attempts: 3}, group.Delivery{}, 30e6, 5, true},
	} {
		got, differ := Updated(native, c.applied, c.wanted)
		if got.AckWait != c.ackWait || got.MaxAttempts != c.attempts || differ != c.differ || !got.OrderByKey {
			t.Errorf("from %+v to %+v: got %+v, %t", c.applied, c.wanted, got, differ)
		}
	}
}

func TestConfigsAreRefusedByName(t *testing.T) {
	for _, text := range []string{
		"share.session.timeout.ms=45000", "consumer.session.timeout.ms=45000", "errors.deadletterqueue.topic.name=dead",
		"share.auto.offset.reset=none", "share.auto.offset.reset=by_duration:P", "share.auto.offset.reset=by_duration:-PT1H",
		"share.record.lock.duration.ms=999", "share.record.lock.duration.ms=43200001", "share.delivery.count.limit=0",
		"share.delivery.count.limit=32768", "share.delivery.count.limit=", "share.isolation.level=serializable",
	} {
		name, value, _ := strings.Cut(text, "=")
		refusal := new(Edit).Add(kmsg.IncrementalAlterConfigOpSet, name, value)
		if refusal == nil || refusal.Code != errcode.InvalidConfig || !strings.Contains(refusal.Message, name) {
			t.Errorf("%s: got %v", text, refusal)
		}
	}
	for _, c := range Configs() { // tools write back what they have read
		if refusal := new(Edit).Add(kmsg.IncrementalAlterConfigOpSet, c.Name, c.Default); refusal != nil {
			t.Error(refusal)
		}
	}
}

func TestQueueGroupNamesAreValidAndDistinct(t *testing.T) {
	seen := map[string]bool{}
	for _, id := range []string{"billing", "Billing", "BILLING", "a/b", "a b", "_", "é", strings.Repeat("x", 65), strings.Repeat("x", 255)} {
		name := QueueGroup(id)
		if !wire.ValidName(name) || seen[name] {
			t.Errorf("%q has the queue group %q", id, name)
		}
		seen[name] = true
	}
	// The names of stored groups must never change.
	if got := QueueGroup("billing") + " " + QueueGroup("Billing"); got != "billing billing-3ac8bbca9a74cfbd" {
		t.Errorf("got %s", got)
	}
}
