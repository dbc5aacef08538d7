// SPDX-License-Identifier: Apache-2.0

package replica

// Event is a change of a replica's role, or its response to a candidate.
type Event struct {
	Kind       EventKind
	Generation uint64
	Peer       string // the leader or candidate concerned, if it is another broker
	Reason     string // never holds a figure of the shard, so that equal events can be summed
}

// EventKind is the type of an [Event].
type EventKind uint8

// The kinds of events.
const (
	LostLeader   EventKind = iota + 1 // it begins to poll; Peer was the leader
	Campaigning                       // it asks for votes
	LostCampaign                      // it has not become the leader
	BecameLeader
	BecameFollower
	Resigned    // its broker has told the members to replace it; the [Core] never reports this
	SteppedDown // it no longer leads
	Voted
	RefusedVote
	DeclinedPoll
)

var eventNames = [...]string{
	LostLeader: "lost its leader", Campaigning: "became a candidate", LostCampaign: "failed to become the leader",
	BecameLeader: "became the leader", BecameFollower: "became a follower", Resigned: "resigned", SteppedDown: "stepped down",
	Voted: "voted", RefusedVote: "refused its vote", DeclinedPoll: "declined a poll",
}

// String returns what the replica did, such as "became the leader".
func (k EventKind) String() string {
	if k == 0 || int(k) >= len(eventNames) {
		return "did something unknown"
	}
	return eventNames[k]
}

// whyLeaderless explains why [Core.liveLeader] finds no leader.
func (c *Core) whyLeaderless(env Env) string {
	a := &c.assigned
	switch {
	case a.Leader == "":
		return "the shard has no leader yet"
	case a.Leader == c.cfg.Node && a.Replication.LeaderStart == c.cfg.StartID:
		return "it has stepped down"
	case a.Leader == c.cfg.Node:
		return "it was the leader before this broker restarted"
	case !a.Replication.Counts(a.Leader):
		return "the leader's copy is lost"
	case a.Generation <= c.granted.released:
		return "the leader has stepped down"
	case a.Generation <= c.election.resigned:
		return "the leader has resigned"
	case a.Generation < c.generation:
		return "a later campaign has produced no leader"
	case !env.Broker(a.Leader).Alive:
		return "the leader is silent"
	}
	return "the leader has restarted"
}
