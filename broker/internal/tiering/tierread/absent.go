// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// absentCheck is the time between two checks of whether an absent object is back.
const absentCheck = 10 * time.Second

// absences holds the objects that readers have found missing or archived. A goroutine watches each, because
// its reader may never return.
type absences struct {
	mu     sync.Mutex // may be taken while Cache.mu is held
	byName map[tier.Name]*absence
}

type absence struct{ warning string }

func isAbsent(err error) bool {
	return errors.Is(err, tier.ErrNotFound) || errors.Is(err, tier.ErrArchived)
}

// add returns the new entry, or nil if the object is known or there are too many.
func (s *absences) add(name tier.Name, warning string) *absence {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName[name] != nil || len(s.byName) >= maxDamaged {
		return nil
	}
	s.byName[name] = &absence{warning}
	return s.byName[name]
}

func (s *absences) get(name tier.Name) *absence {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

func (s *absences) remove(name tier.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byName, name)
}

func (s *absences) all() map[tier.Name]*absence {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byName)
}

// noteAbsent keeps a warning until the object is back, or no longer this leader's concern.
func (a *Archive) noteAbsent(row batch.TierRow, warning string) {
	c, name := a.Cache, tier.NameOf(a.Log, a.Shard, row)
	noted := c.absent.add(name, warning)
	if noted == nil {
		return
	}
	c.background(func() {
		for a.sleep(absentCheck) && a.Lists(row) {
			if c.absent.get(name) != noted { // a fetch has succeeded
				return
			}
			if c.isBack(tier.Object{Name: name.String(), Size: row.Size()}) {
				break
			}
		}
		c.absent.remove(name)
	})
}

// sleep returns false as soon as the shard or the cache ends.
func (a *Archive) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-a.Quit:
	case <-a.Cache.closing.Done():
	}
	return false
}

func (c *Cache) isBack(o tier.Object) bool {
	ctx, cancel := context.WithTimeout(c.closing, fetchTimeout)
	defer cancel()
	err := tier.Verify(ctx, c.cfg.Store, o)
	return err == nil || errors.Is(err, tier.ErrExpiring)
}
