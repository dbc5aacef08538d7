// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

const (
	session   = 10 * time.Second
	rebalance = time.Minute
	gathering = 250 * time.Millisecond
)

// rig runs a group in virtual time, and keeps what the group asks to store.
type rig struct {
	*Group
	t      *testing.T
	now    time.Time
	ids    int
	stored []byte
}

// client is a member with its latest responses, which are nil while it waits.
type client struct {
	Identity
	protocols []Protocol
	joined    *JoinResult
	synced    *SyncResult
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, now: time.Unix(1e9, 0), stored: []byte("{}")}
	r.Group = Restore(r.now, Membership{})
	r.Limits = Limits{Members: 100, Bytes: 1 << 20}
	return r
}

func protocols(topic string, names ...string) (all []Protocol) {
	for _, name := range names {
		all = append(all, Protocol{name, (&kmsg.ConsumerMemberMetadata{Topics: []string{topic}}).AppendTo(nil)})
	}
	return all
}

func newClient(instance string) *client {
	return &client{InstanceID: instance, protocols: protocols("t", "range")}
}

func (r *rig) request(c *client) JoinRequest {
	r.ids++
	m := Member{ID: c.ID, InstanceID: c.InstanceID, SessionTimeout: session, RebalanceTimeout: rebalance, Protocols: c.protocols}
	return JoinRequest{Member: m, ProtocolType: ConsumerProtocol, NewID: fmt.Sprint("m", r.ids), InitialDelay: gathering}
}

func (r *rig) send(c *client, request JoinRequest) {
	r.Join(r.now, request, func(result JoinResult) { c.joined, c.ID, c.Generation = &result, result.MemberID, result.Generation })
}

func (r *rig) join(clients ...*client) {
	for _, c := range clients {
		c.joined = nil
		r.send(c, r.request(c))
	}
}

// sync assigns each member its own id.
func (r *rig) sync(clients ...*client) {
	for _, c := range clients {
		request := SyncRequest{Identity: c.Identity, Assignments: map[string][]byte{}}
		for _, m := range c.joined.Members {
			request.Assignments[m.ID] = []byte(m.ID)
		}
		c.synced = nil
		r.Sync(r.now, request, func(result SyncResult) { c.synced = &result })
	}
}

// wait passes time, while the given clients send heartbeats.
func (r *rig) wait(d time.Duration, alive ...*client) {
	r.t.Helper()
	for end := r.now.Add(d); r.now.Before(end); {
		r.now = slices.MinFunc([]time.Time{end, r.now.Add(time.Second)}, time.Time.Compare)
		for _, c := range alive {
			r.Heartbeat(r.now, c.Identity)
		}
		r.Tick(r.now)
		if members, _ := r.Size(); members > 0 && !r.Due().After(r.now) {
			r.t.Fatalf("a group with members is due at %v, and it is %v", r.Due(), r.now)
		}
	}
}

func (r *rig) form(clients ...*client) {
	r.t.Helper()
	r.join(clients...)
	r.wait(gathering)
	r.sync(clients...)
	r.expect(Stable, len(clients))
}

func (r *rig) save() {
	if m := r.Unsaved(); m != nil {
		r.stored, _ = json.Marshal(m)
	}
}

func (r *rig) failOver() {
	r.t.Helper()
	r.save()
	var m Membership
	if err := json.Unmarshal(r.stored, &m); err != nil {
		r.t.Fatal(err)
	}
	limits := r.Limits
	r.Group = Restore(r.now, m)
	r.Limits = limits
}

func (r *rig) expect(state string, members int) {
	r.t.Helper()
	if r.State() != state || r.Len() != members {
		r.t.Fatalf("the group is %s with %d members, want %s with %d", r.State(), r.Len(), state, members)
	}
}

func (r *rig) code(what string, got, want int16) {
	r.t.Helper()
	if got != want {
		r.t.Errorf("%s: got code %d, want %d", what, got, want)
	}
}

