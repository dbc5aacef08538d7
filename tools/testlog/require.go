// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// requirePassed checks that a listed test of each subject has passed, or all of them if every is set.
// A test that was skipped or not selected has not passed. The lines of list are "SUBJECT FOLDER TEST".
func requirePassed(list string, results []result, every bool) error {
	passed := map[[2]string]bool{}
	for _, r := range results {
		if r.passed {
			passed[[2]string{r.folder, r.test}] = true
		}
	}
	tested := map[string]bool{}
	var missing []string
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if len(fields) != 3 {
			return fmt.Errorf("line %q: want SUBJECT FOLDER TEST", strings.TrimSpace(line))
		}
		id, ok := fields[0], passed[[2]string{fields[1], fields[2]}]
		tested[id] = tested[id] || ok
		if every && !ok {
			missing = append(missing, fmt.Sprintf("%s: %s %s has not passed", id, fields[1], fields[2]))
		}
	}
	if len(tested) == 0 {
		return errors.New("the list has no test")
	}
	for _, id := range slices.Sorted(maps.Keys(tested)) {
		if !tested[id] {
			missing = append(missing, id+": none of its tests has passed")
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the check of the required tests %w:\n  %s", errFailed, strings.Join(missing, "\n  "))
	}
	return nil
}
