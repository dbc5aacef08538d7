// SPDX-License-Identifier: Apache-2.0

package group

import (
	"bytes"
	"cmp"
	"slices"
	"time"
	"unicode/utf8"

	"margay.dev/kafka/internal/errcode"
)

const (
	// MinSession and MaxSession bound a member's session timeout.
	MinSession, MaxSession = time.Second, 30 * time.Minute
	// MaxName limits the bytes of a group's name, an instance id, and a protocol's type and name.
	MaxName = 255
	// MaxProtocols limits the protocols that a member offers.
	MaxProtocols = 32
)

// ValidName reports whether s is 1 to [MaxName] bytes of UTF-8.
func ValidName(s string) bool { return s != "" && len(s) <= MaxName && utf8.ValidString(s) }

// JoinRequest is a client's request to join. Member.ID is empty on its first attempt. The group
// keeps Member.Protocols.
type JoinRequest struct {
	Member
	ProtocolType string
	// NewID is an unused member id, in case the client needs one.
	NewID string
	// Confirm makes a new dynamic member repeat the request with its id. A client that retries its
	// first request then does not add a member each time.
	Confirm bool
	// CanSkip is set if the client understands [JoinResult.SkipAssignment].
	CanSkip bool
	// InitialDelay is how long an empty group's first rebalance waits after this member, so that clients
	// that start together need only one. The rebalance timeout bounds the whole wait.
	InitialDelay time.Duration
}

// JoinResult is the response to a [JoinRequest]. Only the leader's has Members.
type JoinResult struct {
	Code     int16
	MemberID string
	// SkipAssignment tells a restarted static leader that the group keeps its assignments.
	SkipAssignment bool
	Membership
}

// RefusedJoin returns the response to a join that fails with code.
func RefusedJoin(code int16, id string) JoinResult {
	return JoinResult{Code: code, MemberID: id, Generation: -1}
}

// Join adds a member, or lets one take part in the next generation.
func (g *Group) Join(now time.Time, r JoinRequest, respond func(JoinResult)) {
	m, code := g.checkJoin(&r)
	switch {
	case code != errcode.None:
		respond(RefusedJoin(code, r.ID))
	case m == nil && r.ID == "" && r.InstanceID == "" && r.Confirm:
		// The client becomes a member only once it shows that it has received its id.
		g.offered[r.NewID] = now.Add(r.SessionTimeout)
		g.schedule(g.offered[r.NewID])
		respond(RefusedJoin(errcode.MemberIDRequired, r.NewID))
	case m == nil:
		g.addNew(now, r, respond)
	case r.ID == "": // a static member has restarted
		g.replace(now, m, r, respond)
	case g.state != Preparing && sameProtocols(m.Protocols, r.Protocols) && (g.state == Completing || m.ID != g.leader):
		// The client has missed its response. A leader instead joins again to ask for a rebalance.
		g.renew(now, m)
		respond(g.joined(m))
	default:
		m.refuse(errcode.RebalanceInProgress) // a request that the client has abandoned
		g.update(m, r.Member)
		m.joining = respond
		g.rebalance(now)
	}
}

func (g *Group) addNew(now time.Time, r JoinRequest, respond func(JoinResult)) {
	delete(g.offered, r.ID)
	r.ID = cmp.Or(r.ID, r.NewID)
	if g.state == Empty || !g.notUntil.IsZero() { // the first rebalance is still gathering members
		g.protocolType = r.ProtocolType
		g.notUntil = now.Add(r.InitialDelay)
		g.schedule(g.notUntil)
	}
	m := g.add(r.Member)
	m.joining = respond
	g.rebalance(now)
}

// checkJoin validates a request. It returns the member that joins again or is replaced, or nil.
func (g *Group) checkJoin(r *JoinRequest) (m *member, code int16) {
	_, offered := g.offered[r.ID]
	switch {
	case r.SessionTimeout < MinSession || r.SessionTimeout > MaxSession:
		return nil, errcode.InvalidSessionTimeout
	case r.InstanceID != "" && !ValidName(r.InstanceID):
		return nil, errcode.InvalidRequest
	case r.ID == "":
		m = g.static(r.InstanceID)
	case !offered || r.InstanceID != "":
		m, code = g.find(Identity{ID: r.ID, InstanceID: r.InstanceID})
		if code != errcode.None {
			return nil, code
		}
		r.InstanceID = m.InstanceID
	}
	if !g.acceptsProtocols(r, m) {
		return nil, errcode.InconsistentGroupProtocol
	}
	next := r.Member
	next.ID = cmp.Or(next.ID, r.NewID)
	growth := next.size()
	if m != nil {
		growth -= m.size()
	}
	counted := m != nil || offered
	if (!counted && len(g.members)+len(g.offered) >= g.Limits.Members) || g.exceedsBytes(growth) {
		return nil, errcode.GroupMaxSizeReached
	}
	return m, errcode.None
}

