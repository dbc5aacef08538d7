// SPDX-License-Identifier: Apache-2.0

package group

// DeadLetterCount returns the sum of the groups' dead letters.
func (s *Groups) DeadLetterCount() (n uint64) {
	for _, g := range s.groups.byID {
		n += uint64(len(g.dead))
	}
	return n
}