func TestClientsThatStartTogetherShareOneGeneration(t *testing.T) {
	r, a, b := newRig(t), newClient(""), newClient("")
	r.join(a)
	r.wait(gathering / 2)
	r.join(b)
	if r.wait(gathering / 2); a.joined != nil {
		t.Fatal("the first member did not wait for others")
	}
	r.wait(gathering / 2)
	if a.Generation != 1 || b.Generation != 1 || b.joined.Leader != a.ID || len(a.joined.Members) != 2 || b.joined.Members != nil {
		t.Fatalf("leader: %+v, follower: %+v", a.joined, b.joined)
	}
	if r.sync(b); b.synced != nil || r.Unsaved() != nil {
		t.Fatal("a follower's sync did not wait for the leader's")
	}
	r.code("commit before the sync", r.MayCommit(r.now, b.Identity), errcode.RebalanceInProgress)
	if r.sync(a); string(a.synced.Assignment) != a.ID || string(b.synced.Assignment) != b.ID {
		t.Fatalf("assignments: %+v, %+v", a.synced, b.synced)
	}
	if m := r.Unsaved(); m == nil || !reflect.DeepEqual(*m, r.Current()) {
		t.Errorf("to store: %+v", m)
	}
}

func TestNewMemberStartsRebalanceAndOldGenerationIsRefused(t *testing.T) {
	r, a, b := newRig(t), newClient(""), newClient("")
	r.form(a)
	old := a.Identity
	r.join(b)
	r.code("heartbeat", r.Heartbeat(r.now, old), errcode.RebalanceInProgress)
	r.code("last commit", r.MayCommit(r.now, old), errcode.None)
	r.form(a, b)
	r.code("old heartbeat", r.Heartbeat(r.now, old), errcode.IllegalGeneration)
	r.code("old commit", r.MayCommit(r.now, old), errcode.IllegalGeneration)
	r.code("unknown member", r.MayCommit(r.now, Identity{ID: "x", Generation: a.Generation}), errcode.UnknownMemberID)
	r.code("commit from outside", r.MayCommit(r.now, Identity{Generation: -1}), errcode.UnknownMemberID)
	r.code("leave", r.Leave(r.now, a.Identity), errcode.None)
	r.code("leave", r.Leave(r.now, b.Identity), errcode.None)
	r.expect(Empty, 0)
	r.code("commit from outside an empty group", r.MayCommit(r.now, Identity{Generation: -1}), errcode.None)
	r.code("commit after leaving", r.MayCommit(r.now, a.Identity), errcode.UnknownMemberID)
}

func TestOnlyLeaderOrChangedMemberCausesRebalanceByJoining(t *testing.T) {
	r, a, b := newRig(t), newClient(""), newClient("")
	r.form(a, b)
	r.join(b)
	r.expect(Stable, 2)
	r.join(a)
	r.expect(Preparing, 2)
	r.join(b)
	r.sync(a, b)
	b.protocols = protocols("other", "range")
	r.join(b)
	r.expect(Preparing, 2)
}

func TestTimeoutsRemoveMembers(t *testing.T) {
	r, a, b, c := newRig(t), newClient(""), newClient(""), newClient("")
	r.form(a, b, c)
	r.wait(session-time.Second, a, b)
	r.expect(Stable, 3)
	r.wait(time.Second, a, b)
	r.expect(Preparing, 2) // c is silent

	r.join(b)
	r.wait(rebalance-time.Second, a) // b waits for longer than its session
	r.expect(Preparing, 2)
	r.wait(time.Second, a)
	r.expect(Completing, 1) // a is alive, but does not join

	d := newClient("")
	r.join(d, b)
	r.sync(d)
	r.wait(rebalance, b)
	r.expect(Preparing, 1) // the leader b is alive, but does not sync
	r.code("the waiting sync", d.synced.Code, errcode.RebalanceInProgress)
}

func TestOfferedIDsExpireAndCountTowardsTheLimit(t *testing.T) {
	r, a, b := newRig(t), newClient(""), newClient("")
	r.Limits.Members = 1
	first := func(c *client) int16 {
		c.ID = ""
		request := r.request(c)
		request.Confirm = true
		r.send(c, request)
		return c.joined.Code
	}
	r.code("first join", first(a), errcode.MemberIDRequired)
	r.code("second client", first(b), errcode.GroupMaxSizeReached)
	r.expect(Empty, 0)
	r.wait(session)
	r.join(a)
	r.code("expired id", a.joined.Code, errcode.UnknownMemberID)
	r.code("first join", first(b), errcode.MemberIDRequired)
	r.form(b)
}

