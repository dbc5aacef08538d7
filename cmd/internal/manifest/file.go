// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// File is a [control.Manifest] whose logs also list their consumer groups and schedules. The brokers
// store those, so they are not part of the catalog's manifest.
type File struct {
	Tenants []Tenant `json:"tenants,omitempty"`

	stated map[setting]bool // see [File.States]
}

// Tenant is one tenant of a [File].
type Tenant struct {
	control.TenantManifest
	Namespaces []Namespace `json:"namespaces,omitempty"`
}

// Namespace is one namespace of a [File].
type Namespace struct {
	Name    string `json:"name"`
	Streams []Log  `json:"streams,omitempty"`
	Caches  []Log  `json:"caches,omitempty"`
	Queues  []Log  `json:"queues,omitempty"`
}

// Log is one log of a [File].
type Log struct {
	control.LogManifest
	Groups    []Group    `json:"groups,omitempty"`
	Schedules []Schedule `json:"schedules,omitempty"`
}

// Group is a consumer group. Omitted settings take their defaults.
type Group struct {
	Name string `json:"name"`
	From string `json:"from,omitempty"` // where it starts if it is created
	control.GroupSettings
}

// FileOf returns m as a file without groups.
func FileOf(m control.Manifest) (f File, err error) {
	err = convert(m, &f)
	return f, err
}

// Catalog returns the file without its groups and schedules.
func (f File) Catalog() (m control.Manifest, err error) {
	err = convert(f, &m)
	return m, err
}

func convert(from, to any) error {
	b, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, to)
}

// PlacedLog is a log of a [File] with its tenant and namespace.
type PlacedLog struct {
	Tenant, Namespace string
	*Log
}

// FullName returns "tenant/namespace/name".
func (l PlacedLog) FullName() string { return control.FullName(l.Tenant, l.Namespace, l.Name) }

// Logs yields the file's logs, which the caller may change.
func (f File) Logs() iter.Seq[PlacedLog] {
	return func(yield func(PlacedLog) bool) {
		for _, t := range f.Tenants {
			for _, n := range t.Namespaces {
				for _, logs := range [][]Log{n.Streams, n.Caches, n.Queues} {
					for i := range logs {
						if !yield(PlacedLog{t.Name, n.Name, &logs[i]}) {
							return
						}
					}
				}
			}
		}
	}
}

// checkGroups validates the groups, so that an invalid file changes nothing.
func (f File) checkGroups() error {
	for l := range f.Logs() {
		seen := map[string]bool{}
		for _, g := range l.Groups {
			err := g.check()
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

func (g Group) check() error {
	s := g.Effective()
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

// Effective returns the group's settings with defaults applied.
func (g Group) Effective() control.GroupSettings {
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
