// SPDX-License-Identifier: Apache-2.0

package txnapi

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/txn"
)

// InitProducerID starts an idempotent or a transactional producer. Shards learn of the former with its
// first batch. As in Kafka, it gets a new id even if it presents its current one.
func (h *Handler) InitProducerID(ctx context.Context, r *kmsg.InitProducerIDRequest) kmsg.Response {
	out := kmsg.NewPtrInitProducerIDResponse()
	given := txn.Identity{Producer: rand.Int64()}
	switch {
	case r.Version >= 3 && (r.ProducerID == -1) != (r.ProducerEpoch == -1):
		out.ErrorCode = errcode.InvalidRequest
		h.reportProducer(errcode.New(out.ErrorCode, "the producer's current id and epoch must be given together"))
	case r.TransactionalID != nil:
		given, out.ErrorCode = h.initTransactional(ctx, r)
	}
	if out.ErrorCode != errcode.None {
		given = txn.Identity{Producer: -1, Epoch: -1}
	}
	out.ProducerID, out.ProducerEpoch = given.Producer, given.Epoch
	return out
}
