// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"errors"
	"fmt"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/code"
)

var (
	// ErrRefused closes a connection because of a request that has no response, and is logged.
	ErrRefused = errors.New("request refused")
	// ErrReplaced closes a connection without a response. A client that still uses it repeats its requests
	// on a new one.
	ErrReplaced = errors.New("the producer may have replaced this connection, so its request may be late")
)

// Refuse returns an error that wraps [ErrRefused].
func Refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// ImportingError refuses a producer of a topic that is being imported. Every client retries after its code,
// and takes it for proof that the batch is not stored.
func ImportingError(topic string) *errcode.Error {
	return errcode.New(errcode.NotEnoughReplicas, "the topic %s is being imported, and accepts producers after `margay kafka-import finish`", topic)
}

// PartitionError translates the failure of a request for one shard. A batch that may have been
// stored never gets a code that would let the client conclude that it was not.
func PartitionError(err error) *errcode.Error {
	e := code.From(err)
	out := &errcode.Error{Code: errcode.PolicyViolation, Message: e.Message}
	switch is := e.Code; {
	case is == code.OutOfOrder && e.Class == code.ClassUnknown:
		// No client retries a batch this old. Its producer has restarted its sequences, and would take
		// DUPLICATE_SEQUENCE_NUMBER for success.
		out.Code = errcode.OutOfOrderSequenceNumber
	case e.Class == code.ClassUnknown: // before all codes that would report the batch as not stored
		out.Code = errcode.RequestTimedOut
	case is == code.OutOfOrder:
		out.Code = errcode.OutOfOrderSequenceNumber
	case is == code.TakenOver:
		out.Code = errcode.InvalidProducerEpoch
	case is == code.Conflict:
		out.Code = errcode.InvalidTxnState
	case is == code.StorageFull, is == code.Quarantined:
		out.Code = errcode.KafkaStorageError
	case is == code.NotFound && e.Details.Set.Has(code.DetailIndex):
		// A queue has refused an unmatched key. Clients would retry an unknown topic until their timeout.
	case is == code.NotFound, is == code.Deleted:
		out.Code = errcode.UnknownTopicOrPartition
	case is == code.PermissionDenied:
		out.Code = errcode.TopicAuthorizationFailed
	case is == code.TooLarge:
		out.Code = errcode.MessageTooLarge
	case is == code.OutOfRange:
		out.Code = errcode.OffsetOutOfRange
	case e.Class == code.ClassRefused, is == code.Closed, is == code.Unauthenticated:
		out.Code = errcode.NotLeaderOrFollower // Closed and Unauthenticated mean that the native connection is closing
	}
	return out
}
