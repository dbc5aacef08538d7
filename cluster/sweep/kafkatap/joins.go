// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchLimit bounds the wait for a member's first fetch. An application may keep a partition paused.
const fetchLimit = 10 * time.Second

// join is a member's way from its request to join a group to its first fetch of each assigned partition.
// A consumer that starts at the end misses the records that are published before that fetch.
type join struct {
	unfetched map[partition]bool // nil until the assignment
	limit     *time.Timer
	done      func() // ends the observer's wait; it may be called twice
}

func (t *Tap) beginJoin(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renewJoin(group)
}

// renewJoin returns the group's join, with a new limit. The caller holds the mutex.
func (t *Tap) renewJoin(group string) *join {
	j := &join{done: t.observer.Rebalancing()}
	j.limit = time.AfterFunc(fetchLimit, j.done)
	if previous := t.joins[group]; previous != nil {
		t.endJoin(group)
	}
	t.joins[group] = j
	return j
}

// endJoin ends the wait for a group. The caller holds the mutex.
func (t *Tap) endJoin(group string) {
	t.joins[group].limit.Stop()
	t.joins[group].done()
	delete(t.joins, group)
}

func (t *Tap) abandonJoins() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for group := range t.joins {
		t.endJoin(group)
	}
}

// noteAssignment begins the wait for the fetches of the partitions that a response assigns.
func (t *Tap) noteAssignment(request kmsg.Request, response kmsg.Response) {
	switch res := response.(type) {
	case *kmsg.JoinGroupResponse:
		req, _ := request.(*kmsg.JoinGroupRequest)
		t.beginJoin(req.Group) // the rebalance may have outlasted the limit
	case *kmsg.SyncGroupResponse:
		if res.ErrorCode != 0 {
			return
		}
		req, _ := request.(*kmsg.SyncGroupRequest)
		var assignment kmsg.ConsumerMemberAssignment
		if assignment.ReadFrom(res.MemberAssignment) != nil { // it is empty, or not a consumer's
			assignment.Topics = nil
		}
		assigned := map[string][]int32{}
		for _, topic := range assignment.Topics {
			assigned[topic.Topic] = topic.Partitions
		}
		t.assign(req.Group, assigned)
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if res.Assignment == nil {
			return
		}
		req, _ := request.(*kmsg.ConsumerGroupHeartbeatRequest)
		assigned := map[string][]int32{}
		for _, topic := range res.Assignment.Topics {
			assigned[t.topic("", topic.TopicID)] = topic.Partitions
		}
		t.assign(req.Group, assigned)
	}
}

func (t *Tap) assign(group string, assigned map[string][]int32) {
	unfetched := map[partition]bool{}
	var names []string
	for _, topic := range slices.Sorted(maps.Keys(assigned)) {
		for _, number := range assigned[topic] {
			unfetched[partition{topic, number}] = true
			names = append(names, fmt.Sprintf("%s/%d", topic, number))
		}
	}
	t.observer.Note(fmt.Sprintf("joins the group %s, and is assigned %v", group, names))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renewJoin(group).unfetched = unfetched
	if len(unfetched) == 0 {
		t.endJoin(group)
	}
}

// noteFetch records where the groups read, and ends the joins that a fetch completes.
func (t *Tap) noteFetch(req *kmsg.FetchRequest) {
	offsets := map[partition]int64{}
	for _, topic := range req.Topics {
		for _, p := range topic.Partitions {
			offsets[partition{t.topic(topic.Topic, topic.TopicID), p.Partition}] = p.FetchOffset
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for p, offset := range offsets {
		t.fetched[p] = true
		for _, group := range t.askers[p] {
			t.seen.noteFetch(position{group, p}, offset)
		}
	}
	for group, j := range t.joins {
		maps.DeleteFunc(j.unfetched, func(p partition, _ bool) bool {
			_, named := offsets[p]
			implied := req.SessionEpoch > 0 && t.fetched[p] // an incremental fetch names only changes
			// An assignment has no name for a topic whose id the client has yet to look up.
			return named || implied || p.topic == ""
		})
		if j.unfetched != nil && len(j.unfetched) == 0 {
			t.endJoin(group)
		}
	}
}
