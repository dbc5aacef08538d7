// SPDX-License-Identifier: Apache-2.0

package topichistory

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"margay.dev/cluster/internal/history"
)

// Check compares the first n events with the stored records, which must have been read after those
// events, in each partition's order. It reports:
//
//   - an acknowledged or delivered record that is not stored at its position;
//   - a record that no producer wrote, or that is stored more often than [History.Begin] allows;
//   - a producer whose acknowledged offsets are not in the order of its writes;
//   - a consumer that passed a stored record, or received one again after committing it.
//
// It does not require that a consumer has reached the end.
func (h *History) Check(n int, stored []Record) []history.Violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := newChecker(h, stored)
	for _, e := range h.events[:n] {
		if e.kind == committed {
			c.committed[clientRecord{e.client, e.Record}] = true
			continue
		}
		if !c.observe(e) {
			continue
		}
		if e.kind == delivered {
			c.deliver(e)
		} else {
			c.acknowledgements = append(c.acknowledgements, e)
		}
	}
	c.checkOrder()
	c.checkCopies()
	return c.found
}

// cursor names one client in one partition.
type cursor struct {
	client    string
	partition int32
}

type clientRecord struct {
	client string
	Record
}

type partitionKey struct {
	partition int32
	key       string
}

// checker is the state of [History.Check].
type checker struct {
	*History
	stored map[int32][]Record
	newest map[partitionKey]int64 // the offset of each key's last stored record
	// values holds the stored records, and those that clients observed before compaction removed them.
	values map[Position]string

	inNewTopic       map[cursor]bool
	next             map[cursor]int // index in stored of the first record that was not delivered
	committed        map[clientRecord]bool
	acknowledgements []event
	found            []history.Violation
}

func newChecker(h *History, stored []Record) *checker {
	c := &checker{
		History: h, stored: map[int32][]Record{}, newest: map[partitionKey]int64{}, values: map[Position]string{},
		inNewTopic: map[cursor]bool{}, next: map[cursor]int{}, committed: map[clientRecord]bool{},
	}
	for _, r := range stored {
		c.stored[r.Partition] = append(c.stored[r.Partition], r)
		c.newest[partitionKey{r.Partition, r.Key}] = r.Offset
		c.values[r.Position] = r.Value
	}
	return c
}

func (c *checker) report(kind history.Kind, at Position, format string, args ...any) {
	c.found = append(c.found, history.Violation{
		Kind: kind, Shard: history.Shard{Log: c.Topic, Number: uint32(at.Partition)}, Offset: uint64(at.Offset),
		Detail: fmt.Sprintf(format, args...),
	})
}

// observe checks that the topic holds the record of an acknowledgement or delivery. It reports
// whether the record belongs to the topic.
func (c *checker) observe(e event) bool {
	who := cursor{e.client, e.Partition}
	missing, changed, verb := history.Lost, history.Altered, "was acknowledged to"
	if e.kind == delivered {
		missing, changed, verb = history.Vanished, history.Disagree, "was delivered to"
	}
	switch value, exists := c.values[e.Position]; {
	case exists && value == e.Value:
		c.inNewTopic[who] = true
		return true
	case c.recreated && !c.inNewTopic[who]:
		// The client's broker may not have known of the deletion yet.
	case exists:
		c.report(changed, e.Position, "%.40q %s %s, but the offset holds %.40q", e.Value, verb, e.client, value)
	case c.Compacted && c.newest[partitionKey{e.Partition, e.Key}] > e.Offset:
		c.values[e.Position] = e.Value
		return true
	default:
		c.report(missing, e.Position, "%.40q %s %s, but is not stored", e.Value, verb, e.client)
	}
	return false
}

func (c *checker) deliver(e event) {
	if c.committed[clientRecord{e.client, e.Record}] {
		c.report(history.Repeated, e.Position, "%s received %.40q again after committing it", e.client, e.Value)
	}
	who, stored := cursor{e.client, e.Partition}, c.stored[e.Partition]
	next := c.next[who]
	if next < len(stored) && stored[next].Offset < e.Offset {
		c.report(history.Skipped, stored[next].Position, "%s passed the records from here to offset %d", e.client, e.Offset-1)
	}
	for next < len(stored) && stored[next].Offset <= e.Offset {
		next++
	}
	c.next[who] = next
}

// checkOrder judges only acknowledged offsets. A request that a producer has abandoned and sent
// again can store its copy at any later time.
func (c *checker) checkOrder() {
	slices.SortFunc(c.acknowledgements, func(a, b event) int {
		return cmp.Compare(c.writes[a.Value].number, c.writes[b.Value].number)
	})
	previous := map[cursor]event{}
	for _, e := range c.acknowledgements {
		who := cursor{e.client, e.Partition}
		if before, ok := previous[who]; ok && before.Offset > e.Offset {
			c.report(history.ProducerOrder, e.Position, "%s wrote %.40q after %.40q, which is at offset %d",
				e.client, e.Value, before.Value, before.Offset)
		}
		previous[who] = e
	}
}

func (c *checker) checkCopies() {
	copies := map[string]int{}
	for _, at := range slices.SortedFunc(maps.Keys(c.values), comparePositions) {
		value := c.values[at]
		copies[value]++
		switch w := c.writes[value]; {
		case w == nil:
			c.report(history.Phantom, at, "no producer wrote %.40q", value)
		case w.idempotent && copies[value] > 1:
			c.report(history.Twice, at, "copy %d of %.40q, whose producer is idempotent", copies[value], value)
		case copies[value] > w.sends:
			c.report(history.Twice, at, "copy %d of %.40q, of which its producer sent %d", copies[value], value, w.sends)
		}
	}
}

func comparePositions(a, b Position) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
}
