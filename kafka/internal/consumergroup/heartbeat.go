// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"cmp"
	"slices"
	"time"
	"unicode/utf8"

	"margay.dev/kafka/internal/assignor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

// The values of [Heartbeat.Epoch] that are no epochs.
const (
	JoinEpoch  = 0
	LeaveEpoch = -1
	// AwayEpoch stops a static member, which expects to return.
	AwayEpoch = -2
)

const (
	// MaxInterval is the pause between a member's heartbeats, unless its session is short.
	MaxInterval = 3 * time.Second
	// waitingInterval applies instead while a member waits for partitions. It must leave time for a
	// flushed write, because librdkafka also takes the interval as the timeout of its heartbeats.
	waitingInterval = time.Second
)

// Heartbeat is a member's only request. A nil or empty field leaves its value unchanged.
type Heartbeat struct {
	ID, InstanceID, Rack string
	ClientID, Host       string
	Epoch                int32
	// SessionTimeout is the broker's setting. Clients have none.
	SessionTimeout time.Duration
	// RebalanceTimeout is negative if it is unchanged.
	RebalanceTimeout time.Duration
	Assignor         string
	// Names is sorted and has no repeats. If it is empty but not nil, it removes all names.
	Names []string
	// Regex removes the member's expression if it points to an empty string.
	Regex *string
	// Owned holds the partitions that the member still consumes. It may be empty but not nil.
	Owned    []TopicPartitions
	Readable Readable
}

// Result is the response to a [Heartbeat].
type Result struct {
	Err      *errcode.Error
	Epoch    int32
	Interval time.Duration
	// Assignment is nil if the member already knows it.
	Assignment []TopicPartitions
}

// Validate checks what does not depend on the group. [Group.Heartbeat] requires a valid request.
func (h *Heartbeat) Validate() *errcode.Error {
	optionalName := func(s string) bool { return s == "" || group.ValidName(s) }
	switch {
	case !group.ValidName(h.ID) || !optionalName(h.InstanceID) || !optionalName(h.Rack):
		return errcode.New(errcode.InvalidRequest, "a member id, instance id or rack must be 1 to %d bytes of UTF-8", group.MaxName)
	case h.Epoch < AwayEpoch:
		return errcode.New(errcode.InvalidRequest, "member epoch %d is not valid", h.Epoch)
	case h.Epoch == JoinEpoch && (h.RebalanceTimeout < 0 || (h.Names == nil && h.Regex == nil)):
		return errcode.New(errcode.InvalidRequest, "a member that joins must send its rebalance timeout and its subscription")
	case h.Epoch == JoinEpoch && len(h.Owned) > 0:
		// A join frees the member's partitions, so it must have stopped consuming them.
		return errcode.New(errcode.InvalidRequest, "a member that joins must not own partitions")
	case h.Assignor != "" && h.Assignor != assignor.Uniform && h.Assignor != assignor.Range:
		return errcode.New(errcode.UnsupportedAssignor, "there is no assignor %.40q: use %s or %s", h.Assignor, assignor.Uniform, assignor.Range)
	case h.Regex == nil:
		return nil
	case !utf8.ValidString(*h.Regex):
		return errcode.New(errcode.InvalidRegularExpression, "the regular expression is not UTF-8")
	}
	if _, err := compile(*h.Regex); err != nil {
		return errcode.New(errcode.InvalidRegularExpression, "the regular expression is not valid: %.200s", err.Error())
	}
	return nil
}

// Heartbeat adds, renews or removes a member, and moves it one step towards its target.
func (g *Group) Heartbeat(now time.Time, h Heartbeat) Result {
	if h.Epoch == JoinEpoch {
		return g.join(now, h)
	}
	m, code := g.find(group.Identity{ID: h.ID, InstanceID: h.InstanceID})
	switch {
	case code == errcode.FencedInstanceID:
		return refused(code, "another member has taken over instance id %q", h.InstanceID)
	case code != errcode.None:
		return refused(code, "the group has no such member: join again")
	case h.Epoch < JoinEpoch:
		g.leave(now, m, h.Epoch)
		return Result{Epoch: h.Epoch}
	case h.Epoch != m.Epoch && h.Epoch != m.PreviousEpoch:
		// The member stays, because this may be a delayed copy of a request that it has repeated since.
		return refused(errcode.FencedMemberEpoch, "the member's epoch is %d, not %d: join again", m.Epoch, h.Epoch)
	case m.Status != Active:
		return positionsVoid()
	}
	if err := g.subscribe(m, m.Member, h); err != nil {
		return Result{Err: err}
	}
	if m.Status == Fenced { // a new subscription has looked up the topics again
		return positionsVoid()
	}
	// With the previous epoch, Owned predates the last assignment, and so cannot release a part of it.
	// The member only gets that assignment again.
	if h.Epoch == m.Epoch && !m.settled {
		if err := g.reconcile(now, m, h.Owned); err != nil {
			return Result{Err: err}
		}
	}
	// After an error, clients send all fields. They may then have missed any response.
	complete := h.Owned != nil && h.RebalanceTimeout >= 0
	return m.accept(now, complete || h.Epoch != m.Epoch || len(m.Revoking) > 0)
}

func refused(code int16, format string, args ...any) Result {
	return Result{Err: errcode.New(code, format, args...)}
}

// positionsVoid makes a client count its partitions as lost. It then commits nothing, and joins again
// under the same id, which shows that it has stopped. After UNKNOWN_MEMBER_ID, some would change ids.
func positionsVoid() Result {
	return refused(errcode.FencedMemberEpoch, "the member has stopped, or one of its topics was replaced or rolled back: join again")
}

