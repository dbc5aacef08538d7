// SPDX-License-Identifier: Apache-2.0

package assignor

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
)

// pool holds the partitions of the topics that have the same subscribers. Any of those members can
// take any of them. If all members subscribe alike, there is one pool.
type pool struct {
	topics  []string
	members []int               // indexes of the subscribers, ascending
	given   map[int][]Partition // by member; the last one moves first
}

// loads holds the number of partitions of each member, over all pools.
type loads []int

// assignUniform spreads the partitions evenly, and moves as few as it can:
//
//  1. Members keep the partitions that they have and still subscribe to.
//  2. Each other partition goes to its subscriber with the fewest.
//  3. While a member has two more than another that could take one of them, one moves.
//
// Each move lowers the sum of the squared loads, so step 3 ends.
func assignUniform(members []Member, sizes map[string]int) [][]Partition {
	pools, byTopic := newPools(members)
	load := make(loads, len(members))
	kept := map[Partition]bool{}
	for i, m := range members {
		// In this order, a member gives up partitions of all its topics rather than one whole topic.
		byIndex := slices.SortedStableFunc(slices.Values(m.Assigned), func(a, b Partition) int { return cmp.Compare(a.Index, b.Index) })
		for _, partition := range byIndex {
			p := byTopic[partition.Topic]
			if p != nil && p.includes(i) && int(partition.Index) < sizes[partition.Topic] {
				p.give(i, partition, load)
				kept[partition] = true
			}
		}
	}
	for _, p := range pools {
		p.giveRest(sizes, kept, load)
	}
	for moved := true; moved; {
		moved = false
		for _, p := range pools {
			moves := p.balance(load)
			moved = moved || moves > 0
		}
	}
	result := make([][]Partition, len(members))
	for _, p := range pools {
		for member, partitions := range p.given {
			result[member] = append(result[member], partitions...)
		}
	}
	return result
}

// newPools returns the pools, also by topic. Those with the fewest subscribers come first, because
// their partitions have the least choice.
func newPools(members []Member) (pools []*pool, byTopic map[string]*pool) {
	byTopic = map[string]*pool{}
	bySubscribers := map[string]*pool{}
	all := subscribers(members)
	for _, topic := range slices.Sorted(maps.Keys(all)) {
		var key []byte
		for _, member := range all[topic] {
			key = binary.AppendUvarint(key, uint64(member))
		}
		p := bySubscribers[string(key)]
		if p == nil {
			p = &pool{members: all[topic], given: map[int][]Partition{}}
			bySubscribers[string(key)] = p
			pools = append(pools, p)
		}
		p.topics = append(p.topics, topic)
		byTopic[topic] = p
	}
	slices.SortStableFunc(pools, func(a, b *pool) int { return cmp.Compare(len(a.members), len(b.members)) })
	return pools, byTopic
}

func (p *pool) includes(member int) bool {
	_, found := slices.BinarySearch(p.members, member)
	return found
}

func (p *pool) give(member int, partition Partition, load loads) {
	p.given[member] = append(p.given[member], partition)
	load[member]++
}

// giveRest assigns the partitions that no member has kept.
func (p *pool) giveRest(sizes map[string]int, kept map[Partition]bool, load loads) {
	for _, topic := range p.topics {
		for index := range int32(sizes[topic]) {
			if partition := (Partition{topic, index}); !kept[partition] {
				p.give(p.lightest(load), partition, load)
			}
		}
	}
}

// lightest returns the first subscriber with the fewest partitions.
func (p *pool) lightest(load loads) int {
	return slices.MinFunc(p.members, func(a, b int) int { return load[a] - load[b] })
}

// heaviest returns the first subscriber with the most partitions, among those that have one of this
// pool. It returns -1 if the pool is empty.
func (p *pool) heaviest(load loads) int {
	found := -1
	for _, member := range p.members {
		if (found < 0 || load[member] > load[found]) && len(p.given[member]) > 0 {
			found = member
		}
	}
	return found
}

// balance moves partitions until no move within the pool helps, and returns the number of moves.
func (p *pool) balance(load loads) (moves int) {
	for ; ; moves++ {
		from, to := p.heaviest(load), p.lightest(load)
		if from < 0 || load[from]-load[to] < 2 {
			return moves
		}
		last := len(p.given[from]) - 1
		p.give(to, p.given[from][last], load)
		p.given[from] = p.given[from][:last]
		load[from]--
	}
}
