// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// errACLs is the response of a Kafka broker without an authorizer, which admin tools expect.
func errACLs() *errcode.Error {
	return errcode.New(errcode.SecurityDisabled, "Margay has no ACLs: the grants of an API key decide its access")
}

func (*conn) describeACLs(context.Context, *kmsg.DescribeACLsRequest) kmsg.Response {
	out := kmsg.NewPtrDescribeACLsResponse()
	out.ErrorCode, out.ErrorMessage = errACLs().Fields()
	return out
}

func (*conn) createACLs(_ context.Context, r *kmsg.CreateACLsRequest) kmsg.Response {
	out := kmsg.NewPtrCreateACLsResponse()
	code, message := errACLs().Fields()
	for range r.Creations {
		out.Results = append(out.Results, kmsg.CreateACLsResponseResult{ErrorCode: code, ErrorMessage: message})
	}
	return out
}

func (*conn) deleteACLs(_ context.Context, r *kmsg.DeleteACLsRequest) kmsg.Response {
	out := kmsg.NewPtrDeleteACLsResponse()
	code, message := errACLs().Fields()
	for range r.Filters {
		out.Results = append(out.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code, ErrorMessage: message})
	}
	return out
}
