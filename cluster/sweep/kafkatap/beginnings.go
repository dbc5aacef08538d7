// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Beginnings records where a trial's groups have begun to read. It is safe for concurrent use.
//
// In production a group has offsets, except at its first deployment. In a trial it has none, so a consumer that
// starts at the end would skip records if it crashed before its first commit. Therefore, if a group has read a
// topic from offset 0 in the first trial and has committed there, later trials report 0 for a missing offset.
// A group that never commits, or has a new name at each start, gets no such help in production, and none here.
type Beginnings struct {
	mu      sync.Mutex
	lowest  map[position]int64 // the lowest offset that the group has fetched
	commits map[subscription]bool
}

// subscription is a topic that a group reads.
type subscription struct{ group, topic string }

// NewBeginnings returns an empty record.
func NewBeginnings() *Beginnings {
	return &Beginnings{lowest: map[position]int64{}, commits: map[subscription]bool{}}
}

func (b *Beginnings) noteFetch(p position, offset int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if lowest, ok := b.lowest[p]; !ok || offset < lowest {
		b.lowest[p] = offset
	}
}

func (b *Beginnings) noteCommit(group, topic string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.commits[subscription{group, topic}] = true
}

// atZero reports whether a group has committed in a topic, and has read all its partitions from offset 0.
// Another offset would not hold for the next trial, whose setup may choose other partitions for its records.
func (b *Beginnings) atZero(group, topic string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	var fetched bool
	for p, lowest := range b.lowest {
		if p.group != group || p.topic != topic {
			continue
		}
		if lowest != 0 {
			return false
		}
		fetched = true
	}
	return fetched && b.commits[subscription{group, topic}]
}

// supplyOffsets fills in the missing offsets of an OffsetFetch, and reports whether it has changed the response.
func (t *Tap) supplyOffsets(request kmsg.Request, response kmsg.Response) (changed bool) {
	res, ok := response.(*kmsg.OffsetFetchResponse)
	if !ok {
		return false
	}
	req, _ := request.(*kmsg.OffsetFetchRequest)
	supply := func(p position, errorCode int16, offset *int64) {
		if errorCode != 0 {
			return
		}
		t.noteAsker(p)
		switch {
		case *offset >= 0:
			t.observer.Note(fmt.Sprintf("the group %s resumes %s/%d at offset %d", p.group, p.topic, p.number, *offset))
		case t.first != nil && t.first.atZero(p.group, p.topic):
			*offset, changed = 0, true
			t.observer.Note(fmt.Sprintf("the group %s begins %s/%d at offset 0, as in the first trial", p.group, p.topic, p.number))
		default:
			t.observer.Note(fmt.Sprintf("the group %s has no offset in %s/%d, so auto.offset.reset decides", p.group, p.topic, p.number))
		}
	}
	for _, topic := range res.Topics { // before version 8
		for i, p := range topic.Partitions {
			supply(position{req.Group, partition{topic.Topic, p.Partition}}, p.ErrorCode, &topic.Partitions[i].Offset)
		}
	}
	for _, group := range res.Groups {
		for _, topic := range group.Topics {
			name := t.topic(topic.Topic, topic.TopicID)
			for i, p := range topic.Partitions {
				supply(position{group.Group, partition{name, p.Partition}}, p.ErrorCode, &topic.Partitions[i].Offset)
			}
		}
	}
	return changed
}

// noteAsker attributes the later fetches of a partition to a group. A fetch names no group itself.
func (t *Tap) noteAsker(p position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.askers[p.partition], p.group) {
		t.askers[p.partition] = append(t.askers[p.partition], p.group)
	}
}

// noteCommit records the offsets of a request that has succeeded, if it is a commit.
func (t *Tap) noteCommit(request kmsg.Request) {
	req, ok := request.(*kmsg.OffsetCommitRequest)
	if !ok {
		return
	}
	for _, topic := range req.Topics {
		name := t.topic(topic.Topic, topic.TopicID)
		t.seen.noteCommit(req.Group, name)
		t.mu.Lock()
		for _, p := range topic.Partitions {
			t.committed[position{req.Group, partition{name, p.Partition}}] = p.Offset
		}
		t.mu.Unlock()
	}
}
