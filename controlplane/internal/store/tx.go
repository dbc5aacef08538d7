// SPDX-License-Identifier: Apache-2.0

package store

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Tx collects the writes of one commit. Reads see the state before the commit, without those writes.
type Tx struct {
	*State
	now     time.Time
	next    Head
	commit  commitRow
	writes  map[rowID]any // nil deletes the row
	events  uint64
	audited uint64
}

type rowID struct{ kind, key string }

func newTx(st *State, now time.Time) *Tx {
	// A head is never older than its contents, whatever the clocks do. Recovery depends on that.
	next := Head{Version: st.Head.Version + 1, Tag: rand.Text()[:16], Time: max(now.UnixMicro(), st.Head.Time)}
	return &Tx{State: st, now: now.Truncate(time.Microsecond).UTC(), next: next, writes: map[rowID]any{}}
}

// Now returns the time of the commit.
func (tx *Tx) Now() time.Time { return tx.now }

// Result returns the head that the catalog has if the transaction ends now.
func (tx *Tx) Result() Head {
	if len(tx.writes) == 0 {
		return tx.Head
	}
	return tx.next
}

// SkipPast makes the commit's version greater than version.
func (tx *Tx) SkipPast(version uint64) { tx.next.Version = max(tx.next.Version, version+1) }

// PutMeta replaces the catalog-wide settings.
func (tx *Tx) PutMeta(m Meta) { tx.writes[rowID{KindMeta, "cluster"}] = m }

// PutNode adds or replaces a node.
func (tx *Tx) PutNode(n Node) { tx.writes[rowID{KindNode, n.ID}] = newNodeRow(n) }

// PutLog adds or replaces a log and returns it as stored. A deleted log loses its shards.
func (tx *Tx) PutLog(l Log) control.Log {
	tx.scopeLog(&l.Log)
	row := newLogRow(&l)
	tx.writes[rowID{KindLog, l.ID.String()}] = row
	if l.Deleted {
		tx.deleteShards(l.ID)
	}
	return row.log().Log
}

// RemoveLog drops a log from the catalog. Brokers keep any data that they still have.
func (tx *Tx) RemoveLog(id batch.LogID) {
	tx.writes[rowID{KindLog, id.String()}] = nil
	tx.deleteShards(id)
	tx.commit.RemovedLogs = append(tx.commit.RemovedLogs, id)
	if !tx.Logs[id].Deleted {
		tx.commit.Spared = append(tx.commit.Spared, id)
	}
}

func (tx *Tx) deleteShards(id batch.LogID) {
	for s := range tx.ShardsOf(id) {
		tx.writes[rowID{KindShard, shardKey(s.Ref())}] = nil
	}
}

// Assign adds or replaces a shard's assignment.
func (tx *Tx) Assign(a brokerapi.Assignment) {
	row := shardRow{
		Log: a.Log, Shard: a.Shard, Version: tx.next.Version,
		Leader: a.Leader, Generation: a.Generation, Replication: a.Replication, Single: a.Single,
	}
	if old := tx.Shards[a.Ref()].Members(); a.Replication == nil && a.Leader == "" && len(old) > 0 {
		row.LostBy = old[0]
	}
	if a.Leader == "" && a.Single.Copy.Node != "" {
		row.LostBy = a.Single.Copy.Node
	}
	tx.writes[rowID{KindShard, shardKey(a.Ref())}] = row
}

// Record adds an event to the timeline, setting its ID and time.
func (tx *Tx) Record(e control.Event) {
	tx.events++
	e.ID, e.Time = tx.events, tx.Now()
	if n := len(tx.Events); n > 0 {
		e.ID += tx.Events[n-1].ID
	}
	tx.writes[rowID{kindEvent, NumberKey(e.ID)}] = e
	if e.ID > maxEvents {
		tx.writes[rowID{kindEvent, NumberKey(e.ID - maxEvents)}] = nil
	}
}

func (tx *Tx) removeAPIKey(id string) {
	tx.writes[rowID{KindAPIKey, id}] = nil
	tx.commit.RemovedAPIKeys = append(tx.commit.RemovedAPIKeys, id)
}

// rows encodes the writes, together with the row that describes the commit.
func (tx *Tx) rows() ([]Row, error) {
	tx.commit.Head = tx.next
	if len(tx.commits) == maxCommits {
		oldest := tx.commits[0].Version
		tx.commit.Carried = tx.deletions.worthCarrying(oldest)
		tx.writes[rowID{KindCommit, NumberKey(oldest)}] = nil
	}
	tx.writes[rowID{KindCommit, NumberKey(tx.next.Version)}] = tx.commit
	rows := make([]Row, 0, len(tx.writes))
	for id, v := range tx.writes {
		row := Row{Kind: id.kind, Key: id.key}
		if v != nil {
			var err error
			if row.Value, err = json.Marshal(v); err != nil {
				return nil, fmt.Errorf("encode %s %q: %w", id.kind, id.key, err)
			}
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// Import returns the rows of a new catalog at the given version, with the contents that fill writes.
func Import(version uint64, at time.Time, fill func(*Tx) error) ([]Row, error) {
	tx := newTx(newState(nil), at)
	tx.next.Version = version
	if err := fill(tx); err != nil {
		return nil, err
	}
	return tx.rows()
}
