// SPDX-License-Identifier: Apache-2.0

// Package overdraft lets small requests pass a memory budget that a bulk transfer keeps full. On a thin
// link they would otherwise wait until megabytes have been transferred.
//
// This package is not an API: it changes freely between releases.
package overdraft

import "sync/atomic"

// Limit returns the bytes by which a budget may be overdrawn.
func Limit(budget int64) int64 { return budget / 64 }

// Debt is the number of bytes in use beyond a budget. The zero value is ready, and safe for concurrent use.
type Debt struct{ bytes atomic.Int64 }

// Borrow adds n bytes and reports true, unless the debt would exceed the budget's [Limit].
func (d *Debt) Borrow(n, budget int64) bool {
	for {
		owed := d.bytes.Load()
		if owed+n > Limit(budget) {
			return false
		}
		if d.bytes.CompareAndSwap(owed, owed+n) {
			return true
		}
	}
}

// Repay takes n bytes that are no longer in use, whether or not they were borrowed. It returns the part
// that the caller must release to the budget.
func (d *Debt) Repay(n int64) (rest int64) {
	for {
		owed := d.bytes.Load()
		paid := min(owed, n)
		if paid == 0 || d.bytes.CompareAndSwap(owed, owed-paid) {
			return n - paid
		}
	}
}