// exceedsBytes never refuses a change that does not enlarge the group, so a lower limit stops no member.
func (g *Group) exceedsBytes(growth int) bool { return growth > 0 && g.bytes+growth > g.Limits.Bytes }

// acceptsProtocols reports whether the group can work with a client. replaced may be nil.
func (g *Group) acceptsProtocols(r *JoinRequest, replaced *member) bool {
	invalid := func(p Protocol) bool { return !ValidName(p.Name) || p.Name == ReservedProtocol }
	switch {
	case !ValidName(r.ProtocolType) || len(r.Protocols) > MaxProtocols || slices.ContainsFunc(r.Protocols, invalid):
		return false
	case g.state != Empty && r.ProtocolType != g.protocolType:
		return false // the members could not read each other's metadata
	}
	// chooseProtocol relies on at least one protocol that all members support.
	return slices.ContainsFunc(r.Protocols, func(p Protocol) bool { return g.allSupport(p.Name, replaced) })
}

func (g *Group) allSupport(protocol string, except *member) bool {
	return !slices.ContainsFunc(g.members, func(m *member) bool { return m != except && m.rank(protocol) < 0 })
}

// update replaces everything but a member's assignment.
func (g *Group) update(m *member, details Member) {
	g.bytes += details.size() - m.size()
	details.Assignment = m.Assignment
	m.Member = details
}

// replace gives a static member that has restarted a new id, which fences its predecessor. If its
// subscription is the same, it keeps its assignment without a rebalance.
func (g *Group) replace(now time.Time, m *member, r JoinRequest, respond func(JoinResult)) {
	m.refuse(errcode.FencedInstanceID)
	old, leader := m.Member, g.leader
	r.ID = r.NewID
	g.update(m, r.Member)
	delete(g.byID, old.ID)
	g.byID[m.ID] = m
	if leader == old.ID {
		g.leader = m.ID
	}
	if g.state == Stable && g.chooseProtocol() == g.protocol && g.sameSubscription(&old, &m.Member) {
		g.save()
		g.renew(now, m)
		result := g.joined(m)
		if r.CanSkip {
			// A leader must know that it leads, because only a leader watches for new partitions.
			result.SkipAssignment = m.ID == g.leader
		} else {
			// The response names the earlier leader, so that a restarted leader does not assign again.
			result.Leader, result.Members = leader, nil
		}
		respond(result)
		return
	}
	if i := g.savedIndex(old.ID); i >= 0 { // or the next coordinator would fence the new id
		g.saved.Members[i].ID = m.ID
		g.saved.Incomplete, g.unsaved = true, true
	}
	m.joining = respond
	g.rebalance(now)
}

func (g *Group) sameSubscription(a, b *Member) bool {
	before, _ := a.Subscribed(g.protocol)
	after, _ := b.Subscribed(g.protocol)
	return g.protocolType != ConsumerProtocol || slices.Equal(before, after)
}

// prepare asks all members to join again.
func (g *Group) prepare(now time.Time) {
	for _, m := range g.members {
		if m.syncing != nil {
			m.refuse(errcode.RebalanceInProgress)
			g.renew(now, m)
		}
	}
	g.begin(now, Preparing)
}

// begin starts a step of a rebalance, which may last for the members' longest timeout.
func (g *Group) begin(now time.Time, state string) {
	longest := MinSession
	for _, m := range g.members {
		longest = max(longest, m.RebalanceTimeout)
	}
	g.state, g.deadline = state, now.Add(longest)
	g.schedule(g.deadline)
}

