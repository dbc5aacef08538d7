// SPDX-License-Identifier: Apache-2.0

package explore

import (
	"fmt"
	"strconv"
	"strings"
)

// Path holds the index of the action taken in each state. It prints as numbers separated by dots.
type Path []int

// String formats the path for [ParsePath].
func (p Path) String() string {
	var b strings.Builder
	for i, c := range p {
		if i > 0 {
			b.WriteByte('.')
		}
		b.WriteString(strconv.Itoa(c))
	}
	return b.String()
}

// ParsePath parses the result of [Path.String].
func ParsePath(s string) (Path, error) {
	var p Path
	for part := range strings.SplitSeq(s, ".") {
		c, err := strconv.ParseUint(part, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("path %q: want the numbers that a violation printed, with dots between: %w", s, err)
		}
		p = append(p, int(c))
	}
	return p, nil
}

// Violation is a failed check and the actions that lead to it.
type Violation[A comparable] struct {
	Err     error
	Path    Path
	Actions []A
}

// String describes the violation and lists the actions that lead to it.
func (v *Violation[A]) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v\nafter %d actions (path %s):\n", v.Err, len(v.Path), v.Path)
	for i, a := range v.Actions {
		fmt.Fprintf(&b, "%4d  %v\n", i+1, a)
	}
	return b.String()
}

// Replay follows a path from start, finishes the system if finish is set, and returns the first
// violation. If trace is not nil, it is called before and after each action.
func Replay[A comparable, S System[A]](start S, path Path, finish bool, trace func(a A, before bool, sys S)) error {
	for i, c := range path {
		actions := start.Actions(nil)
		if c < 0 || c >= len(actions) {
			return fmt.Errorf("action %d of the path is choice %d of %d: this is a path of another system", i+1, c, len(actions))
		}
		if trace != nil {
			trace(actions[c], true, start)
		}
		err := guard(func() error { return start.Apply(actions[c]) })
		if err == nil {
			err = guard(start.Check)
		}
		if trace != nil {
			trace(actions[c], false, start)
		}
		if err != nil {
			return fmt.Errorf("action %d: %w", i+1, err)
		}
	}
	if f, ok := any(start).(interface{ Finish() error }); ok && finish {
		if err := guard(f.Finish); err != nil {
			return fmt.Errorf("led to its end: %w", err)
		}
	}
	return nil
}

// named returns the actions of a path, up to the first that fails.
func named[A comparable](sys System[A], path Path) (actions []A) {
	for _, c := range path {
		var can []A
		if guard(func() error { can = sys.Actions(nil); return nil }) != nil || c >= len(can) {
			return actions
		}
		actions = append(actions, can[c])
		if guard(func() error { return sys.Apply(can[c]) }) != nil {
			return actions
		}
	}
	return actions
}
