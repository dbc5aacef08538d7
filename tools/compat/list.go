// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// listName is the file that lists the importable packages, one per line.
const listName = "api.txt"

// checkList compares the importable packages of the workspace in dir with its list.
func checkList(dir string, packages api) error {
	text, err := os.ReadFile(filepath.Join(dir, listName))
	if err != nil {
		return err
	}
	found := maps.Clone(packages)
	var errs []error
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		path := strings.TrimSpace(line)
		if path != "" && found[path] == nil {
			errs = append(errs, fmt.Errorf("%s lists %s, which is not importable", listName, path))
		}
		delete(found, path)
	}
	for _, path := range slices.Sorted(maps.Keys(found)) {
		errs = append(errs, fmt.Errorf("%s is importable, and a release would freeze it: move it under its module's internal/, "+
			"or to the module margay.dev/internal; if it cannot move, add it to %s and its names to %s", path, listName, exceptionsName))
	}
	return errors.Join(errs...)
}
