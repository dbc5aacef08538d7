// SPDX-License-Identifier: Apache-2.0

package group

import "github.com/tidwall/btree"

// offsetMap is a [btree.Map] without its methods, for use in fields. The compiler generates those
// methods again in every package that can reach such a field, which slows down each build.
type offsetMap[V any] btree.Map[uint64, V]

// tree returns m with its methods. It is no method, because its result would then be reachable.
func tree[V any](m *offsetMap[V]) *btree.Map[uint64, V] { return (*btree.Map[uint64, V])(m) }
