// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// This file remembers the members of a joined cluster for contexts that are given as files. Such a file
// may be shared or read-only, so it is never changed. The members are stored by the cluster's CA, which
// also verifies them.

func (s Store) membersPath(ca string) string {
	return filepath.Join(s.dir, "members", fmt.Sprintf("%.16x.yaml", sha256.Sum256([]byte(ca))))
}

// Members returns the result of the last [Store.SaveMembers] for a CA, if any.
func (s Store) Members(ca string) (instances, brokers []string) {
	c, err := control.LoadContext(s.membersPath(ca))
	if err != nil {
		return nil, nil
	}
	return strings.Split(c.HTTP, ","), c.Addresses
}

// SaveMembers replaces the URLs of the instances and the addresses of the brokers of the cluster with a CA.
func (s Store) SaveMembers(ca string, instances, brokers []string) error {
	if oldInstances, oldBrokers := s.Members(ca); slices.Equal(oldInstances, instances) && slices.Equal(oldBrokers, brokers) {
		return nil
	}
	return control.SaveContext(s.membersPath(ca), &control.Context{HTTP: strings.Join(instances, ","), Addresses: brokers})
}
