// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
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
		if target := after[moved[path]]; target != nil {
			for _, change := range apidiff.Changes(before[path], target).Changes {
				if name, _, _ := strings.Cut(change.Message, ":"); strings.Contains(name, ".") || target.Scope().Lookup(name) != nil {
					changes = append(changes, change)
				}
			}
		}
		for _, change := range changes {
			if !change.Compatible && !onlyMoved(path, change.Message) {
				broken = append(broken, path+": "+change.Message)
			}
		}
	}
	return broken
}

// moved maps a released package to the one that now defines its types.
var moved = map[string]string{
	"margay.dev/cluster/node":              "margay.dev/node",
	"margay.dev/cluster/dataplane":         "margay.dev/node/dataplane",
	"margay.dev/controlplane/postgrestest": "margay.dev/controlplane/pgserver",
}

// onlyMoved reports whether an apidiff message about a package describes only the move of a type.
func onlyMoved(path, message string) bool {
	_, change, found := strings.Cut(message, ": changed from ")
	unqualified := change
	for old, current := range moved {
		unqualified = strings.NewReplacer(old+".", "", current+".", "").Replace(unqualified)
	}
	from, to, _ := strings.Cut(unqualified, " to ")
	return found && from == to && (unqualified != change || moved[path] != "")
}

// importable loads the packages of the workspace in dir that another module can import. A package
// that exports nothing is not API.
func importable(ctx context.Context, dir string) (api, error) {
	cfg := &packages.Config{
		Context: ctx, Dir: dir, Mode: packages.NeedName | packages.NeedTypes,
		BuildFlags: []string{"-trimpath"}, // both trees then share the build cache
	}
	loaded, err := packages.Load(cfg, "work")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	found := api{}
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}
		if p.Name != "main" && slices.ContainsFunc(p.Types.Scope().Names(), token.IsExported) &&
			!slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			found[p.PkgPath] = p.Types
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("load %s: no importable packages", dir)
	}
	return found, nil
}
