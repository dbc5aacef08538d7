// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"os"
	"slices"
)

// MembersByCA returns the members that release 0.9 has saved, by the CA alone, if they may be those of the
// context in file. lists reports whether that context has a broker. The members may belong to any copy of the
// cluster, so they merely select whom to ask.
func (s Store) MembersByCA(ca, file string, lists func(broker string) bool) (instances, brokers []string) {
	instances, brokers = s.loadMembers(ca, []string{""})
	// A file of that time may name only nodes that were removed since.
	if slices.ContainsFunc(brokers, lists) || isOlder(file, s.membersPath(ca, "")) {
		return instances, brokers
	}
	return nil, nil
}

// isOlder reports whether both files exist, and a was last changed before b.
func isOlder(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && infoA.ModTime().Before(infoB.ModTime())
}
