// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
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
	s := effective(g)
	_, badTime := time.Parse(time.RFC3339, g.From)
	switch {
	case !control.ValidName(g.Name):
		return fmt.Errorf("want a name that matches %s", control.NameRule)
	case badTime != nil && !slices.Contains([]string{"", "earliest", "latest"}, g.From):
		return fmt.Errorf("from %.40q: want earliest, latest or an RFC 3339 time", g.From)
	case s.Order != "none" && s.Order != "key":
		return fmt.Errorf("order %.40q: want none or key", s.Order)
	case *s.MaxAttempts != int(uint32(*s.MaxAttempts)) || s.MaxDeadLetters != int(uint32(s.MaxDeadLetters)):
		return errors.New("max_attempts or max_dead_letters is negative or too large")
	}
	micros := func(d control.Duration) uint64 { return uint64(time.Duration(d).Microseconds()) }
	stored := batch.GroupSettings{AckWait: micros(s.AckWait), PriorityAge: micros(s.PriorityAge), MaxDead: uint32(s.MaxDeadLetters)}
	for _, d := range s.Backoff {
		stored.Backoff = append(stored.Backoff, micros(d))
	}
	if s.DeleteAfter != nil {
		stored.DeleteAfter = new(max(micros(*s.DeleteAfter), 1)) // 0 would be valid
	}
	stored.Filter = (*batch.KeyFilter)(g.Filter)
	if err := g.Filter.CheckWildcards(); err != nil {
		return err
	}
	if err := (*client.Throttle)(g.Throttle).Validate(); err != nil {
		return err
	}
	return stored.Validate()
}

// effective returns the group's settings with defaults applied.
func effective(g control.GroupManifest) control.GroupSettings {
	s, defaults := g.GroupSettings, batch.DefaultGroupSettings()
	duration := func(us uint64) control.Duration { return control.Duration(time.Duration(us) * time.Microsecond) }
	s.AckWait, s.PriorityAge = cmp.Or(s.AckWait, duration(defaults.AckWait)), cmp.Or(s.PriorityAge, duration(defaults.PriorityAge))
	s.MaxAttempts, s.MaxDeadLetters = cmp.Or(s.MaxAttempts, new(int(defaults.MaxAttempts))), cmp.Or(s.MaxDeadLetters, int(defaults.MaxDead))
	if s.Order = cmp.Or(s.Order, "none"); len(s.Backoff) == 0 {
		for _, us := range defaults.Backoff {
			s.Backoff = append(s.Backoff, duration(us))
		}
	}
	filter := (*batch.KeyFilter)(g.Filter).Sorted()
	if filter.Len() == 0 {
		filter = nil
	}
	s.Filter = (*control.KeyFilter)(filter)
	if s.DeleteAfter != nil && *s.DeleteAfter == 0 {
		s.DeleteAfter = nil
	}
	if s.Throttle != nil && *s.Throttle == (control.Throttle{}) {
		s.Throttle = nil
	}
	return s
}
