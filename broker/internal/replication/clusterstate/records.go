// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"errors"
	"fmt"
	"slices"

	"margay.dev/broker/internal/replication/promise"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file stores what a broker must remember about each shard.

// Record returns a shard's stored record and promise.
func (c *Cluster) Record(ref Ref) promise.Entry { return c.promises.Get(ref) }

// Promise durably stores that this broker refuses the generations below the given one.
func (c *Cluster) Promise(ref Ref, generation uint64) error {
	return c.Disk.CountWrite(c.promises.Raise(ref, generation))
}

// storeRecords durably applies edit to the records of some shards, and publishes their assignments.
func (c *Cluster) storeRecords(edit func(Ref, *promise.Entry), refs ...Ref) error {
	// A record may be stored before any shard opens, and a release without elections would ignore it.
	if err := c.cfg.Dir.RaiseFormat(int(control.FormatMinimum)); err != nil {
		return err
	}
	if err := c.Disk.CountWrite(c.promises.Update(edit, refs...)); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ref := range refs {
		if a := c.promises.Get(ref).Assignment; a.Elects() {
			c.learn(a)
			c.unmerged[ref] = true // even if it is known, the broker may now have to report it
		}
	}
	c.wakeHost()
	return nil
}

// StoreRecord durably replaces a shard's record, and publishes its assignment.
func (c *Cluster) StoreRecord(ref Ref, r replica.Record) error {
	return c.storeRecords(func(_ Ref, e *promise.Entry) { e.Record = r }, ref)
}

// LostUnrecorded reports whether a lists this broker's copy as lost, and its record does not.
// c may be nil.
func (c *Cluster) LostUnrecorded(a brokerapi.Assignment) bool {
	if !a.Elects() || c == nil {
		return false
	}
	set := a.Expand().Replication
	if !slices.Contains(set.Lost, c.Node) {
		return false
	}
	lost, e := set.Copy(c.Node), c.promises.Get(a.Ref())
	return lost.Disk == c.cfg.Dir.Disk() && (e.Lost == "" || e.Copy != lost)
}

// ElectSelf durably starts a generation of each shard that is still this broker's, in one write.
func (c *Cluster) ElectSelf(refs []Ref, known map[Ref]brokerapi.Assignment) (led []brokerapi.Assignment, err error) {
	err = c.storeRecords(func(ref Ref, e *promise.Entry) {
		if next, ok := e.ElectSelf(c.Node, c.cfg.Incarnation.Disk, known[ref], e.Promised); ok {
			e.Record, led = next, append(led, next.Assignment)
		}
	}, refs...)
	if err != nil {
		c.Log.Error("storing new leader generations failed; the shards stay closed", "shards", len(refs), "error", err)
	}
	return led, err
}

// CheckUnused fails if a broker has elected itself at a generation that the log already holds, as it
// may after losing its promise files. The next attempt is above it. c may be nil.
func (c *Cluster) CheckUnused(ref Ref, generation, inLog uint64) error {
	if inLog < generation || c == nil || !c.promises.Get(ref).Assignment.Elects() {
		return nil
	}
	return errors.Join(fmt.Errorf("the log already holds generation %d", inLog), c.promises.Raise(ref, inLog))
}

// ForgetLog drops the records and notes of a log whose files have been removed.
func (c *Cluster) ForgetLog(id batch.LogID) {
	c.promises.Forget(id)
	_ = c.heldTime.RemoveFunc(func(ref Ref) bool { return ref.Log == id }) // a leftover is harmless
}

// CompleteSince returns [storage.Rebuilt.CompleteSince] for this broker's copy of a shard.
func (c *Cluster) CompleteSince(ref Ref) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := c.known[ref].Replication
	if set == nil || set.Changing || !set.Counts(c.Node) {
		return 0
	}
	return set.CompleteSince
}
