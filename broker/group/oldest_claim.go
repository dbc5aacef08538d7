// SPDX-License-Identifier: Apache-2.0

package group

// OldestClaim returns the delivery number of a group's earliest message that is still in flight, or 0 if
// there is none. The result changes when that attempt ends, so two equal results show that it has not.
func (v *View) OldestClaim(name string) (deliveryID uint64) {
	g := v.s.groups.byName[name]
	if g == nil || g.work == nil {
		return 0
	}
	for _, c := range g.work.claims.byOffset.all() {
		if deliveryID == 0 || c.deliveryID < deliveryID {
			deliveryID = c.deliveryID
		}
	}
	return deliveryID
}
