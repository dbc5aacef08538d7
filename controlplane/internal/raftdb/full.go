// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leader must store an entry before it can serve, so full disks leave the catalog without a leader, as
// stopped voters do. This file tells the two apart, because their remedies differ.

// ErrDisksFull is wrapped by the error of a request if the voters that have space are not a majority.
var ErrDisksFull = errors.New("most of the catalog's voters have a full disk")

// fullReportLife is how long another member's report of a full disk counts. A member without a leader
// repeats its greetings much sooner, so an older report is from a member that no longer responds.
const fullReportLife = 5 * greetWait

// fullDisks holds the other members' reports of a full disk. It is safe for concurrent use.
type fullDisks struct {
	mu       sync.Mutex
	reported map[string]time.Time // when each member, by id, last reported a full disk
}

func (f *fullDisks) note(id string, full bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !full {
		delete(f.reported, id)
		return
	}
	if f.reported == nil {
		f.reported = map[string]time.Time{}
	}
	f.reported[id] = time.Now()
}

func (f *fullDisks) has(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.reported[id]
	return ok && time.Since(at) < fullReportLife
}

// checkSpace returns an error that names the voters with a full disk, if they alone explain an outage.
func (db *DB) checkSpace() error {
	var voters int
	var full []string
	for _, s := range db.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		m := db.book.resolve(s.Address)
		if (m.ID == db.o.Self.ID && db.disk.full()) || db.fullDisks.has(m.ID) {
			full = append(full, m.Address)
		}
	}
	if len(full) == 0 || voters-len(full) > voters/2 {
		return nil
	}
	slices.Sort(full)
	return fmt.Errorf("%w (%s): %s", ErrDisksFull, strings.Join(full, ", "), SpaceAdvice)
}
