// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/internal/store"
)

// Behind returns the ids of the members that do not follow the leader. It returns none if the leader
// cannot be asked.
func (db *DB) Behind(ctx context.Context) []string {
	res, _ := db.attempt(ctx, request{Behind: true}) // a catalog without a leader is reported elsewhere
	return res.Behind
}

// CaughtUp returns nil if this member follows the leader, and has every commit made before the call.
// Another voter may then stop.
func (db *DB) CaughtUp(ctx context.Context) error {
	if db.disk.stalled() || db.disk.failing() {
		return errDiskUnwell
	}
	// A restarted member learns what is committed only from the leader's replication.
	follows := db.raft.CommitIndex() > 0 && db.follows()
	if !follows && db.raft.State() != raft.Leader {
		return fmt.Errorf("the catalog's leader does not reach this node at %s", db.o.Self.Address)
	}
	head, _ := db.machine.watch()
	rows, _, err := db.Load(ctx, head)
	if err != nil || len(rows) == 0 {
		return err
	}
	return db.awaitVersion(ctx, newestCommit(rows))
}

// awaitVersion waits briefly for a version, because a follower always learns of a commit a little late.
func (db *DB) awaitVersion(ctx context.Context, version uint64) error {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for {
		head, changed := db.machine.watch()
		if head.Version >= version {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return errors.New("this node's copy of the catalog is catching up")
		}
	}
}

func newestCommit(rows []store.Row) (version uint64) {
	for _, r := range rows {
		var head store.Head
		if r.Kind == store.KindCommit && json.Unmarshal(r.Value, &head) == nil {
			version = max(version, head.Version)
		}
	}
	return version
}
