// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"margay.dev/kafka/internal/catalog"
	"margay.dev/wire/batch"
)

// maxPositions limits the partitions, and separately the topics, that a connection remembers.
const maxPositions = 16_384

// span is the offsets of a log at which a consumer may continue after its last fetch.
type span struct {
	log      batch.LogID
	from, to uint64 // both inclusive
}

func (s span) holds(offset uint64) bool { return offset >= s.from && offset <= s.to }

// positions remembers from which log a connection has its offsets, because most requests name only a
// topic. Its zero value is empty. The connection's responder owns it.
//
// An offset is refused only on evidence, and only once. A consumer that is refused wrongly may skip
// records by its reset policy, and one that is refused repeatedly could never seek to that offset.
type positions struct {
	fetched map[catalog.PartitionName]span
	learned map[string]batch.LogID // by topic, the log of the last offset that the connection saw
}

// served records a fetch.
func (p *positions) served(name catalog.PartitionName, s span) {
	putBounded(&p.fetched, name, s)
	p.learn(name.Topic, s.log)
}

// listed records an offset from ListOffsets. The consumer may start there, even if it had reached the
// same offset in an earlier log.
func (p *positions) listed(name catalog.PartitionName, log batch.LogID, offset uint64) {
	if s, ok := p.fetched[name]; ok && s.log != log && s.holds(offset) {
		delete(p.fetched, name)
	}
	p.learn(name.Topic, log)
}

// dropStale reports whether a fetch at offset continues in a log other than current, and if so forgets
// that position. current is zero if the topic is gone.
func (p *positions) dropStale(name catalog.PartitionName, current batch.LogID, offset uint64) bool {
	s, ok := p.fetched[name]
	if !ok || s.log == current || offset == 0 || !s.holds(offset) { // offset 0 skips nothing
		return false
	}
	delete(p.fetched, name)
	return true
}

// learn records that the connection now uses the offsets of a log. It reports whether the earlier ones
// under that name came from another log.
func (p *positions) learn(topicName string, log batch.LogID) (replaced bool) {
	before, known := p.learned[topicName]
	if before != log {
		putBounded(&p.learned, topicName, log)
	}
	return known && before != log
}

// putBounded stores an entry. If the map has maxPositions others, it drops an arbitrary one.
func putBounded[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
	if len(*m) <= maxPositions {
		return
	}
	for other := range *m {
		if other != key {
			delete(*m, other)
			return
		}
	}
}
