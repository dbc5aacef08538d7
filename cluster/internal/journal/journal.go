// SPDX-License-Identifier: Apache-2.0

// Package journal reads the history that an application writes during a chaos run, and checks it
// against the cluster. docs/reference/chaos.md defines the format.
package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/cache"
	"margay.dev/cluster/internal/workload"
)

const (
	maxLine  = 4 << 20
	maxBytes = 1 << 30 // a history is held in memory
)

// The operations on streams and queues. A push is recorded as a publish.
const publish, process = "publish", "process"

var (
	cacheOps = map[string]cache.Op{"get": cache.Get, "put": cache.Put, "delete": cache.Delete, "add": cache.Add}
	outcomes = map[string]history.Outcome{"ok": history.Acked, "fail": history.Refused, "unknown": history.Unknown}
)

// entry is one line. Other fields are ignored, so that a structured logger can write the history.
type entry struct {
	Type    string          `json:"type"`
	ID      json.RawMessage `json:"id"`
	Op      string          `json:"op"`
	Log     string          `json:"log"`
	Key     string          `json:"key"`
	Value   *string         `json:"value"`
	Delta   *int64          `json:"delta"`
	Sum     *int64          `json:"sum"`
	Version *uint64         `json:"version"`
	If      *uint64         `json:"if_version"`
	Time    time.Time       `json:"time"`
}

// call is one operation of the application.
type call struct {
	entry
	line    int
	result  entry
	outcome history.Outcome
}

func (c *call) String() string {
	return fmt.Sprintf("operation %s (history line %d)", c.ID, c.line)
}

// event is the beginning or the end of a call.
type event struct {
	*call
	end bool
}

// record identifies what a publish or put wrote.
type record struct{ log, key, value string }

func (c *call) record() record { return record{c.Log, c.Key, *c.Value} }

// Journal is a history that is read while it is being written. It is not safe for concurrent use.
type Journal struct {
	// Logs lists the logs with an acknowledged operation, in order of their first one.
	Logs []string
	// Operations lists the operations that have ended.
	Operations []workload.Operation

	partial     []byte
	lines, size int
	open        map[string]*call // by id
	writers     map[record]*call
	events      map[string][]event // by log
}

// New returns an empty history.
func New() *Journal {
	return &Journal{open: map[string]*call{}, writers: map[record]*call{}, events: map[string][]event{}}
}

// Write appends part of the history. An error names the line and makes the history unusable.
func (j *Journal) Write(p []byte) (int, error) {
	if j.size += len(p); j.size > maxBytes {
		return 0, errors.New("the history exceeds 1 GiB: shorten the run or lower the rate")
	}
	for part := range bytes.Lines(p) {
		if j.partial = append(j.partial, part...); len(j.partial) > maxLine {
			return 0, fmt.Errorf("history line %d exceeds 4 MiB", j.lines+1)
		}
		if part[len(part)-1] == '\n' {
			if err := j.endLine(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

// Close reads a last line that has no line break. If the writer was killed in the middle of that
// line, Close ignores it: its request was never sent, or its outcome stays unknown.
func (j *Journal) Close() error {
	if err := json.NewDecoder(bytes.NewReader(j.partial)).Decode(new(any)); errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return j.endLine()
}

func (j *Journal) endLine() error {
	line := bytes.TrimSpace(bytes.TrimPrefix(j.partial, []byte("\ufeff")))
	j.partial = nil
	if j.lines++; len(line) == 0 {
		return nil
	}
	if err := j.add(line); err != nil {
		return fmt.Errorf("history line %d: %w", j.lines, err)
	}
	return nil
}

func (j *Journal) add(line []byte) error {
	if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
		return errors.New("the text is not UTF-8")
	}
	e := entry{Time: time.Now()}
	err := json.Unmarshal(line, &e)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		return fmt.Errorf("%q: got a JSON %s, want %v", wrong.Field, wrong.Value, wrong.Type)
	} else if err != nil && line[0] == '{' && json.Valid(line) {
		return fmt.Errorf(`"time": want RFC 3339: %w`, err)
	} else if err != nil {
		return fmt.Errorf("want one JSON object per line: %w", err)
	}
	id := strings.Trim(string(e.ID), `"`)
	c := j.open[id]
	outcome, ends := outcomes[e.Type]
	switch {
	case !ends && e.Type != "invoke":
		return fmt.Errorf("type %.40q: want invoke, ok, fail or unknown", e.Type)
	case id == "" || string(e.ID) == "null":
		return errors.New(`"id" is required`)
	case ends && c == nil:
		return fmt.Errorf("no operation with id %.40s is open", e.ID)
	case ends:
		delete(j.open, id)
		c.result, c.outcome = e, outcome
		return j.end(c)
	case c != nil:
		return fmt.Errorf("%v is still open", c)
	}
	j.open[id] = &call{entry: e, line: j.lines}
	return j.begin(j.open[id])
}

func (j *Journal) begin(c *call) error {
	if c.Op == "push" {
		c.Op = publish
	}
	op, keyed := cacheOps[c.Op]
	locking := isLockOp(c.Op)
	switch earlier := j.events[c.Log]; {
	case !keyed && !locking && c.Op != publish && c.Op != process:
		return fmt.Errorf("op %.40q: want publish, push, process, get, put, delete, add, lock, unlock or holder", c.Op)
	case c.Log == "" || strings.Contains(c.Log, "/"):
		return fmt.Errorf("log %.80q: want the short name of a log in the default namespace", c.Log)
	case len(earlier) > 0 && (keyed != (cacheOps[earlier[0].Op] != 0) || locking != isLockOp(earlier[0].Op)):
		return fmt.Errorf("%s and %s cannot be checked on the same log", earlier[0].Op, c.Op)
	case (keyed || locking) && c.Key == "":
		return fmt.Errorf(`%s requires "key"`, c.Op)
	case ((!keyed && c.Op != holder) || op == cache.Put) && c.Value == nil:
		return fmt.Errorf(`%s requires "value"`, c.Op)
	case op == cache.Add && c.Delta == nil:
		return errors.New(`add requires "delta"`)
	case c.Op == publish || c.Op == lock || op == cache.Put:
		if other := j.writers[c.record()]; other != nil {
			return fmt.Errorf("%v wrote the same key and value: make values unique, and record retries as one operation", other)
		}
		j.writers[c.record()] = c
	}
	j.events[c.Log] = append(j.events[c.Log], event{c, false})
	return nil
}

func (j *Journal) end(c *call) error {
	switch op, r := cacheOps[c.Op], c.result; {
	case c.outcome != history.Acked:
	case op != 0 && (r.Version == nil || (*r.Version == 0 && op != cache.Get)):
		return fmt.Errorf(`the result of %s requires "version"`, c.Op)
	case op == cache.Get && *r.Version != 0 && r.Value == nil:
		return errors.New(`the result of get requires "value", or version 0 for an absent key`)
	case op == cache.Add && r.Sum == nil:
		return errors.New(`the result of add requires "sum"`)
	case !slices.Contains(j.Logs, c.Log):
		j.Logs = append(j.Logs, c.Log)
	}
	j.events[c.Log] = append(j.events[c.Log], event{c, true})
	j.Operations = append(j.Operations, workload.Operation{Began: c.Time, Ended: c.result.Time, Failed: c.outcome != history.Acked})
	return nil
}
