// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"iter"
	"strings"

	"margay.dev/schemas/registry/internal/store"
)

// This file lets the control plane read the registry's cache as an ordinary client.

// HeadPrefix begins the key that summarizes a namespace, its head. "TENANT/NAMESPACE" follows.
const HeadPrefix = store.HeadPrefix

// TenantPrefix returns the prefix of the keys in the registry's cache that summarize a tenant's namespaces.
func TenantPrefix(tenant string) string { return HeadPrefix + tenant + "/" }

// HasSubjects reads an entry whose key has a [TenantPrefix]. It reports whether the namespace has subjects, even
// soft-deleted ones.
func HasSubjects(key string, value []byte) (namespace string, has bool, _ error) {
	head, err := store.DecodeHead(value)
	return key[strings.LastIndexByte(key, '/')+1:], head.Versions > 0, err
}

// Pair is a key of the registry's cache with its value. In a write, a nil value deletes the key.
type Pair struct {
	Key   string
	Value []byte
}

// Lister lists the keys of the registry's cache that have a prefix, in order.
type Lister func(prefix string) iter.Seq2[Pair, error]

// Subjects returns the subjects of the namespace with a head in order, including the soft-deleted ones.
func Subjects(head Pair, list Lister) ([]string, error) {
	o, err := readOutline(head, list)
	if err != nil {
		return nil, err
	}
	return o.Subjects(), nil
}

// EndSettings returns a batch that removes settings from the deleted namespace with a head, or nil if none is left to
// remove. The first pair is the new head. The caller must write the batch on the condition that the head is
// unchanged, and then repeat the call with the new one.
func EndSettings(head Pair, list Lister) (batch []Pair, _ error) {
	o, err := readOutline(head, list)
	if err != nil {
		return nil, err
	}
	items, err := o.EndSettings()
	for _, item := range items {
		batch = append(batch, Pair{item.Key, item.Value})
	}
	return batch, err
}

func readOutline(head Pair, list Lister) (*store.Outline, error) {
	o, err := store.NewOutline(strings.TrimPrefix(head.Key, HeadPrefix), head.Value)
	if err != nil {
		return nil, err
	}
	for p, err := range list(o.Prefix()) {
		if err != nil {
			return nil, err
		}
		if err := o.Add(p.Key, p.Value); err != nil {
			return nil, err
		}
	}
	return o, nil
}
