// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind is what an operation does.
type Kind string

// The kinds of operation.
const (
	Publish Kind = "publish" // a batch for a stream or a queue, or a call
	Put     Kind = "put"     // any write to a cache
	Get     Kind = "get"     // a read of a cache, or of a call's outcome
	Deliver Kind = "deliver" // records for a subscription, a watch or a consumer
	Ack     Kind = "ack"     // the acknowledgement of messages, or a reply
	Commit  Kind = "commit"  // the move of a cursor
)

// AnyShard is the shard of a [Point] that names none.
const AnyShard = -1

// Point is the moment before or after an operation. Before it, the broker has not seen the request.
// After it, the broker has succeeded, and the application has not seen the response.
type Point struct {
	After bool
	Kind  Kind
	// Log is the log's name, which is a full name outside the default namespace.
	Log string
	// Shard is that of a delivery, and otherwise [AnyShard].
	Shard int
}

// String returns the text that [ParsePoint] reads, such as "after deliver mail/0".
func (p Point) String() string {
	text := "before "
	if p.After {
		text = "after "
	}
	text += string(p.Kind) + " " + p.Log
	if p.Shard != AnyShard {
		text += "/" + strconv.Itoa(p.Shard)
	}
	return text
}

// Matches reports whether an event at other is at p too.
func (p Point) Matches(other Point) bool {
	if p.Shard == AnyShard {
		other.Shard = AnyShard
	}
	return p == other
}

// ParsePoint reads a point and the number of an occurrence, as in "before ack mail #2". The number is
// optional, and its default is 1. So is the shard of a delivery.
func ParsePoint(text string) (p Point, occurrence int, err error) {
	words := strings.Fields(text)
	occurrence = 1
	if len(words) == 4 {
		number, marked := strings.CutPrefix(words[3], "#")
		if occurrence, err = strconv.Atoi(number); err != nil || !marked || occurrence < 1 {
			return p, 0, fmt.Errorf("occurrence %.40q: want #1 or higher", words[3])
		}
		words = words[:3]
	}
	if len(words) != 3 || (words[0] != "before" && words[0] != "after") {
		return p, 0, fmt.Errorf(`%.80q: want before or after, an operation and a log, as in "before ack mail #2"`, text)
	}
	p = Point{After: words[0] == "after", Kind: Kind(words[1]), Log: words[2], Shard: AnyShard}
	if !slices.Contains([]Kind{Publish, Put, Get, Deliver, Ack, Commit}, p.Kind) {
		return p, 0, fmt.Errorf("operation %.40q: want publish, put, get, deliver, ack or commit", p.Kind)
	}
	if p.Kind == Deliver && !p.After {
		return p, 0, fmt.Errorf(`%.80q: a delivery has no request, so use "after"`, text)
	}
	// A name has no slash and a full name has two, so an odd one precedes a shard.
	if last := strings.LastIndexByte(p.Log, '/'); strings.Count(p.Log, "/")%2 == 1 {
		shard, err := strconv.ParseUint(p.Log[last+1:], 10, 16)
		if err != nil || p.Kind != Deliver {
			return p, 0, fmt.Errorf("log %.80q: want NAME or TENANT/NAMESPACE/NAME, and for a delivery an optional /SHARD", p.Log)
		}
		p.Log, p.Shard = p.Log[:last], int(shard)
	}
	p.Log = ShortName(p.Log)
	return p, occurrence, nil
}

// ShortName returns a log's full name as a [Point] has it.
func ShortName(full string) string { return strings.TrimPrefix(full, "default/default/") }

// Event is an operation that has reached a [Point].
type Event struct {
	Point
	// Alias is another log by which a fault may name the operation. It may be empty.
	Alias string
	// TTLs lists the distinct TTLs of a write's records.
	TTLs []time.Duration
	// IDs lists the dedup ids of a write's records.
	IDs []DedupID
	// Compactable is set for a write to a cache or a queue on disk.
	Compactable bool
	// Effect is set for the write of a processor's effects.
	Effect bool
	// Upkeep is set for what a processor does on a timer, such as the renewal of its locks. It is no operation
	// of the application, so an observer must not count it.
	Upkeep bool
	// Kafka is set for a Kafka client's operation.
	Kafka bool
	// Refusable is set if the tap can make the request fail.
	Refusable bool
	// Redundant is set for a commit that moves no offset.
	Redundant bool
	// Detail describes the operation's records or offsets for a person. It may be empty.
	Detail string
	// Remedy names a setting that the client lacks, and that would protect this operation. It may be empty.
	Remedy string
}

// DedupID is what makes a record of a log the duplicate of another.
type DedupID struct{ ID, Key string }

// CanBeUnknown reports whether the client can be given an error of the class unknown. Kafka has no such error.
func (e Event) CanBeUnknown() bool { return !e.Kafka && (e.Kind == Publish || e.Kind == Put) }

// Decision is what happens to an operation. The zero value lets it pass.
type Decision struct {
	// Drop discards the request or the response, and ends its connection.
	Drop bool
	// Unknown discards it, and reports an unknown outcome. It requires [Event.CanBeUnknown].
	// For an [Event.Effect], it is the same as Drop.
	Unknown bool
	// Refuse makes the request fail without an effect. It requires [Event.Refusable].
	Refuse bool
	// Until holds a delivery and its shard's later ones until the channel is closed. Other shards continue.
	Until <-chan struct{}
}

// Reader is a consumer group, a durable subscription, a processor or a Kafka group. The zero value is a reader
// without a stored position.
type Reader struct {
	Kind string // as in control.ConsumerLag
	Log  string // empty for a Kafka group, which may read several, and for a processor
	Name string
}

// Observer watches and steers the operations of one tap. Its methods are called concurrently.
type Observer interface {
	// Connected reports a new connection.
	Connected()
	// Reading reports that the application has begun to read.
	Reading(Reader)
	// Intercept decides on an operation. While it blocks, the lane's later frames in that direction wait.
	Intercept(Event) Decision
}