// rebalance starts a rebalance unless one is running, and starts the next generation if it can.
func (g *Group) rebalance(now time.Time) {
	if g.state != Preparing {
		g.prepare(now)
	}
	absent := func(m *member) bool { return m.joining == nil }
	switch {
	case !now.Before(g.deadline):
		// A static member stays until its session ends, because it may only be restarting.
		g.removeIf(func(m *member) bool { return absent(m) && m.InstanceID == "" })
	case slices.ContainsFunc(g.members, absent):
		return // it may still be consuming the partitions that the next generation assigns
	case len(g.members) > 0 && now.Before(g.notUntil):
		return
	}
	g.notUntil = time.Time{}
	first := slices.IndexFunc(g.members, func(m *member) bool { return !absent(m) })
	switch {
	case len(g.members) == 0:
		g.generation++
		g.state, g.protocol, g.leader = Empty, "", ""
		clear(g.histories)
		g.save()
		return
	case first < 0: // only static members remain, until they return or their sessions end
		g.begin(now, Preparing)
		return
	}
	if leader := g.byID[g.leader]; leader == nil || absent(leader) { // only a member that waits can assign
		g.leader = g.members[first].ID
	}
	g.generation++
	g.protocol = g.chooseProtocol()
	g.begin(now, Completing)
	for _, m := range g.members {
		if respond := m.joining; respond != nil {
			m.joining = nil
			g.renew(now, m)
			respond(g.joined(m))
		}
	}
}

// chooseProtocol returns the protocol that most members prefer, among those that all support.
func (g *Group) chooseProtocol() (best string) {
	votes := map[string]int{}
	for _, p := range g.members[0].Protocols {
		if g.allSupport(p.Name, nil) {
			votes[p.Name] = 0
		}
	}
	for _, m := range g.members {
		for _, p := range m.Protocols {
			if _, common := votes[p.Name]; common {
				votes[p.Name]++
				if votes[p.Name] > votes[best] {
					best = p.Name
				}
				break
			}
		}
	}
	return best
}

func (g *Group) joined(m *member) JoinResult {
	if m.ID == g.leader {
		return JoinResult{MemberID: m.ID, Membership: g.Current()}
	}
	return JoinResult{MemberID: m.ID, Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader}
}

// SyncRequest asks for a member's assignment. The protocol's type and name may be empty.
type SyncRequest struct {
	Identity
	ProtocolType, Protocol string
	Assignments            map[string][]byte // by member id; only from the leader
}

// SyncResult is the response to a [SyncRequest].
type SyncResult struct {
	Code                   int16
	ProtocolType, Protocol string
	Assignment             []byte
}

// Sync responds with a member's assignment, once the leader has sent it.
func (g *Group) Sync(now time.Time, r SyncRequest, respond func(SyncResult)) {
	m, code := g.admit(now, r.Identity)
	switch {
	case code != errcode.None:
		respond(SyncResult{Code: code})
	case (r.ProtocolType != "" && r.ProtocolType != g.protocolType) || (r.Protocol != "" && r.Protocol != g.protocol):
		respond(SyncResult{Code: errcode.InconsistentGroupProtocol})
	case g.state == Preparing:
		respond(SyncResult{Code: errcode.RebalanceInProgress})
	case g.state == Stable:
		respond(g.synced(m))
	default:
		m.refuse(errcode.RebalanceInProgress) // a request that the client has abandoned
		m.syncing = respond
		if m.ID == g.leader {
			g.assign(now, m, r.Assignments)
		}
	}
}

func (g *Group) assign(now time.Time, leader *member, assignments map[string][]byte) {
	growth := 0
	for _, m := range g.members {
		growth += base64Size(assignments[m.ID]) - base64Size(m.Assignment)
	}
	// The histories have a limit of their own, which is as large.
	histories := g.nextHistories(assignments)
	if g.exceedsBytes(growth) || historyBytes(histories) > max(g.Limits.Bytes, historyBytes(g.histories)) {
		leader.refuse(errcode.GroupMaxSizeReached)
		g.prepare(now)
		return
	}
	g.state, g.histories = Stable, histories
	g.bytes += growth
	for _, m := range g.members {
		m.Assignment = bytes.Clone(assignments[m.ID])
		if respond := m.syncing; respond != nil {
			m.syncing = nil
			g.renew(now, m)
			respond(g.synced(m))
		}
	}
	g.save()
}

func (g *Group) synced(m *member) SyncResult {
	return SyncResult{ProtocolType: g.protocolType, Protocol: g.protocol, Assignment: m.Assignment}
}
