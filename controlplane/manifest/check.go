// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/wire/control"
)

// checkGroups validates the groups, so that an invalid file changes nothing.
func checkGroups(m control.Manifest) error {
	for l := range Logs(m) {
		seen := map[string]bool{}
		for _, g := range l.Groups {
			err := checkGroup(g)
			if seen[g.Name] {
				err = errors.New("it appears twice")
			} else if l.Storage != nil && *l.Storage == control.StorageMemory {
				err = errors.New("a log in memory cannot have groups")
			}
			if err != nil {
				return fmt.Errorf("group %.100q of %.200s: %w", g.Name, l.FullName(), err)
			}
			seen[g.Name] = true
		}
	}
	return nil
}

func checkGroup(g control.GroupManifest) error {
	_, badTime := time.Parse(time.RFC3339, g.From)
	switch {
	case !control.ValidName(g.Name):
		return fmt.Errorf("want a name that matches %s", control.NameRule)
	case badTime != nil && !slices.Contains([]string{"", "earliest", "latest"}, g.From):
		return fmt.Errorf("from %.40q: want earliest, latest or an RFC 3339 time", g.From)
	}
	return g.Validate()
}
