// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/cluster/internal/tap"
)

// action is what a fault does.
type action string

const (
	crash   action = "crash"   // drop the request or the response, and kill the process
	outage  action = "outage"  // kill all processes, and restart them after the dedup windows have passed
	compact action = "compact" // kill all processes, and restart them after a compaction of the write's log
	unknown action = "unknown" // drop it, and report an unknown outcome
	refuse  action = "refuse"  // make a Kafka client's request fail
	pause   action = "pause"   // stop the process, and end its connections
	delay   action = "delay"   // hold the response
)

func parseAction(text string) (action, error) {
	if !slices.Contains([]action{crash, outage, compact, unknown, refuse, pause, delay}, action(text)) {
		return "", fmt.Errorf("fault %.40q: want crash, outage, compact, unknown, refuse, pause or delay", text)
	}
	return action(text), nil
}

// needsApp reports whether the action would end or stop the test itself.
func (a action) needsApp() bool { return a.kills() || a == pause }

// kills reports whether the action makes a process restart.
func (a action) kills() bool { return a == crash || a.stopsAll() }

// stopsAll reports whether the action kills every application; see outage.go.
func (a action) stopsAll() bool { return a == outage || a == compact }

// suits reports whether the action applies to the event.
func (a action) suits(e tap.Event) bool {
	switch {
	case a == refuse:
		return e.Refusable
	case a == outage:
		return len(e.IDs) > 0 || e.Effect // for other writes, it is only a crash
	case a == compact:
		return e.Compactable
	case a == unknown && (e.Kafka || e.Effect):
		return e.After // a client repeats a lost request by itself, which shows nothing
	case a == unknown:
		return e.CanBeUnknown()
	}
	return true
}

// rule permits an action at one side of some kinds of operation.
type rule struct {
	action action
	after  bool
	kinds  []tap.Kind
}

// rules returns all faults, in the order of a pass. Those that expose the most common bugs come first.
func rules() []rule {
	writes := []tap.Kind{tap.Publish, tap.Put}
	settlements := []tap.Kind{tap.Ack, tap.Commit}
	responses := []tap.Kind{tap.Publish, tap.Put, tap.Get, tap.Deliver}
	return []rule{
		{crash, true, writes},
		{outage, true, writes},
		{crash, false, settlements},
		{crash, true, settlements},
		{refuse, false, []tap.Kind{tap.Publish, tap.Commit}},
		{unknown, true, []tap.Kind{tap.Publish, tap.Put, tap.Commit}},
		{crash, false, writes},
		{unknown, false, writes},
		{compact, true, writes},
		{pause, true, responses},
		{delay, true, responses},
	}
}

func (r rule) covers(p tap.Point) bool { return r.after == p.After && slices.Contains(r.kinds, p.Kind) }

// operation is a point in one program.
type operation struct {
	// program is the index of the first application with the command line. If there is none, the test is 0.
	program int
	tap.Point
}

// fault is what one trial injects. The zero value is no fault.
type fault struct {
	action action
	operation
	occurrence int           // counts from 1; 0 for a crash at a time
	at         time.Duration // time of a crash that has no occurrence, since the test began
}

func (f fault) timed() bool { return f.action == crash && f.occurrence == 0 }

// names reports whether an event is an occurrence of the fault's operation.
func (f fault) names(e tap.Event) bool {
	alias := e.Point
	alias.Log = cmp.Or(e.Alias, e.Log)
	return f.Matches(e.Point) || f.Matches(alias)
}

// String returns the name that [parseFault] reads.
func (f fault) String() string {
	name := fmt.Sprintf("%s %v #%d", f.action, f.Point, f.occurrence)
	if f.timed() {
		name = "crash at " + f.at.String()
	}
	if f.program > 0 {
		name += " in app " + strconv.Itoa(f.program+1)
	}
	return name
}

// parseFault reads a name such as "crash after publish audit #2", or "crash at 1.5s in app 2".
func parseFault(name string, apps []string) (f fault, err error) {
	name, app, inApp := strings.Cut(strings.Join(strings.Fields(name), " "), " in app ")
	if inApp {
		n, err := strconv.Atoi(app)
		if err != nil || n < 1 || n > len(apps) {
			return f, fmt.Errorf("there is no app %.20q", app)
		}
		f.program = slices.Index(apps, apps[n-1])
	}
	verb, rest, _ := strings.Cut(name, " ")
	if f.action, err = parseAction(verb); err != nil {
		return f, err
	}
	if len(apps) == 0 && f.action.needsApp() {
		return f, fmt.Errorf("the fault %s needs --app", verb)
	}
	if when, ok := strings.CutPrefix(name, "crash at "); ok {
		if f.at, err = time.ParseDuration(when); err != nil || f.at < 0 || f.at > stepLimit {
			return f, fmt.Errorf("time %.40q: want a duration up to %v, such as 1.5s", when, stepLimit)
		}
		return f, nil
	}
	if f.Point, f.occurrence, err = tap.ParsePoint(rest); err != nil {
		return f, err
	}
	if !slices.ContainsFunc(rules(), func(r rule) bool { return r.action == f.action && r.covers(f.Point) }) {
		return f, fmt.Errorf("there is no %s %s a %s; see docs/reference/sweep.md", verb, strings.Fields(rest)[0], f.Kind)
	}
	return f, nil
}
