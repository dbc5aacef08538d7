// SPDX-License-Identifier: Apache-2.0

package keyindex

import "github.com/tidwall/btree"

// degree of the trees: nodes of 31 to 63 items, which costs least memory for each key and is nowhere slower.
const degree = 32

// bareTree is a [btree.BTreeG] without its methods, for use in fields. The compiler generates those
// methods again in every package that can reach such a field, which slows down each build.
type bareTree[T any] btree.BTreeG[T]

func newTree[T any](less func(a, b T) bool) *bareTree[T] {
	return (*bareTree[T])(btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: degree}))
}

// tree returns t with its methods. It is no method, because its result would then be reachable.
func tree[T any](t *bareTree[T]) *btree.BTreeG[T] { return (*btree.BTreeG[T])(t) }
