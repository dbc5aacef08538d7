// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// checkGuarantees requires that a listed test of each guarantee has passed, or all of them if every
// is set. A test that was skipped or not selected has not passed. The lines of list are
// "ID FOLDER TEST", which tools/check has validated.
func checkGuarantees(out io.Writer, list string, results []result, every bool) error {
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
		if len(fields) != 3 || strings.HasPrefix(line, "#") {
			continue
		}
		id, ok := fields[0], passed[[2]string{fields[1], fields[2]}]
		tested[id] = tested[id] || ok
		if every && !ok {
			missing = append(missing, fmt.Sprintf("%s: %s %s has not passed", id, fields[1], fields[2]))
		}
	}
	if len(tested) == 0 {
		return errors.New("the list has no guarantee")
	}
	for _, id := range slices.Sorted(maps.Keys(tested)) {
		if !tested[id] {
			missing = append(missing, id+": none of its tests has passed")
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the check of the guarantees %w:\n  %s", errFailed, strings.Join(missing, "\n  "))
	}
	_, err := fmt.Fprintf(out, "each of the %d guarantees has a test that passed\n", len(tested))
	return err
}
