// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"margay.dev/wire/control"
)

// mode holds the rules that depend on who elects the shard's leader. There are two:
//
//   - [elected]: the replicas do. Each of its methods is in the file of the step that it belongs to.
//   - [appointed]: the control plane does, until a cluster of an earlier release has been upgraded.
//     All of its code is in appointed.go.
//
// A replica starts as appointed. It becomes elected, permanently, with the first assignment for which
// [control.Assignment.Elects] is true, whether that comes from its record, the catalog or a peer.
// It keeps its role through the switch, so a leader continues to serve.
type mode interface {
	memberRules
	leaderRules
}

// memberRules are the part of a [mode] that applies in every role.
type memberRules interface {
	// assign is [Core.Assign].
	assign(c *Core, env Env, a control.Assignment)
	// advance is [Core.Advance].
	advance(c *Core, now time.Duration, env Env) time.Duration
	// receiveElection handles a message of elections, whose assignment has been merged.
	receiveElection(c *Core, now time.Duration, env Env, from Session, m *Message)
	// mayFollow reports whether the replica is ready to follow the leader of a generation.
	mayFollow(c *Core, generation uint64) bool
	// recordLoss makes the loss of the replica's copy outlast a restart.
	recordLoss(c *Core, env Env)
	// report is [Core.Report] for an intact replica that does not lead.
	report(c *Core, hb *control.Heartbeat)
}

// leaderRules are the part of a [mode] that applies only to a leader.
type leaderRules interface {
	// announce sends the assignment to a follower that may lack it. If it returns false, the leader
	// must send that follower nothing else.
	announce(c *Core, env Env, f *follower) bool
	// checkAdoption notes whether the leader has adopted its replica set. flushed is the length that
	// a majority has flushed.
	checkAdoption(c *Core, flushed uint64)
	// setChangeDue reports whether [Core.Advance] would change the replica set.
	setChangeDue(c *Core) bool
	// reportsLoss reports whether the leader must keep a follower that the set no longer holds, in
	// order to report its loss.
	reportsLoss(c *Core, f *follower) bool
	// successor is [Core.Successor].
	successor(c *Core, env Env) string
	// release returns the message which tells a follower that the leader has stopped serving.
	release(c *Core) *Message
}

// elected is the [mode] of a shard whose replicas elect its leader. Its [Env] must be an [Elector].
type elected struct{}
