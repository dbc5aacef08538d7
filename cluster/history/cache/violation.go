// SPDX-License-Identifier: Apache-2.0

package cache

import "fmt"

// Kind identifies the rule that a history violates.
type Kind uint8

const (
	// Order: a key is not linearizable. Its responses fit no sequential order in which each
	// operation takes effect between its request and its response.
	Order Kind = iota + 1
	// VersionBack: an attempt that began after another was acknowledged got a lower version.
	VersionBack
	// Clash: one version was given to two changes.
	Clash
	// Stored: a value was seen although its response said "certainly not applied".
	Stored
	// Phantom: a value was seen that no client wrote, or a watcher got a change that no client
	// made.
	Phantom
	// Altered: a version was seen with another value, key or kind than it has.
	Altered
	// Twice: one attempt was stored more than once.
	Twice
	// Condition: an attempt got a conflict that names the version it required.
	Condition
	// Early: a value expired before its deadline, or without having one.
	Early
	// Missed: a watcher skipped a change.
	Missed
	// Repeated: a watcher got a change again, or one from before its position.
	Repeated
	// Unmarked: a watcher's snapshot was not marked as complete before changes came, or at all.
	Unmarked
	// Snapshot: a watcher's snapshot is older than where its changes begin.
	Snapshot
	// Folded: a watcher's events add up to a different state than the store had at that offset.
	Folded
	// Undecided: the search for an order ran out of steps, so the key is neither valid nor invalid.
	Undecided
	// Unusable: the history itself cannot be judged.
	Unusable
)

// kinds holds each kind's name and the guarantee of docs/guarantees.md that it breaks.
var kinds = [...]struct{ name, guarantee string }{
	Order:       {"order", "C1"},
	VersionBack: {"version back", "C1"},
	Clash:       {"clash", "S3"},
	Stored:      {"stored", "R5"},
	Phantom:     {"phantom", "S3"},
	Altered:     {"altered", "S2"},
	Twice:       {"twice", "S7"},
	Condition:   {"condition", "R16"},
	Early:       {"early", "C2"},
	Missed:      {"missed", "S10"},
	Repeated:    {"repeated", "S10"},
	Unmarked:    {"unmarked", "S10"},
	Snapshot:    {"snapshot", "S10"},
	Folded:      {"folded", "S10"},
	Undecided:   {"undecided", ""},
	Unusable:    {"unusable history", ""},
}

func (k Kind) String() string {
	if k == 0 || int(k) >= len(kinds) {
		return "invalid"
	}
	return kinds[k].name
}

// Guarantee returns the id of the broken promise, empty where none is.
func (k Kind) Guarantee() string {
	if int(k) >= len(kinds) {
		return ""
	}
	return kinds[k].guarantee
}

// Violation is one broken promise.
type Violation struct {
	Kind   Kind
	Key    string
	Detail string
}

func (v Violation) String() string {
	id := v.Kind.Guarantee()
	if id == "" {
		id = "-"
	}
	return fmt.Sprintf("%s %s: key %q: %s", id, v.Kind, v.Key, v.Detail)
}
