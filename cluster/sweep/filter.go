// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"margay.dev/cluster/internal/tap"
)

// selection limits the faults of the passes. An empty list permits all.
type selection struct {
	hasApps    bool
	actions    []action
	operations []operationPattern
}

// operationPattern matches the operations of one kind.
type operationPattern struct {
	kind tap.Kind
	log  string // empty for all logs
}

func (p operationPattern) String() string { return strings.TrimSpace(string(p.kind) + " " + p.log) }

// selection reads Faults and Operations.
func (c *Config) selection() (selection, error) {
	s := selection{hasApps: len(c.Apps) > 0}
	var faults []error
	for _, name := range c.Faults {
		a, err := parseAction(strings.TrimSpace(name))
		if err != nil {
			faults = append(faults, fmt.Errorf("--faults: %w", err))
		} else if a.needsApp() && !s.hasApps {
			faults = append(faults, fmt.Errorf("--faults: %s needs --app", a))
		}
		s.actions = append(s.actions, a)
	}
	for _, text := range c.Operations {
		kind, log, _ := strings.Cut(strings.Join(strings.Fields(text), " "), " ")
		known := slices.ContainsFunc(rules(), func(r rule) bool { return slices.Contains(r.kinds, tap.Kind(kind)) })
		if !known || strings.Contains(log, " ") {
			faults = append(faults, fmt.Errorf("--operations %.60q: want publish, put, get, deliver, ack or commit, and optionally a log", text))
		}
		s.operations = append(s.operations, operationPattern{tap.Kind(kind), tap.ShortName(log)})
	}
	if len(c.At) > 0 && len(c.Faults)+len(c.Operations) > 0 {
		faults = append(faults, errors.New("--at names its faults, so it excludes --faults and --operations"))
	}
	return s, errors.Join(faults...)
}

// includes reports whether a fault is selected. A crash at a time has no operation, so no pattern matches it.
func (s selection) includes(f fault) bool {
	matches := func(p operationPattern) bool { return p.kind == f.Kind && (p.log == "" || p.log == f.Log) }
	switch {
	case f.action.needsApp() && !s.hasApps:
		return false
	case len(s.actions) > 0 && !slices.Contains(s.actions, f.action):
		return false
	}
	return len(s.operations) == 0 || slices.ContainsFunc(s.operations, matches)
}
