// SPDX-License-Identifier: Apache-2.0

// Package errcode lists the Kafka error codes that the listener returns.
package errcode

import (
	"errors"
	"fmt"

	native "margay.dev/wire/code"
)

// The codes have the names and numbers of the Kafka protocol guide.
const (
	UnknownServerError                 int16 = -1
	None                               int16 = 0
	OffsetOutOfRange                   int16 = 1
	CorruptMessage                     int16 = 2
	UnknownTopicOrPartition            int16 = 3
	LeaderNotAvailable                 int16 = 5
	NotLeaderOrFollower                int16 = 6
	RequestTimedOut                    int16 = 7
	MessageTooLarge                    int16 = 10
	OffsetMetadataTooLarge             int16 = 12
	CoordinatorLoadInProgress          int16 = 14
	CoordinatorNotAvailable            int16 = 15
	NotCoordinator                     int16 = 16
	InvalidTopic                       int16 = 17
	NotEnoughReplicas                  int16 = 19
	InvalidRequiredAcks                int16 = 21
	IllegalGeneration                  int16 = 22
	InconsistentGroupProtocol          int16 = 23
	InvalidGroupID                     int16 = 24
	UnknownMemberID                    int16 = 25
	InvalidSessionTimeout              int16 = 26
	RebalanceInProgress                int16 = 27
	InvalidCommitOffsetSize            int16 = 28
	TopicAuthorizationFailed           int16 = 29
	GroupAuthorizationFailed           int16 = 30
	InvalidTimestamp                   int16 = 32
	UnsupportedSaslMechanism           int16 = 33
	IllegalSaslState                   int16 = 34
	UnsupportedVersion                 int16 = 35
	TopicAlreadyExists                 int16 = 36
	InvalidPartitions                  int16 = 37
	InvalidReplicationFactor           int16 = 38
	InvalidReplicaAssignment           int16 = 39
	InvalidConfig                      int16 = 40
	InvalidRequest                     int16 = 42
	UnsupportedForMessageFormat        int16 = 43
	PolicyViolation                    int16 = 44
	OutOfOrderSequenceNumber           int16 = 45
	InvalidProducerEpoch               int16 = 47
	InvalidTxnState                    int16 = 48
	InvalidProducerIDMapping           int16 = 49
	InvalidTransactionTimeout          int16 = 50
	ConcurrentTransactions             int16 = 51
	TransactionalIDAuthorizationFailed int16 = 53
	SecurityDisabled                   int16 = 54
	OperationNotAttempted              int16 = 55
	KafkaStorageError                  int16 = 56
	SaslAuthenticationFailed           int16 = 58
	UnknownProducerID                  int16 = 59
	NonEmptyGroup                      int16 = 68
	GroupIDNotFound                    int16 = 69
	FetchSessionIDNotFound             int16 = 70
	InvalidFetchSessionEpoch           int16 = 71
	FencedLeaderEpoch                  int16 = 74
	UnknownLeaderEpoch                 int16 = 75
	UnsupportedCompressionType         int16 = 76
	OffsetNotAvailable                 int16 = 78
	MemberIDRequired                   int16 = 79
	GroupMaxSizeReached                int16 = 81
	FencedInstanceID                   int16 = 82
	GroupSubscribedToTopic             int16 = 86
	InvalidRecord                      int16 = 87
	UnstableOffsetCommit               int16 = 88
	ProducerFenced                     int16 = 90
	InvalidUpdateVersion               int16 = 95
	UnknownTopicID                     int16 = 100
	TransactionalIDNotFound            int16 = 105
	FetchSessionTopicIDError           int16 = 106
	FencedMemberEpoch                  int16 = 110
	UnreleasedInstanceID               int16 = 111
	UnsupportedAssignor                int16 = 112
	StaleMemberEpoch                   int16 = 113
	InvalidRegularExpression           int16 = 128
)

// Error is a Kafka error code with an explanation for the responses that can carry one.
type Error struct {
	Code    int16
	Message string
}

// New returns an error with a formatted message.
func New(code int16, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return fmt.Sprintf("%s (Kafka error %d)", e.Message, e.Code) }

// OrReadOnly returns e. If cause is the refusal of a read-only site, the result has its message instead,
// which names the new site.
func (e *Error) OrReadOnly(cause error) *Error {
	if !errors.Is(cause, native.ReadOnly) {
		return e
	}
	return &Error{Code: e.Code, Message: native.From(cause).Message}
}

// Fields returns the error code and message of a response. If e is nil, they report success.
func (e *Error) Fields() (int16, *string) {
	if e == nil {
		return None, nil
	}
	return e.Code, &e.Message
}

// Retriable reports whether Kafka producers resend a batch after this error.
func (e *Error) Retriable() bool {
	switch e.Code {
	case CorruptMessage, UnknownTopicOrPartition, LeaderNotAvailable, NotLeaderOrFollower, RequestTimedOut,
		NotEnoughReplicas, KafkaStorageError:
		return true
	}
	return false
}

// The codes of share sessions.
const (
	InvalidRecordState       int16 = 121
	ShareSessionNotFound     int16 = 122
	InvalidShareSessionEpoch int16 = 123
)
