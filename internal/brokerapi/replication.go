// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"cmp"
	"slices"

	"margay.dev/wire/control"
)

// Incarnation identifies one run of a broker process on one data directory.
type Incarnation struct {
	Disk    string `json:"disk"`     // random id of the data directory
	Starts  uint64 `json:"starts"`   // number of times the directory has been opened
	StartID string `json:"start_id"` // random id of this run, with its [Lineage]
}

// Continues reports whether i is the same run as earlier, or a later run on the same directory. If
// it is neither, the directory was wiped or restored, and its replicas no longer count.
func (i Incarnation) Continues(earlier Incarnation) bool {
	return earlier == Incarnation{} || i == earlier || (i.Disk == earlier.Disk && i.Starts > earlier.Starts && !i.forksFrom(earlier))
}

// Position is the end of a replica's log.
type Position struct {
	Generation uint64 `json:"generation"` // generation of the last batch
	Length     uint64 `json:"length"`     // sequence after the last batch
}

// Compare orders positions by generation, then by length.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Generation, q.Generation), cmp.Compare(p.Length, q.Length))
}

// Replication is the replica set of a shard and the result of its latest election.
type Replication struct {
	// Members are the brokers that hold a copy. Majorities are counted over all of them.
	Members []string `json:"members"`
	// Lost lists the members that lost their copy. They neither vote nor confirm writes.
	Lost []string `json:"lost,omitempty"`
	// LeaderStart is the StartID of the process that was elected. No other process may lead.
	LeaderStart string `json:"leader_start,omitempty"`
	// Elected is the position that the leader voted with. A leader that holds less has lost its copy.
	Elected Position `json:"elected,omitzero"`
	// CompleteSince is a generation after which no election has depended on a voter that had
	// restarted. The leader holds every committed batch of it and of later ones. Zero means unknown.
	CompleteSince uint64 `json:"complete_since,omitempty"`

	// Copies identifies the copies of the members and the learner, in order of name. It is empty only
	// in a stored set that the control plane has yet to convert; see [Assignment.Elects].
	Copies []Copy `json:"copies,omitempty"`
	// Proposal is the change that the control plane asks of the leader, if any. It is shared
	// and must not be modified.
	Proposal *Proposal `json:"proposal,omitempty"`

	// Version counts the changes of Members and Learner. It also rises when the leader unsets Changing.
	Version uint64 `json:"version,omitempty"`
	// Changing is set until a leader has adopted Version. Members cannot change again before that.
	Changing bool `json:"changing,omitempty"`
	// Learner is a broker that copies the log to become a member. It counts for nothing.
	Learner string `json:"learner,omitempty"`
	// Retired lists the brokers that must delete their copy once Changing is unset. A broker
	// leaves the list when it confirms that, and cannot be a learner before.
	Retired []string `json:"retired,omitempty"`
	// Abandoned lists the brokers whose copies may hold acknowledged records that the leader lacks
	// or cannot read, as after a forced promotion or a loss. Once retired, they set their files aside
	// instead of deleting them.
	Abandoned []string `json:"abandoned,omitempty"`
	// Forced is set from a forced promotion until its leader has adopted it.
	Forced bool `json:"forced,omitempty"`
	// Successor asks the leader to finish its pending writes and resign in favor of that member.
	Successor string `json:"successor,omitempty"`
	// Move is the change in progress, if any. It is shared and must not be modified.
	Move *Move `json:"move,omitempty"`
}

// Move is the goal of a change to a shard's replica set or leader.
type Move struct {
	From   []string `json:"from"`             // the members when the move began
	To     []string `json:"to"`               // the members when it ends
	Leader string   `json:"leader,omitempty"` // the member that should lead then; any if empty
	Reason string   `json:"reason"`           // why it began, such as [control.MoveDrain]
}

// Holds reports whether node keeps an up-to-date copy, as a member or as the learner.
func (r *Replication) Holds(node string) bool { return r.Counts(node) || node == r.Learner }

// Majority returns the number of members that form a quorum.
func (r *Replication) Majority() int { return len(r.Members)/2 + 1 }

// Counts reports whether node is a member that still has its copy.
func (r *Replication) Counts(node string) bool {
	return slices.Contains(r.Members, node) && !slices.Contains(r.Lost, node)
}

