// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// api holds the importable packages of a tree by their paths.
type api map[string]*types.Package

// compare returns the incompatible changes between two trees.
func compare(before, after api) (broken []string) {
	for _, path := range slices.Sorted(maps.Keys(before)) {
		if after[path] == nil {
			broken = append(broken, path+": removed")
			continue
		}
		changes := apidiff.Changes(before[path], after[path]).Changes
		// apidiff does not look into an alias, so compare the types at their new path too.
		for _, target := range moved[path] {
			changes = append(changes, changesAt(before[path], after[path], target)...)
		}
		for _, change := range changes {
			if !change.Compatible && !onlyMoved(path, change.Message) {
				broken = append(broken, path+": "+change.Message)
			}
		}
	}
	return broken
}

// moved maps a released package to those that now define some of its types, under the same names.
var moved = map[string][]string{
	"margay.dev/cluster/node":              {"margay.dev/node"},
	"margay.dev/cluster/dataplane":         {"margay.dev/node/dataplane"},
	"margay.dev/controlplane/postgrestest": {"margay.dev/controlplane/pgserver"},
	"margay.dev/broker/host": {
		"margay.dev/broker/internal/leader", "margay.dev/broker/internal/replicaloop", "margay.dev/broker/internal/clusterstate",
	},
}

// changesAt returns the changes of the types that a released package now has as aliases of those in the
// package with the given path.
func changesAt(before, after *types.Package, path string) (changes []apidiff.Change) {
	var target *types.Package
	aliases := map[string]bool{}
	for _, name := range after.Scope().Names() {
		alias, isType := after.Scope().Lookup(name).(*types.TypeName)
		if !isType {
			continue
		}
		if named, ok := types.Unalias(alias.Type()).(*types.Named); ok && named.Obj().Pkg() != nil && named.Obj().Pkg().Path() == path {
			target = named.Obj().Pkg()
			aliases[name] = true
		}
	}
	if target == nil {
		return nil
	}
	for _, change := range apidiff.Changes(before, target).Changes {
		// A message begins with the type, as in "T: ", "T.Field: " or "(*T).Method: ".
		subject := strings.TrimLeft(change.Message, "(*")
		if end := strings.IndexAny(subject, ").:"); end > 0 && aliases[subject[:end]] {
			changes = append(changes, change)
		}
	}
	return changes
}

// onlyMoved reports whether an apidiff message about a package describes only the move of a type.
func onlyMoved(path, message string) bool {
	_, change, found := strings.Cut(message, ": changed from ")
	unqualified := change
	for old, targets := range moved {
		for _, current := range targets {
			unqualified = strings.NewReplacer(old+".", "", current+".", "").Replace(unqualified)
		}
	}
	from, to, _ := strings.Cut(unqualified, " to ")
	return found && from == to && (unqualified != change || moved[path] != nil)
}
