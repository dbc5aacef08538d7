// SPDX-License-Identifier: Apache-2.0

package groupstore

import (
	"context"
	"strings"

	"margay.dev/wire"
)

// ReadMatching returns a shard's groups in the namespaces that match accepts. It takes a few requests
// for each namespace, however many groups that has.
func (s Store) ReadMatching(ctx context.Context, shard uint32, match func(tenant, namespace string) bool) ([]*Group, error) {
	listed, err := s.List(ctx, shard, "", "")
	if err != nil {
		return nil, err
	}
	var all []*Group
	byNamespace := map[string]map[string]*Group{} // by the prefix of a path, and by the rest of it
	for _, l := range listed {
		if !match(l.Name.Tenant, l.Name.Namespace) {
			continue
		}
		prefix := l.Name.Tenant + "/" + l.Name.Namespace + "/"
		if byNamespace[prefix] == nil {
			byNamespace[prefix] = map[string]*Group{}
		}
		g := &Group{Name: l.Name, Summary: l.Summary, Offsets: map[Partition]Offset{}}
		byNamespace[prefix][strings.TrimPrefix(l.Name.path(), prefix)] = g
		all = append(all, g)
	}
	for prefix, groups := range byNamespace {
		if err := s.loadNamespace(ctx, shard, prefix, groups); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// loadNamespace fills in memberships and offsets. It skips groups that were created since the listing.
func (s Store) loadNamespace(ctx context.Context, shard uint32, prefix string, groups map[string]*Group) error {
	err := s.scan(ctx, shard, membershipPrefix+prefix, func(e *wire.Entry) error {
		if g := groups[strings.TrimPrefix(string(e.Key), membershipPrefix+prefix)]; g != nil {
			return decodeMembership(e, &g.Membership)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.scan(ctx, shard, offsetPrefix+prefix, func(e *wire.Entry) error {
		name, partition, _ := strings.Cut(strings.TrimPrefix(string(e.Key), offsetPrefix+prefix), "/")
		if g := groups[name]; g != nil {
			return decodeOffset(e, partition, g.Offsets)
		}
		return nil
	})
}
