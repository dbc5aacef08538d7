// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// tickForSurvey runs a check that must append nothing, and returns the survey that it starts, if any.
func (l *log) tickForSurvey(spare *shard.Spare) *shard.ReclaimHead {
	l.t.Helper()
	var eff shard.Effects
	l.core.Step(l.now, shard.Tick{Segments: l.segments(), StaleLimits: l.stale, Spare: spare}, &eff)
	if len(eff.Append) > 0 {
		l.t.Fatal("the check has appended a batch")
	}
	return eff.Survey
}

func (l *log) requestCompaction(id uint64) shard.Answer {
	var eff shard.Effects
	l.core.Step(l.now, &shard.Compact{ID: id}, &eff)
	return eff.Answers[0]
}

func cacheWithGarbage(t *testing.T, edit ...func(*shard.Config)) *log {
	t.Helper()
	l := cache(t, edit...)
	l.produce("a", "old")
	l.produce("a", "new")
	l.flush()
	return l
}

func TestStaleCatalogSuspendsTheLongestLag(t *testing.T) {
	l := cacheWithGarbage(t, func(c *shard.Config) { c.Cleanup.MaxLag = time.Hour })
	l.now += time.Hour.Microseconds()
	l.stale = true
	if l.tickForSurvey(nil) != nil {
		t.Fatal("a survey started with a stale catalog")
	}
	l.stale = false
	survey := l.tickForSurvey(nil)
	if survey == nil {
		t.Fatal("no survey started after the lag")
	}
	l.step(shard.Surveyed{Range: *survey, Found: shard.Garbage{End: survey.To.Sequence}})
	l.stale = true
	l.tickForSurvey(nil) // it must not end the segment
}

func TestShardsSurveyAtDifferentTimesWithinTheLag(t *testing.T) {
	minutes := map[int]bool{}
	for number := range uint32(4) {
		l := cacheWithGarbage(t, func(c *shard.Config) { c.Cleanup.MaxLag, c.Shard, c.Shards = 8*time.Hour, number, 4 })
		minute := 0
		for ; minute <= 7*60 && l.tickForSurvey(nil) == nil; minute++ {
			l.now += time.Minute.Microseconds()
		}
		if minute < 6*60 || minute > 7*60 || minutes[minute] {
			t.Errorf("shard %d surveys after %d minutes, and the earlier ones after %v", number, minute, minutes)
		}
		minutes[minute] = true
	}
}

func TestCompactStopsIfMemoryWouldNotHoldTheRecords(t *testing.T) {
	l := cacheWithGarbage(t)
	l.requestCompaction(1)
	survey := l.tickForSurvey(nil)
	l.step(shard.Surveyed{Range: *survey, Found: shard.Garbage{End: survey.To.Sequence, Unindexed: 1000}})
	l.tickForSurvey(&shard.Spare{Disk: 1 << 30, Memory: 1000})
	if a := l.requestCompaction(1); a.Err == nil || a.Err.Code != code.TooMany {
		t.Errorf("the response is %+v, %v", a.Compaction, a.Err)
	}
}

func TestCompactFailsIfTheLogCannotBeRead(t *testing.T) {
	l := cacheWithGarbage(t)
	for range 10 {
		a := l.requestCompaction(1)
		if a.Err != nil {
			return
		}
		if a.Compaction.Ended {
			t.Fatal("the compaction has ended without a survey")
		}
		l.step(shard.Surveyed{Range: *l.tickForSurvey(nil), Err: errors.New("disk fault")})
		l.now += time.Minute.Microseconds()
	}
	t.Error("the request never fails")
}

func TestCompactSurveysAgainAfterAFollowerWasAbsent(t *testing.T) {
	l := cacheWithGarbage(t)
	l.requestCompaction(1)
	survey := l.tickForSurvey(nil)
	l.step(shard.Surveyed{Range: *survey, Found: shard.Garbage{End: survey.To.Sequence, RelocatedBytes: 100}})
	if l.tickForSurvey(&shard.Spare{Disk: 1 << 30, Absent: "b2"}) != nil {
		t.Error("a survey started while the follower was absent")
	}
	if a := l.requestCompaction(1); a.Err != nil || a.Compaction.Ended || !strings.Contains(a.Compaction.Reason, "b2") {
		t.Errorf("the response is %+v, %v", a.Compaction, a.Err)
	}
	if l.tickForSurvey(&shard.Spare{Disk: 1 << 30}) == nil {
		t.Error("no survey started after the follower's return")
	}
}
