// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// expectation lists the error codes that clients handle in one kind of response. Handlers share their
// lookups and so their codes, but the Java client fails the application on a code that its handler of
// that response does not list, even one that is retriable elsewhere.
type expectation struct {
	handled []int16
	// retry replaces any other code of a passing fault, and failure any other code at all. If failure
	// is none, such a code stays, so that the application fails with the real cause.
	retry, failure int16
}

// apply replaces a code that clients do not handle.
func (e expectation) apply(code *int16) {
	switch {
	case *code == errcode.None || slices.Contains(e.handled, *code):
	case isPassing(*code):
		*code = e.retry
	case *code == errcode.InvalidTopic && e.failure != errcode.None: // no topic has such a name
		*code = errcode.UnknownTopicOrPartition
	case e.failure != errcode.None:
		*code = e.failure
	}
}

// isPassing reports whether the same request may succeed later.
func isPassing(code int16) bool {
	switch code {
	case errcode.UnknownTopicOrPartition, errcode.UnknownTopicID, errcode.LeaderNotAvailable,
		errcode.NotLeaderOrFollower, errcode.RequestTimedOut, errcode.KafkaStorageError,
		errcode.CoordinatorLoadInProgress, errcode.CoordinatorNotAvailable, errcode.NotCoordinator:
		return true
	}
	return false
}

// readCodes is the expectation of a request that a partition's leader serves to a consumer.
func readCodes(more ...int16) expectation {
	handled := append(more, errcode.NotLeaderOrFollower, errcode.UnknownTopicOrPartition, errcode.TopicAuthorizationFailed,
		errcode.FencedLeaderEpoch, errcode.UnknownLeaderEpoch)
	// Other failures are those of a limit or of a closing connection. Consumers must outlast them.
	return expectation{handled: handled, retry: errcode.NotLeaderOrFollower, failure: errcode.NotLeaderOrFollower}
}

// groupCodes is the expectation of a request that a group's coordinator serves.
func groupCodes(more ...int16) expectation {
	return expectation{handled: append(more, errcode.NotCoordinator), retry: errcode.CoordinatorNotAvailable}
}

func fetchCodes(version int16) expectation {
	// INVALID_REQUEST is for a partition that is listed twice, which no retry can cure.
	e := readCodes(errcode.OffsetOutOfRange, errcode.UnknownTopicID, errcode.CorruptMessage, errcode.UnknownServerError,
		errcode.InvalidRequest)
	if version >= 6 {
		e.handled = append(e.handled, errcode.KafkaStorageError)
	}
	return e
}

// restrictCodes makes a response hold only codes that clients expect from it. The responses that are
// not listed need nothing: clients retry their passing faults, and report the rest.
func restrictCodes(response kmsg.Response) {
	switch r := response.(type) {
	case *kmsg.FetchResponse:
		e := fetchCodes(r.Version)
		for _, t := range r.Topics {
			for i := range t.Partitions {
				e.apply(&t.Partitions[i].ErrorCode)
			}
		}
	case *kmsg.ListOffsetsResponse:
		e := readCodes(errcode.KafkaStorageError, errcode.UnsupportedVersion, errcode.InvalidRequest, errcode.OffsetNotAvailable)
		for _, t := range r.Topics {
			for i := range t.Partitions {
				e.apply(&t.Partitions[i].ErrorCode)
			}
		}
	case *kmsg.OffsetForLeaderEpochResponse:
		e := readCodes(errcode.KafkaStorageError)
		for _, t := range r.Topics {
			for i := range t.Partitions {
				e.apply(&t.Partitions[i].ErrorCode)
			}
		}
	case *kmsg.OffsetCommitResponse:
		e := groupCodes(errcode.CoordinatorLoadInProgress, errcode.UnknownTopicOrPartition, errcode.RequestTimedOut)
		for _, t := range r.Topics {
			for i := range t.Partitions {
				e.apply(&t.Partitions[i].ErrorCode)
			}
		}
	case *kmsg.JoinGroupResponse:
		groupCodes(errcode.CoordinatorLoadInProgress).apply(&r.ErrorCode)
	case *kmsg.SyncGroupResponse:
		groupCodes().apply(&r.ErrorCode)
	case *kmsg.HeartbeatResponse:
		groupCodes().apply(&r.ErrorCode)
	}
}
