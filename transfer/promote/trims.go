// SPDX-License-Identifier: Apache-2.0

package promote

import "margay.dev/wire/batch"

// appendTrims records the primary's trims that a full standby has followed without having their entries.
// Those shards would otherwise list objects that no longer exist.
func (p *promotion) appendTrims() error {
	for _, s := range p.state.Shards {
		if s.TrimTo == 0 || s.Length == 0 || s.Damaged {
			continue
		}
		start := batch.LogStart{Sequence: min(s.ObjectsFrom, s.Length), Offset: min(s.TrimTo, s.NextOffset)}
		if err := p.appendTo(s.Ref, []batch.Batch{batch.BuildControl(start)}); err != nil {
			return err
		}
	}
	return nil
}
