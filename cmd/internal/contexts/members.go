// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"crypto/sha256"
	"encoding/pem"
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

// keysOf returns the texts under which a cluster's members are stored. During a rotation a context has
// two CAs, and before and after it one of them, so each is a key too.
func keysOf(ca string) []string {
	keys := []string{ca}
	certs := control.ParseCAs([]byte(ca))
	for _, cert := range certs {
		// Contexts of other clusters may list a foreign CA too, and must not get these members.
		if !slices.Equal(cert.Subject.Organization, certs[0].Subject.Organization) {
			return []string{ca}
		}
		keys = append(keys, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})))
	}
	return slices.Compact(keys)
}

// Members returns the result of the last [Store.SaveMembers] for a cluster's CAs, if any.
func (s Store) Members(ca string) (instances, brokers []string) {
	for _, key := range keysOf(ca) {
		if c, err := control.LoadContext(s.membersPath(key)); err == nil {
			return strings.Split(c.HTTP, ","), c.Addresses
		}
	}
	return nil, nil
}

// SaveMembers replaces the URLs of the instances and the addresses of the brokers of the cluster with a CA.
func (s Store) SaveMembers(ca string, instances, brokers []string) error {
	members := &control.Context{HTTP: strings.Join(instances, ","), Addresses: brokers}
	for _, key := range keysOf(ca) {
		old, err := control.LoadContext(s.membersPath(key))
		if err == nil && old.HTTP == members.HTTP && slices.Equal(old.Addresses, brokers) {
			continue
		}
		if err := control.SaveContext(s.membersPath(key), members); err != nil {
			return err
		}
	}
	return nil
}
