// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/storage/tier"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file covers what releases from 0.9 on store about a tiered stream.

const (
	tieredStream  = "history"
	tieredSegment = 4 << 10
	tieredValue   = 1 << 10 // size of each record's value
	tieredRecords = 24      // number of records that [extendTiered] appends at a time

	// fixtureStore stands for the store's directory in a fixture's claim.
	fixtureStore = "/fixture-store"
)

func storeSetting(dir string) string { return "tier.url=file://" + dir }

// keepStore copies a cluster's store into a fixture.
func keepStore(t *testing.T, fixture, store string) {
	t.Helper()
	kept := filepath.Join(fixture, "store")
	copyDir(t, kept, store)
	moveClaim(t, kept, store, fixtureStore)
}

// copyStore returns a copy of a fixture's store, in which the release's claim is valid.
func copyStore(t *testing.T, fixture string) string {
	t.Helper()
	store := t.TempDir()
	copyDir(t, store, filepath.Join(fixture, "store"))
	moveClaim(t, store, fixtureStore, store)
	return store
}

func moveClaim(t *testing.T, store, from, to string) {
	t.Helper()
	claim := bytes.Replace(readFile(t, store, tier.OwnerName), []byte(from), []byte(to), 1)
	must(t, os.WriteFile(filepath.Join(store, tier.OwnerName), claim, 0o600))
}

func tieredRecord(offset int) client.Record {
	return client.Record{Key: fmt.Append(nil, "event-", offset), Value: fmt.Appendf(nil, "%0*d", tieredValue, offset)}
}

// fillTiered writes a stream whose oldest records are only in the store, and returns its length.
func fillTiered(t *testing.T, s site) int {
	t.Helper()
	_, err := s.control(t).ClaimTier(within(t), control.TierClaimRequest{})
	must(t, err)
	_, err = s.admin(t).EnsureStream(within(t), admin.StreamSpec{
		Name: tieredStream, Shards: new(1), Tiered: new(true),
		SegmentBytes: new(int64(tieredSegment)), LocalMaxBytes: new(int64(tieredSegment)),
	})
	must(t, err)
	return extendTiered(t, s, 0)
}

// extendTiered appends records until the first of them have left the leader's disk, and returns the
// stream's new length.
//
// No fixed number of records is enough. A segment is many times as large as its checkpoint, which lists
// the uploads so far. The newest sealed segment also stays while the open one is below the local limit.
func extendTiered(t *testing.T, s site, length int) int {
	t.Helper()
	conn := s.connect(t)
	defer conn.Close()
	p := conn.Publisher(tieredStream)
	first := length
	extend := func() {
		for range tieredRecords {
			_, err := p.Publish(within(t), tieredRecord(length))
			must(t, err)
			length++
		}
	}
	extend()
	api := s.control(t)
	var u *control.LogUsage
	wait := await.Poll{Every: 100 * time.Millisecond, Explain: func() string {
		text, _ := json.Marshal(u)
		return string(text)
	}}
	wait.True(t, "segments to move to the store", func() bool {
		for l, err := range api.LogUsage(t.Context(), control.UsageQuery{}) {
			if err == nil && strings.HasSuffix(l.Log, "/"+tieredStream) {
				u = l.Usage
			}
		}
		if u == nil || u.State != control.UsageCurrent || *u.Records != int64(length) || *u.BacklogBytes > 0 {
			return false
		}
		if *u.Bytes >= int64(length-first)*tieredValue { // the disk may still hold all new records
			extend()
			return false
		}
		return true
	})
	return length
}

// tieredHolds checks that uploads resume, and that the stream then has every record.
func tieredHolds(t *testing.T, s site, length int) {
	t.Helper()
	if length == 0 {
		return
	}
	var want []string
	for offset := range extendTiered(t, s, length) {
		r := tieredRecord(offset)
		want = append(want, string(r.Key)+" "+string(r.Value))
	}
	if got := read(t, s.connect(t), tieredStream)[tieredStream+"/0"]; !slices.Equal(got, want) {
		t.Errorf("the tiered stream holds %.12q, want %.12q", got, want)
	}
	status, err := s.control(t).Status(within(t))
	must(t, err)
	for _, w := range status.Warnings {
		if w.Name == control.WarningTier {
			t.Errorf("the status warns of the store: %+v", w)
		}
	}
}
