// SPDX-License-Identifier: Apache-2.0

package main

import "margay.dev/bench/internal/proc"

// diskPerByte returns [result.DiskPerByte]. It includes the warm-up.
func (s *system) diskPerByte() float64 {
	values := s.written.records.Load() * int64(s.spec.Size)
	if s.local == nil || values == 0 {
		return 0
	}
	var written int64
	for _, p := range s.local.Processes() {
		if p.Kafka != "" {
			written += proc.Written(p.PID)
		}
	}
	return float64(written) / replicas / float64(values)
}
