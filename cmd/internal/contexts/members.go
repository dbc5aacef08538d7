// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// This file remembers the members of a joined cluster for contexts that are given as files. Such a file
// may be shared or read-only, so it is never changed. The members are stored by the cluster's CA, which
// also verifies them, and by its identity. They are also stored by each URL that has led to them, for
// contexts whose cluster is not recorded. Such a URL may now belong to a restored copy or a promoted
// standby, which has the same CA and accepts the same keys.

func (s Store) membersPath(ca, url string) string {
	return filepath.Join(s.dir, "members", fmt.Sprintf("%.16x.yaml", sha256.Sum256([]byte(ca+url))))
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

// Members returns the result of the last [Store.SaveMembers] for one of a context's URLs, if any. listed is
// the context's HTTP field.
func (s Store) Members(ca, listed string) (instances, brokers []string) {
	urls := strings.FieldsFunc(listed, func(r rune) bool { return r == ',' })
	return s.loadMembers(ca, append([]string{listed}, urls...))
}

// MembersOf returns the result of the last [Store.SaveMembers] for a cluster, if any.
func (s Store) MembersOf(ca string, id control.ClusterIdentity) (instances, brokers []string) {
	return s.loadMembers(ca, []string{identityKey(id)})
}

// HasMembersUnderEachCA reports whether a context would find members with any one of its CAs. id is zero if
// the cluster could not be asked.
func (s Store) HasMembersUnderEachCA(ca, listed string, id control.ClusterIdentity) bool {
	key := listed
	if id != (control.ClusterIdentity{}) {
		key = identityKey(id)
	}
	return !slices.ContainsFunc(s.membersPaths(ca, []string{key}), func(path string) bool {
		_, err := os.Stat(path)
		return err != nil
	})
}

// identityKey takes the place of a URL, and equals none.
func identityKey(id control.ClusterIdentity) string {
	return fmt.Sprintf("cluster %q %d", id.Cluster, id.RestoredVersion)
}

func (s Store) loadMembers(ca string, urls []string) (instances, brokers []string) {
	for _, path := range s.membersPaths(ca, urls) {
		if c, err := control.LoadContext(path); err == nil {
			return strings.Split(c.HTTP, ","), c.Addresses
		}
	}
	return nil, nil
}

func (s Store) membersPaths(ca string, urls []string) (paths []string) {
	for _, key := range keysOf(ca) {
		for _, url := range urls {
			paths = append(paths, s.membersPath(key, url))
		}
	}
	return paths
}

// SaveMembers replaces the URLs of the instances and the addresses of the brokers of a context's cluster.
// id is zero if the cluster could not be asked.
func (s Store) SaveMembers(ca, listed string, id control.ClusterIdentity, instances, brokers []string) error {
	members := &control.Context{HTTP: strings.Join(instances, ","), Addresses: brokers}
	keys := append([]string{listed}, instances...)
	if id != (control.ClusterIdentity{}) {
		keys = append(keys, identityKey(id))
	}
	for _, path := range s.membersPaths(ca, keys) {
		old, err := control.LoadContext(path)
		if err == nil && old.HTTP == members.HTTP && slices.Equal(old.Addresses, brokers) {
			continue
		}
		if err := control.SaveContext(path, members); err != nil {
			return err
		}
	}
	return nil
}
