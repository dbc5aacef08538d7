// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// exceptionsName is the file that lists the new names which other packages than those for
// applications may export. A line is "PACKAGE NAME... # reason".
const exceptionsName = "api-exceptions.txt"

// forApplications lists the packages that may gain names freely. ARCHITECTURE.md names them too.
var forApplications = []string{
	"margay.dev/client", "margay.dev/client/admin", "margay.dev/client/outbox", "margay.dev/wire/code",
	"margay.dev/wire/control", "margay.dev/otelmargay", "margay.dev/cluster", "margay.dev/cluster/margaytest",
}

const wayOut = `A release would freeze these names, although applications do not need them. For each one:
  1. If only its package uses it, unexport it.
  2. If only its module uses it, move it to a package under that module's internal/.
  3. If several modules use it, move it to the module margay.dev/internal.
  4. If it cannot move, add it to ` + exceptionsName + ` with the reason.`

// exportedName is a name that a package declares at its top level.
type exportedName struct{ pkg, name string }

func (n exportedName) String() string { return n.pkg + " " + n.name }

// checkGrowth compares the names that the workspace in dir has gained with its exceptions. An
// unused exception fails too, so that each release empties the file.
func checkGrowth(dir string, released, current api) error {
	excepted, err := readExceptions(dir)
	if err != nil {
		return err
	}
	added := addedNames(released, current)
	var errs []error
	if unlisted := without(added, excepted); unlisted != "" {
		errs = append(errs, fmt.Errorf("new exported names:\n%s%s", unlisted, wayOut))
	}
	if unused := without(excepted, added); unused != "" {
		errs = append(errs, fmt.Errorf("remove these names from %s, because they are released, "+
			"are in a package for applications, or do not exist:\n%s", exceptionsName, unused))
	}
	return errors.Join(errs...)
}

// addedNames returns the exported names that the release lacks, outside the packages for
// applications. It omits fields and methods: they cannot leave their type, which is either released
// or returned itself.
func addedNames(released, current api) (added []exportedName) {
	for _, path := range slices.Sorted(maps.Keys(current)) {
		if slices.Contains(forApplications, path) {
			continue
		}
		before := released[path]
		for _, name := range current[path].Scope().Names() {
			isReleased := before != nil && before.Scope().Lookup(name) != nil
			if token.IsExported(name) && !isReleased {
				added = append(added, exportedName{path, name})
			}
		}
	}
	return added
}

func readExceptions(dir string) (names []exportedName, _ error) {
	text, err := os.ReadFile(filepath.Join(dir, exceptionsName))
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		entry, reason, _ := strings.Cut(line, "#")
		words := strings.Fields(entry)
		if len(words) == 0 {
			continue
		}
		if len(words) == 1 || strings.TrimSpace(reason) == "" {
			return nil, fmt.Errorf(`%s:%d: want "PACKAGE NAME... # why the names cannot move"`, exceptionsName, i+1)
		}
		for _, name := range words[1:] {
			names = append(names, exportedName{words[0], name})
		}
	}
	return names, nil
}

// without returns an indented line for each of names that is not among others.
func without(names, others []exportedName) string {
	var lines strings.Builder
	for _, n := range names {
		if !slices.Contains(others, n) {
			fmt.Fprintf(&lines, "  %s\n", n)
		}
	}
	return lines.String()
}
