// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/audit"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/code"
)

// record begins the audit entry of a request that the user may send, and that this broker coordinates.
func (h *Handler) record(action, group, detail string) audit.Finish {
	return h.Audit.Begin(audit.Command{
		Caller:   audit.CallerOf(h.User.Claims(), h.User.Remote),
		Action:   action,
		Resource: audit.InNamespace(h.User.Tenant, h.User.Namespace, "kafka-groups", group),
		Detail:   detail,
	})
}

// resultOf converts Kafka's error code to the error that an audit entry shows.
func resultOf(kafkaCode int16) error {
	switch kafkaCode {
	case errcode.None:
		return nil
	case errcode.GroupIDNotFound, errcode.UnknownTopicOrPartition:
		return code.NotFound
	case errcode.NonEmptyGroup, errcode.GroupSubscribedToTopic, errcode.InconsistentGroupProtocol:
		return code.Conflict
	case errcode.GroupAuthorizationFailed, errcode.TopicAuthorizationFailed:
		return code.PermissionDenied
	}
	return code.OutcomeUnknown // a coordinator that fails or moves may have stored the change
}

// offsetDeleteResult is a refusal only if the request can have deleted no offset.
func offsetDeleteResult(r *kmsg.OffsetDeleteResponse) error {
	refusal := r.ErrorCode
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == errcode.None || p.ErrorCode == errcode.UnknownTopicOrPartition { // see [Handler.OffsetDelete]
				return nil
			}
			refusal = p.ErrorCode
		}
	}
	return resultOf(refusal)
}

// partitionsText lists partitions as in "partitions=orders:0+1,payments:3".
func partitionsText(topics []kmsg.OffsetDeleteRequestTopic) string {
	var text strings.Builder
	text.WriteString("partitions")
	beforeTopic := "="
	for _, t := range topics {
		before := beforeTopic + t.Topic + ":"
		for _, p := range t.Partitions {
			if text.Len() <= audit.MaxDetail {
				fmt.Fprint(&text, before, p.Partition)
			}
			before, beforeTopic = "+", ","
		}
	}
	return text.String()
}