// accept renews a member's session.
func (m *member) accept(now time.Time, withAssignment bool) Result {
	m.expires = now.Add(m.SessionTimeout)
	r := Result{Epoch: m.Epoch, Interval: min(MaxInterval, m.SessionTimeout/3)}
	if !m.settled && len(m.Revoking) == 0 {
		r.Interval = min(r.Interval, waitingInterval)
	}
	if withAssignment {
		r.Assignment = m.assignment()
	}
	return r
}

// join adds a member, or restarts one that has stopped consuming.
func (g *Group) join(now time.Time, h Heartbeat) Result {
	m, err := g.joiningMember(h)
	if err != nil {
		return Result{Err: err}
	}
	// The assigned partitions stay until the new target is known, so that the member gets them back.
	fresh := Member{ID: h.ID, ClientID: h.ClientID, Host: h.Host, Assigned: m.Assigned, Histories: m.Histories}
	fresh.InstanceID, fresh.Status, fresh.Epoch = h.InstanceID, Away, g.epoch
	if err := g.subscribe(m, fresh, h); err != nil {
		return Result{Err: err}
	}
	next := m.Member
	next.hold(nil, nil, nil) // its positions are gone, and with them their histories
	g.update(m, next)

	next.Status = Active
	next.hold(next.namedFirst(g.free(m)), nil, g.topics)
	next.Epoch = g.epochAfter(m) // above every epoch that an earlier member with its id had
	next.JoinEpoch = next.Epoch
	if !g.fits(m, next) {
		g.remove(m)
		return Result{Err: g.errTooLarge()}
	}
	g.update(m, next)
	return m.accept(now, true)
}

// joiningMember returns the member that a join restarts, or a new one that is not in the group yet.
func (g *Group) joiningMember(h Heartbeat) (*member, *errcode.Error) {
	same, static := g.members[h.ID], g.static(h.InstanceID)
	switch {
	case same != nil && same.InstanceID != h.InstanceID:
		return nil, errcode.New(errcode.InvalidRequest, "member %q has joined with another instance id", h.ID)
	case same != nil:
		return same, nil
	case static != nil && static.Status != Away:
		// Unlike in the classic protocol, a newcomer cannot displace it: it may still be consuming.
		return nil, errcode.New(errcode.UnreleasedInstanceID, "member %q has instance id %q until it stops or its session ends", static.ID, h.InstanceID)
	case static != nil:
		return static, nil
	case len(g.members) >= g.Limits.Members:
		return nil, errcode.New(errcode.GroupMaxSizeReached, "the group or its tenant has reached its limit of members or groups")
	}
	return &member{}, nil
}

// subscribe changes m to next with the settings of a heartbeat, and computes the targets again if
// they depend on the change. If it fails, nothing has changed.
func (g *Group) subscribe(m *member, next Member, h Heartbeat) *errcode.Error {
	next.apply(h)
	var view View
	if next.Regex != "" {
		view = h.Readable.View()
	}
	joins, renamed := h.Epoch == JoinEpoch, !slices.Equal(next.Names, m.Names)
	var matches []string
	rematch := joins || renamed || next.Regex != m.Regex || view != m.matchedIn
	if rematch {
		if next.Regex != "" {
			matches = match(next.Regex, h.Readable)
		}
		next.Matched = without(matches, next.Names)
	}
	affectsTargets := joins || renamed || next.Assignor != m.Assignor || !slices.Equal(next.Matched, m.Matched)
	if affectsTargets || next.settings() != m.settings() {
		if !g.fits(m, next) {
			return g.errTooLarge()
		}
		delete(g.members, m.ID) // a static member returns under a new id
		g.members[next.ID] = m
		g.update(m, next)
	}
	m.matchedIn = view
	if affectsTargets {
		if rematch && next.Regex != "" {
			g.shareMatches(m, matches)
		}
		g.retarget()
	}
	return nil
}

// apply copies the fields that a heartbeat sets.
func (m *Member) apply(h Heartbeat) {
	m.SessionTimeout = h.SessionTimeout
	m.Rack = cmp.Or(h.Rack, m.Rack)
	m.Assignor = cmp.Or(h.Assignor, m.Assignor)
	if h.RebalanceTimeout >= 0 {
		m.RebalanceTimeout = h.RebalanceTimeout
	}
	if h.Names != nil {
		m.Names = h.Names
	}
	if h.Regex != nil {
		m.Regex = *h.Regex
	}
}

// settings holds the fields of a member that must be stored, but that no target depends on.
type settings struct {
	session, rebalance time.Duration
	rack, regex        string
}

func (m *Member) settings() settings {
	return settings{m.SessionTimeout, m.RebalanceTimeout, m.Rack, m.Regex}
}

func (g *Group) errTooLarge() *errcode.Error {
	return errcode.New(errcode.GroupMaxSizeReached, "the group's subscriptions and assignments would exceed %d bytes", g.Limits.Bytes)
}

// leave removes a member, or keeps the partitions of a static one for its return.
func (g *Group) leave(now time.Time, m *member, epoch int32) {
	if epoch == LeaveEpoch || m.InstanceID == "" {
		g.remove(m)
		return
	}
	next := m.Member
	next.Status = Away
	next.hold(m.Assigned, nil, g.topics)
	g.update(m, next)
	g.releaseOutsideTarget(m)
	m.expires = now.Add(m.SessionTimeout)
}