// Heartbeat is a broker's report to the control plane. It describes current state, not events: a
// vote or a loss is repeated until the assignment feed shows its result.
type Heartbeat struct {
	Node        string      `json:"node"`
	Incarnation Incarnation `json:"incarnation"`
	// Applied is the catalog version of the broker's routing snapshot.
	Applied uint64 `json:"applied"`
	// Unreachable lists the registered brokers that have not responded to this one for a second.
	Unreachable []string `json:"unreachable,omitempty"`
	// Unfit, if set, is why the broker should lead only if no other can, such as a full disk.
	Unfit  string `json:"unfit,omitempty"`
	Votes  []Vote `json:"votes,omitempty"`
	Losses []Loss `json:"losses,omitempty"`
	// Degraded lists the replicated shards led by this broker that are not fully healthy.
	Degraded []DegradedShard `json:"degraded,omitempty"`
	// Stopping asks that other brokers take over the shards that this one leads.
	Stopping bool `json:"stopping,omitempty"`
	// OlderClients describes the first few connections that [control.FormatSharedIDs] cannot serve, and
	// then counts the rest.
	OlderClients []string `json:"older_clients,omitempty"`
	// Damaged lists this broker's copies that have an unreadable part. Unlike a lost copy, such a
	// copy still counts until the control plane excludes it.
	Damaged []Loss `json:"damaged,omitempty"`
	// Progress covers the shards led by this broker that have a move or an unadopted change.
	Progress []Progress `json:"progress,omitempty"`
	// Deleted lists the retired copies that are gone from this broker.
	Deleted []SetVersion `json:"deleted,omitempty"`
	// Remnants lists the lost copies of which this broker still has files.
	Remnants []Remnant `json:"remnants,omitempty"`
	// Kept lists the batches that this broker recently moved to its lost/ directory.
	Kept []Loss `json:"kept,omitempty"`
	// Assignments lists the assignments known to this broker that [Assignment.Merge] would add to
	// its copy of the catalog.
	Assignments []Assignment `json:"assignments,omitempty"`
	// ReadOnly is the [control.ReadOnly.Version] under which all of this broker's shards have finished their writes.
	ReadOnly uint64 `json:"read_only,omitempty"`
}

// SetVersion names one version of a shard's replica set in one generation.
type SetVersion struct {
	Shard      control.ShardRef `json:"shard"`
	Generation uint64           `json:"generation"`
	Version    uint64           `json:"version"`
}

// Progress is a leader's report on a change of its replica set.
type Progress struct {
	SetVersion
	// Adopted reports that the leader counts majorities in this set, and that such a majority has
	// flushed everything that an earlier set committed.
	Adopted bool `json:"adopted,omitempty"`
	// CaughtUp reports that the learner keeps up with the leader.
	CaughtUp bool `json:"caught_up,omitempty"`
	// Unchecked reports that the leader has not reread its whole log during this move. It does so
	// if the move reduces the number of copies.
	Unchecked bool `json:"unchecked,omitempty"`
	// Copied and Total are the numbers of retained batches on the learner and on the leader.
	Copied uint64 `json:"copied,omitempty"`
	Total  uint64 `json:"total,omitempty"`
}

// Vote reports that a replica has no live leader in Generation, and where its flushed log ends. It
// promises nothing.
type Vote struct {
	Shard      control.ShardRef `json:"shard"`
	Generation uint64           `json:"generation"`
	Position   Position         `json:"position"`
	// Restarted reports that this log has not caught up with a leader since the broker started.
	// Recovery cannot detect every loss, such as a disk that was rolled back.
	Restarted bool `json:"restarted,omitempty"`
}

// Loss reports that Node no longer has an intact copy of a shard. It comes from that broker or from
// the shard's leader.
type Loss struct {
	Shard  control.ShardRef `json:"shard"`
	Node   string           `json:"node"`
	Reason string           `json:"reason"`
	// Diverged reports that the copy holds committed batches that its leader lacks.
	Diverged bool `json:"diverged,omitempty"`
	// Repairing, in [Heartbeat.Damaged], reports that the broker is fetching the damaged segment
	// from other replicas.
	Repairing bool `json:"repairing,omitempty"`
	// Copy is the copy that the report is about. A report may arrive after the broker has rebuilt it.
	Copy Copy `json:"copy,omitzero"`
}

// DegradedShard is a leader's report on a shard that it cannot serve yet or whose followers lag.
type DegradedShard struct {
	Shard   control.ShardRef `json:"shard"`
	Serving bool             `json:"serving"`
	Lagging []string         `json:"lagging,omitempty"` // followers that are disconnected or catching up
	Behind  []uint64         `json:"behind,omitempty"`  // committed batches that each of them lacks
}

// Remnant describes the files that a lost member still has of a shard. They count for no majority,
// but may be the best choice for a forced promotion.
type Remnant struct {
	Shard    control.ShardRef `json:"shard"`
	Position Position         `json:"position"`
	// Reading reports that Position is not known yet.
	Reading bool `json:"reading,omitempty"`
}

// WantsRemnant reports whether node is a lost member that should report its [Remnant]. A copy that
// was excluded as damaged is of interest only once no member is intact.
func (r *Replication) WantsRemnant(node string) bool {
	return slices.Contains(r.Lost, node) && (slices.Contains(r.Abandoned, node) || len(r.Lost) == len(r.Members))
}
