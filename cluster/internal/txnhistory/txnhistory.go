// SPDX-License-Identifier: Apache-2.0

// Package txnhistory checks an application that reads inputs and writes their outputs in Kafka
// transactions. Each input must be processed exactly once, and each transaction must be atomic.
package txnhistory

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Outcome is what a producer knows of its transaction.
type Outcome uint8

// The outcomes. A transaction is Aborted until its producer asks for the commit.
const (
	Aborted Outcome = iota
	Unknown
	Committed
)

// Kind is a broken rule.
type Kind string

// The kinds of violation.
const (
	AbortedRead Kind = "aborted read"
	Lost        Kind = "lost record"
	Repeated    Kind = "repeated record"
	Torn        Kind = "torn transaction"
	Foreign     Kind = "foreign record"
)

// Violation is one breach of a rule.
type Violation struct {
	Kind   Kind
	Detail string
}

func (v Violation) String() string {
	return fmt.Sprintf("Kafka transactions: %s: %s", v.Kind, v.Detail)
}

// History is what the application's clients observe. Its methods are safe for concurrent use.
type History struct {
	mu           sync.Mutex
	required     []string // inputs
	transactions []transaction
	delivered    map[string]int // by value
}

type transaction struct {
	outcome Outcome
	outputs []output
}

type output struct{ input, value string }

// Require records an input that must have been processed by the end.
func (h *History) Require(input string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.required = append(h.required, input)
}

// Begin returns the number of a new transaction.
func (h *History) Begin() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transactions = append(h.transactions, transaction{})
	return len(h.transactions) - 1
}

// Write records an output of an input, before it is sent. Its value must be unique in the history.
func (h *History) Write(number int, input, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := &h.transactions[number]
	t.outputs = append(t.outputs, output{input, value})
}

// SetOutcome records what is known of a transaction. Set [Unknown] before asking for the commit.
func (h *History) SetOutcome(number int, outcome Outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transactions[number].outcome = outcome
}

// Deliver records a value that the one live consumer has received.
func (h *History) Deliver(value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.delivered == nil {
		h.delivered = map[string]int{}
	}
	h.delivered[value]++
}

// WasDelivered reports whether the live consumer has received a value.
func (h *History) WasDelivered(value string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.delivered[value] > 0
}

// Check compares the history with the values that are stored once all inputs have been consumed.
func (h *History) Check(stored []string) []Violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := checker{delivered: h.delivered, stored: map[string]int{}, written: map[string]bool{}, processedBy: map[string]int{}}
	for _, value := range stored {
		c.stored[value]++
	}
	for number, t := range h.transactions {
		c.checkTransaction(number, t)
	}
	for _, input := range h.required {
		if _, processed := c.processedBy[input]; !processed {
			c.report(Lost, "input %s has no output", input)
		}
	}
	seen := slices.AppendSeq(slices.Clone(stored), maps.Keys(h.delivered))
	slices.Sort(seen)
	for _, value := range slices.Compact(seen) {
		if !c.written[value] {
			c.report(Foreign, "no transaction wrote %.100q", value)
		}
	}
	return c.found
}

type checker struct {
	stored, delivered map[string]int  // copies of each value
	written           map[string]bool // by value
	processedBy       map[string]int  // for each input, the transaction whose output is stored
	found             []Violation
}

func (c *checker) report(kind Kind, format string, args ...any) {
	c.found = append(c.found, Violation{kind, fmt.Sprintf(format, args...)})
}

func (c *checker) checkTransaction(number int, t transaction) {
	present := 0
	for _, o := range t.outputs {
		c.written[o.value] = true
		stored, delivered := c.stored[o.value], c.delivered[o.value]
		switch {
		case t.outcome == Aborted && stored+delivered > 0:
			c.report(AbortedRead, "%s of transaction %d was read", o.value, number)
		case stored == 0 && delivered > 0:
			c.report(Lost, "%s was delivered, and is not stored", o.value)
		case stored > 1 || delivered > 1:
			c.report(Repeated, "%s is stored %d times, and was delivered %d times", o.value, stored, delivered)
		}
		if stored > 0 && t.outcome != Aborted {
			present++
			c.process(number, o.input)
		}
	}
	switch {
	case present == len(t.outputs):
	case present > 0:
		c.report(Torn, "only %d of the %d records of transaction %d are stored", present, len(t.outputs), number)
	case t.outcome == Committed:
		c.report(Lost, "transaction %d was committed, and none of its records is stored", number)
	}
}

// process notes a stored output. A second transaction shows that the first one's offsets were not
// committed with its records.
func (c *checker) process(number int, input string) {
	if earlier, processed := c.processedBy[input]; processed && earlier != number {
		c.report(Repeated, "input %s has outputs from transactions %d and %d", input, earlier, number)
	}
	c.processedBy[input] = number
}
