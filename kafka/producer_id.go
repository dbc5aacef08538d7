// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// initProducerID starts an idempotent producer. Shards learn of it with its first batch. As in Kafka,
// a producer without transactions gets a new id even if it presents its current one.
func (c *conn) initProducerID(_ context.Context, r *kmsg.InitProducerIDRequest) kmsg.Response {
	out := kmsg.NewPtrInitProducerIDResponse()
	if refusal := checkInitProducerID(r); refusal != nil {
		// The response has no field for the reason.
		c.srv.report("a Kafka producer was refused an id", "remote", c.socket.RemoteAddr().String(), "client", c.user.clientID, "cause", refusal)
		out.ErrorCode, out.ProducerID, out.ProducerEpoch = refusal.Code, -1, -1
		return out
	}
	out.ProducerID = rand.Int64()
	return out
}

func checkInitProducerID(r *kmsg.InitProducerIDRequest) *errcode.Error {
	switch {
	case r.TransactionalID != nil:
		return errTransactions()
	case r.Version >= 3 && (r.ProducerID == -1) != (r.ProducerEpoch == -1):
		return errcode.New(errcode.InvalidRequest, "the producer's current id and epoch must be given together")
	}
	return nil
}
