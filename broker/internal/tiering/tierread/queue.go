// SPDX-License-Identifier: Apache-2.0

package tierread

import "slices"

// fetchQueue holds the pieces that wait for their fetch. Tenants are served round-robin, and each
// tenant's pieces in order. The zero value is empty.
type fetchQueue struct {
	tenants []*tenantQueue // those with pieces, the next one first
	length  int
}

type tenantQueue struct {
	name   string
	pieces []*piece
}

func (q *fetchQueue) of(tenant string) *tenantQueue {
	if i := slices.IndexFunc(q.tenants, func(t *tenantQueue) bool { return t.name == tenant }); i >= 0 {
		return q.tenants[i]
	}
	return nil
}

// lengthOf returns the number of one tenant's pieces.
func (q *fetchQueue) lengthOf(tenant string) int {
	if t := q.of(tenant); t != nil {
		return len(t.pieces)
	}
	return 0
}

func (q *fetchQueue) push(p *piece) {
	t := q.of(p.tenant)
	if t == nil {
		t = &tenantQueue{name: p.tenant}
		q.tenants = append(q.tenants, t)
	}
	t.pieces = append(t.pieces, p)
	q.length++
}

// first returns the next piece, or nil.
func (q *fetchQueue) first() *piece {
	if q.length == 0 {
		return nil
	}
	return q.tenants[0].pieces[0]
}

// pop removes the next piece, and puts its tenant last.
func (q *fetchQueue) pop() {
	t := q.tenants[0]
	t.pieces[0] = nil
	t.pieces = t.pieces[1:]
	q.tenants = q.tenants[1:]
	if len(t.pieces) > 0 {
		q.tenants = append(q.tenants, t)
	}
	q.length--
}
