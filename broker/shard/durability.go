// SPDX-License-Identifier: Apache-2.0

package shard

// durability tracks how far the log is written, flushed and replicated, and derives from that what
// may be acknowledged. All positions are lengths, in batches.
type durability struct {
	cfg *Config

	written uint64
	flushed uint64
	quorum  Quorum
	// Batches below strict need a majority whatever the rule is. They were accepted before the rule
	// was weakened, or end with a group command, a new cursor, or a schedule's command or tick.
	strict uint64
}

func (d *durability) confirm(q Quorum) {
	d.quorum.Length = max(d.quorum.Length, q.Length)
	d.quorum.Written = max(q.Written, d.quorum.Length)
	if q.Copies > 0 {
		d.quorum.Copies = q.Copies
	}
}

// reach returns the length up to which batches meet level, in the log's fsync mode.
func (d *durability) reach(level AckLevel) uint64 {
	local, majority := d.written, d.quorum.Written
	if d.cfg.Fsync == FsyncAlways && !d.cfg.Memory {
		local, majority = d.flushed, d.quorum.Length
	}
	switch {
	case level == AckNone:
		return d.written
	case level == AckLeader || !d.cfg.replicated():
		return local
	}
	return min(local, majority)
}

// permanent returns the length up to which batches are as durable as the log's storage allows.
func (d *durability) permanent() uint64 {
	n := d.flushed
	if d.cfg.Memory {
		n = d.written
	}
	if d.cfg.replicated() {
		n = min(n, d.quorum.Length)
	}
	return n
}

// committable returns the length up to which batches meet the log's rule.
func (d *durability) committable(moves []move) uint64 {
	n := d.reach(AckQuorum)
	if d.cfg.Rule < AckQuorum && n >= d.strict {
		n = d.reach(AckLeader)
	}
	// In every mode a new log start commits only when it is permanent; see [Core].
	for _, m := range moves {
		if m.sequence >= d.permanent() {
			return min(n, m.sequence)
		}
	}
	return n
}

// copies returns how many replicas are known to hold the batches below length, and whether that many
// have flushed them.
func (d *durability) copies(length uint64) (n uint8, flushed bool) {
	if length > d.reach(AckQuorum) {
		return 1, length <= d.flushed && !d.cfg.Memory
	}
	return uint8(d.quorum.Copies), length <= d.permanent() && !d.cfg.Memory
}
