// SPDX-License-Identifier: Apache-2.0

// Package leaderrack parses the rules that name the rack in which a log's leaders should be.
//
// This package is not an API: it changes freely between releases.
package leaderrack

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// Rules maps logs to racks. The zero value names no rack.
type Rules struct {
	patterns []rule
	fallback string // rack of the logs that match no pattern
}

type rule struct{ pattern, rack string }

// level matches one level of a pattern: the characters of a name, and wildcards.
var level = regexp.MustCompile(`^[\w.*-]+$`)

// Parse reads rules of the form [PATTERN=]RACK. A pattern is [[tenant/]namespace/]name, in which *
// matches any characters within a level. The levels that it omits are the default ones.
func Parse(items []string) (Rules, error) {
	var r Rules
	for _, item := range items {
		pattern, rack, hasPattern := strings.Cut(strings.TrimSpace(item), "=")
		if !hasPattern {
			pattern, rack = "*", pattern
		}
		levels := strings.Split(pattern, "/")
		switch {
		case rack == "" || strings.ContainsAny(rack, "=*"):
			return Rules{}, fmt.Errorf("%.100q: want RACK or PATTERN=RACK", item)
		case len(levels) > 3 || slices.ContainsFunc(levels, func(l string) bool { return !level.MatchString(l) }):
			return Rules{}, fmt.Errorf("%.100q: want a pattern of the form [[tenant/]namespace/]name, with * as the wildcard", item)
		case hasPattern:
			omitted := []string{control.DefaultTenant, control.DefaultNamespace}[:3-len(levels)]
			r.patterns = append(r.patterns, rule{strings.Join(slices.Concat(omitted, levels), "/"), rack})
		case r.fallback != "":
			return Rules{}, fmt.Errorf("%.100q: only one rack may have no pattern, and %.100q has none", item, r.fallback)
		default:
			r.fallback = rack
		}
	}
	return r, nil
}

// For returns the rack of the first pattern that matches a log's full name, or else the rack without
// a pattern. It returns "" if there is neither.
func (r Rules) For(log string) string {
	for _, p := range r.patterns {
		if matches, _ := path.Match(p.pattern, log); matches { // Parse admits no malformed pattern
			return p.rack
		}
	}
	return r.fallback
}

// Racks returns the racks that the rules name, in order.
func (r Rules) Racks() (racks []string) {
	for _, p := range r.patterns {
		racks = append(racks, p.rack)
	}
	if r.fallback != "" {
		racks = append(racks, r.fallback)
	}
	slices.Sort(racks)
	return slices.Compact(racks)
}
