// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"fmt"

	"margay.dev/cluster/internal/history/internal/rule"
)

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

// rules holds each kind's name and the guarantee of docs/guarantees.md that it breaks.
var rules = rule.Table{
	Order:       {Name: "order", Guarantee: "C1"},
	VersionBack: {Name: "version back", Guarantee: "C1"},
	Clash:       {Name: "clash", Guarantee: "S3"},
	Stored:      {Name: "stored", Guarantee: "R5"},
	Phantom:     {Name: "phantom", Guarantee: "S3"},
	Altered:     {Name: "altered", Guarantee: "S2"},
	Twice:       {Name: "twice", Guarantee: "S7"},
	Condition:   {Name: "condition", Guarantee: "R16"},
	Early:       {Name: "early", Guarantee: "C2"},
	Missed:      {Name: "missed", Guarantee: "S10"},
	Repeated:    {Name: "repeated", Guarantee: "S10"},
	Unmarked:    {Name: "unmarked", Guarantee: "S10"},
	Snapshot:    {Name: "snapshot", Guarantee: "S10"},
	Folded:      {Name: "folded", Guarantee: "S10"},
	Undecided:   {Name: "undecided"},
	Unusable:    {Name: "unusable history"},
}

func (k Kind) String() string { return rules.Of(uint8(k)).Name }

// Guarantee returns the id of the broken promise, empty where none is.
func (k Kind) Guarantee() string { return rules.Of(uint8(k)).Guarantee }

// Violation is one broken promise.
type Violation struct {
	Kind   Kind
	Key    string
	Detail string
}

func (v Violation) String() string {
	return rules.Of(uint8(v.Kind)).Describe(fmt.Sprintf("key %q", v.Key), v.Detail)
}