func TestInvalidJoinsLeaveTheGroupAlone(t *testing.T) {
	r := newRig(t)
	r.form(newClient(""))
	for name, c := range map[string]struct {
		change func(*JoinRequest)
		want   int16
	}{
		"short session":  {func(j *JoinRequest) { j.SessionTimeout = 0 }, errcode.InvalidSessionTimeout},
		"long session":   {func(j *JoinRequest) { j.SessionTimeout = time.Hour }, errcode.InvalidSessionTimeout},
		"other type":     {func(j *JoinRequest) { j.ProtocolType = "connect" }, errcode.InconsistentGroupProtocol},
		"no protocol":    {func(j *JoinRequest) { j.Protocols = nil }, errcode.InconsistentGroupProtocol},
		"other protocol": {func(j *JoinRequest) { j.Protocols = protocols("t", "sticky") }, errcode.InconsistentGroupProtocol},
		"instance id":    {func(j *JoinRequest) { j.InstanceID = "\xff" }, errcode.InvalidRequest},
		"unknown id":     {func(j *JoinRequest) { j.ID = "x" }, errcode.UnknownMemberID},
		"too large":      {func(j *JoinRequest) { j.Protocols[0].Metadata = make([]byte, 1<<20) }, errcode.GroupMaxSizeReached},
	} {
		b := newClient("")
		request := r.request(b)
		c.change(&request)
		r.send(b, request)
		r.code(name, b.joined.Code, c.want)
		r.expect(Stable, 1)
	}
}

func TestOversizedAssignmentIsRefused(t *testing.T) {
	r, a := newRig(t), newClient("")
	r.join(a)
	r.wait(gathering)
	r.Sync(r.now, SyncRequest{Identity: a.Identity, Assignments: map[string][]byte{a.ID: make([]byte, 1<<20)}}, func(s SyncResult) { a.synced = &s })
	r.code("sync", a.synced.Code, errcode.GroupMaxSizeReached)
	r.expect(Preparing, 1)
}

func TestMajorityChoosesAmongCommonProtocols(t *testing.T) {
	r := newRig(t)
	a := &client{protocols: protocols("t", "rare", "range", "sticky")}
	r.form(a, &client{protocols: protocols("t", "rare", "sticky", "range")}, &client{protocols: protocols("t", "sticky", "range")})
	if a.joined.Protocol != "sticky" {
		t.Errorf("chose %q", a.joined.Protocol)
	}
}

func TestStaticMemberRestartsWithoutRebalanceAndFencesItsPredecessor(t *testing.T) {
	r, a, b, restarted := newRig(t), newClient("a"), newClient("b"), newClient("a")
	r.form(a, b)
	r.save()
	r.join(restarted)
	if restarted.joined.Leader == restarted.ID || restarted.Generation != a.Generation {
		t.Errorf("the restarted leader would assign again: %+v", restarted.joined)
	}
	r.failOver()
	if r.sync(restarted); string(restarted.synced.Assignment) != a.ID {
		t.Errorf("assignment: %+v", restarted.synced)
	}
	r.expect(Stable, 2)
	r.code("heartbeat", r.Heartbeat(r.now, a.Identity), errcode.FencedInstanceID)
	r.code("commit", r.MayCommit(r.now, a.Identity), errcode.FencedInstanceID)
	r.code("removal by an operator", r.Leave(r.now, Identity{InstanceID: "b"}), errcode.None)
	r.expect(Preparing, 1)
}

func TestStaticMemberWithNewTopicsRebalancesAndKeepsItsIDAcrossFailover(t *testing.T) {
	r, a, restarted := newRig(t), newClient("a"), newClient("a")
	r.form(a)
	restarted.protocols = protocols("other", "range")
	r.join(restarted)
	r.expect(Completing, 1)
	r.failOver()
	r.form(restarted)
}

func TestStaticMemberOutlastsRebalanceButNotItsSession(t *testing.T) {
	r, a, b := newRig(t), newClient("a"), newClient("")
	r.form(a, b)
	b.protocols = protocols("other", "range")
	r.join(b)
	r.wait(rebalance, a)
	if r.expect(Completing, 2); b.joined.Leader != b.ID {
		t.Errorf("the absent member leads: %+v", b.joined)
	}
	r.sync(b)
	r.wait(session, b)
	r.expect(Preparing, 1)
}

