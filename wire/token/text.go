// SPDX-License-Identifier: Apache-2.0

package token

import (
	"fmt"
	"slices"
	"strings"
)

// IDPlaceholder stands for the holder's name in the key patterns of a stored grant. The issuer
// replaces it, so a token never contains it.
const IDPlaceholder = "{id}"

// ParseGrant parses ACTION[,ACTION]:RESOURCE[:PATTERN[,PATTERN]], such as
// "publish:prod/telemetry:device/{id}/#". A pattern that starts with "!" is an exception. The
// actions admin, metrics and backup need no resource. ParseGrant checks only the syntax.
func ParseGrant(s string) (g Grant, err error) {
	actions, rest, _ := strings.Cut(strings.TrimSpace(s), ":")
	resource, patterns, limited := strings.Cut(rest, ":")
	for a := range strings.SplitSeq(actions, ",") {
		g.Actions = append(g.Actions, Action(strings.TrimSpace(a)))
	}
	if g.Resource = strings.TrimSpace(resource); g.Resource == "" {
		if a := Action(actions); a != Admin && a != Metrics && a != Backup {
			return g, fmt.Errorf("grant %.100q: want ACTIONS:RESOURCE[:PATTERNS], such as publish:prod/orders", s)
		}
		g.Resource = AllResources
	}
	if !limited {
		return g, nil
	}
	for p := range strings.SplitSeq(patterns, ",") {
		if p, except := strings.CutPrefix(strings.TrimSpace(p), "!"); except {
			g.Except = append(g.Except, p)
		} else {
			g.Keys = append(g.Keys, p)
		}
	}
	return g, nil
}

// FormatGrant returns g in the notation of [ParseGrant].
func FormatGrant(g Grant) string {
	var actions []string
	for _, a := range g.Actions {
		actions = append(actions, string(a))
	}
	s := strings.Join(actions, ",") + ":" + g.Resource
	if g.KafkaName != "" {
		s = strings.TrimSuffix(s, baseName(g.Resource)) + g.KafkaName
	}
	if len(g.Keys) == 0 {
		return s
	}
	return strings.Join(append([]string{s + ":" + strings.Join(g.Keys, ",")}, g.Except...), ",!")
}

// Bind returns a copy of grants with [IDPlaceholder] replaced by id. It fails if a pattern needs an
// id that is not a single literal topic level, because that would widen the pattern.
func Bind(grants []Grant, id string) ([]Grant, error) {
	bound := slices.Clone(grants)
	for i := range bound {
		g := &bound[i]
		g.Keys, g.Except = slices.Clone(g.Keys), slices.Clone(g.Except)
		for _, patterns := range [][]string{g.Keys, g.Except} {
			for j, p := range patterns {
				if strings.Contains(p, IDPlaceholder) && (id == "" || strings.ContainsAny(id, "/+#")) {
					return nil, fmt.Errorf("%.100q cannot replace %s: it is empty or contains /, + or #", id, IDPlaceholder)
				}
				patterns[j] = strings.ReplaceAll(p, IDPlaceholder, id)
			}
		}
	}
	return bound, nil
}
