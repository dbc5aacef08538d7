// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"
	"testing"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
)

func TestPendingOffsetsThatReplaceOthersAreBoundedAtTheTenantsLimit(t *testing.T) {
	withRig(t, func(r *rig) {
		change := func(producer int64, state batch.SlotState) {
			c := txn.Change{Identity: txn.Identity{Producer: producer}, Number: 1, State: state}
			_, code := r.ChangeSlot(r.t.Context(), readers, "id", c)
			r.code("change the slot", code, errcode.None)
		}
		send := func(producer int64, metadata int) int16 {
			offsets := Offsets{first: {Topic: "t", Offset: 2, Metadata: strings.Repeat("x", metadata)}}
			return r.CommitInTransaction(r.t.Context(), readers, txn.Request{Identity: txn.Identity{Producer: producer}}, outside, offsets)
		}
		r.code("commit", r.commit(outside, 1), errcode.None)
		for producer := range int64(3) {
			change(producer, batch.SlotOpen)
		}
		r.ledger.mu.Lock()
		r.ledger.put(namesInShard(readers.Tenant, 1)[0], usage{groups: 1, bytes: TenantBytes})
		r.ledger.mu.Unlock()

		r.code("a larger offset", send(0, 1), errcode.InvalidCommitOffsetSize)
		r.code("the owner", send(0, 0), errcode.None)
		r.code("its retry", send(0, 0), errcode.None)
		r.code("its successor", send(1, 0), errcode.None)
		r.code("a third copy", send(2, 0), errcode.InvalidCommitOffsetSize)
		change(0, batch.SlotCommitted)
		r.code("after a commit", send(2, 0), errcode.None)
	})
}