func TestFailoverRestartsSessionsAndRemembersWhoLeft(t *testing.T) {
	r, a, b := newRig(t), newClient(""), newClient("")
	r.form(a, b)
	r.wait(session - time.Second)
	r.failOver()
	r.wait(session - time.Second)
	r.code("heartbeat", r.Heartbeat(r.now, b.Identity), errcode.None)
	r.Leave(r.now, a.Identity)
	r.failOver()
	r.expect(Preparing, 1)
}

func TestSubscriptionsAndAssignmentsAreDecoded(t *testing.T) {
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 2}}}}
	m := Member{Protocols: protocols("t", "range"), Assignment: assignment.AppendTo(nil)}
	if topics, ok := m.Subscribed("range"); !ok || fmt.Sprint(topics, m.Assigned()) != "[t] map[t:[0 2]]" {
		t.Errorf("got %v, %v and %v", topics, ok, m.Assigned())
	}
	falseLength := []byte{0, 0, 0x7f, 0xff, 0xff, 0xff}
	m = Member{Protocols: []Protocol{{"range", falseLength}}, Assignment: falseLength}
	if _, ok := m.Subscribed("range"); ok || m.Assigned() != nil {
		t.Error("a false length was accepted")
	}
}

// Clients act at random while coordinators fail. The members that may commit must always have their
// assignments from one stored generation, and in the end the group must become stable.
func TestRandomHistoriesKeepOneGeneration(t *testing.T) {
	for seed := range uint64(200) {
		r, random := newRig(t), rand.New(rand.NewPCG(seed, 0))
		clients := []*client{newClient(""), newClient(""), newClient(""), newClient("x"), newClient("y")}
		waiting := map[*client]bool{}
		advance := func(c *client) {
			switch {
			case waiting[c] && (c.joined == nil || (c.joined.Code == errcode.None && c.synced == nil)):
			case c.joined != nil && c.joined.Code == errcode.None && c.synced == nil:
				waiting[c] = true
				r.sync(c)
			case c.synced == nil || c.synced.Code != errcode.None || r.Heartbeat(r.now, c.Identity) != errcode.None:
				if c.joined != nil && c.joined.Code == errcode.FencedInstanceID {
					t.Fatalf("seed %d: the only instance %s is fenced", seed, c.InstanceID)
				}
				if c.joined != nil && c.joined.Code == errcode.UnknownMemberID {
					c.ID = ""
				}
				c.joined, c.synced, waiting[c] = nil, nil, true
				r.Join(r.now, r.request(c), func(j JoinResult) {
					c.joined, c.ID, c.Generation, waiting[c] = &j, j.MemberID, j.Generation, false
				})
			}
		}
		for range 300 {
			i := random.IntN(len(clients))
			switch random.IntN(20) {
			case 0:
				clients[i] = newClient(clients[i].InstanceID)
			case 1:
				r.Leave(r.now, clients[i].Identity)
			case 2:
				r.failOver()
				for _, c := range clients {
					if waiting[c] = false; c.joined == nil && c.InstanceID != "" { // it may have been given an id
						c.ID = ""
					}
				}
			case 3, 4, 5:
				r.wait(time.Duration(random.Int64N(int64(session / 2))))
			default:
				advance(clients[i])
			}
			r.checkInvariants(seed, clients)
		}
		for range 3 * rebalance / time.Second {
			for _, c := range clients {
				advance(c)
			}
			r.wait(time.Second)
		}
		r.expect(Stable, len(clients))
	}
}

func (r *rig) checkInvariants(seed uint64, clients []*client) {
	r.t.Helper()
	r.save()
	bytes := 0
	for _, m := range r.members {
		bytes += m.size() + base64Size(m.Assignment)
	}
	if encoded, _ := json.Marshal(r.Current().Members); bytes != r.bytes || len(encoded) > bytes+len("null") {
		r.t.Fatalf("seed %d: %d bytes are counted, but the members have %d, or %d as JSON", seed, r.bytes, bytes, len(encoded))
	}
	for _, c := range clients {
		_, unknown := r.find(c.Identity)
		assigned := c.synced != nil && c.synced.Code == errcode.None && unknown == errcode.None && c.Generation == r.generation
		if assigned && (r.saved.Generation != c.Generation || r.savedIndex(c.ID) < 0) {
			r.t.Fatalf("seed %d: %s has an assignment of generation %d, but %s is stored", seed, c.ID, c.Generation, r.stored)
		}
	}
}
