// SPDX-License-Identifier: Apache-2.0

package overdraft

import "testing"

func TestDebtIsBoundedAndRepaidFirst(t *testing.T) {
	const budget = 6400
	var d Debt
	if !d.Borrow(60, budget) || d.Borrow(41, budget) || !d.Borrow(40, budget) {
		t.Fatal("want a limit of 100 bytes")
	}
	if got, want := [3]int64{d.Repay(30), d.Repay(100), d.Repay(5)}, [3]int64{0, 30, 5}; got != want {
		t.Errorf("released %v, want %v", got, want)
	}
}
