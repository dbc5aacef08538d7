// SPDX-License-Identifier: Apache-2.0

package group

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// adoptedLifetime is the least time that an adopted temporary group waits for a consumer (us). Its consumers in
// the other shards must first learn of this one.
const adoptedLifetime = 60_000_000

// Original is a group of a queue's first shard, as an added shard copies it.
type Original struct {
	ID       uint64
	Name     string
	Settings batch.GroupSettings
}

// DeleteAll deletes every group, within a step.
func (s *Groups) DeleteAll() {
	for _, g := range s.groups.inOrder() {
		s.groups.delete(g)
	}
}

// Adopt creates the missing groups at the earliest offset, and records [batch.Adopted], within a step. If it fails,
// it has changed nothing.
//
// It applies none of a command's checks. The first shard has accepted the groups, perhaps under other limits, and a
// refusal would keep the shard closed permanently.
func (s *Groups) Adopt(originals []Original) *code.Error {
	cursor, err := s.env.cursorAt(0)
	if err != nil {
		return err
	}
	for _, o := range originals {
		if s.groups.byName[o.Name] != nil || s.groups.byID[o.ID] != nil {
			continue
		}
		if o.Settings.Filter.Len() == 0 { // it only marks the first shard's earlier filters
			o.Settings.Filter = nil
		}
		g := s.commands.add(&Command{Group: o.ID, Name: o.Name}, o.Settings, cursor)
		if g.settings.Temporary() {
			s.reaper.renew(g)
			g.lifetime.left = max(g.lifetime.left, adoptedLifetime)
		}
	}
	s.env.tierIndex.followSettings()
	// It shares the last groups' batch, so that a repair which loses them makes the shard adopt again.
	s.env.record(batch.Adopted{})
	s.env.fx.Strict = true
	return nil
}
