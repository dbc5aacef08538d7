// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// errACLs is the response of a Kafka broker without an authorizer, which admin tools expect.
func errACLs() *errcode.Error {
	return errcode.New(errcode.SecurityDisabled, "Margay has no ACLs: the grants of an API key decide its access")
}

// DescribeACLs reports that Margay has no ACLs.
func (*Handler) DescribeACLs(context.Context, *kmsg.DescribeACLsRequest) kmsg.Response {
	out := kmsg.NewPtrDescribeACLsResponse()
	out.ErrorCode, out.ErrorMessage = errACLs().Fields()
	return out
}

// CreateACLs refuses each ACL.
func (*Handler) CreateACLs(_ context.Context, r *kmsg.CreateACLsRequest) kmsg.Response {
	out := kmsg.NewPtrCreateACLsResponse()
	code, message := errACLs().Fields()
	for range r.Creations {
		out.Results = append(out.Results, kmsg.CreateACLsResponseResult{ErrorCode: code, ErrorMessage: message})
	}
	return out
}

// DeleteACLs refuses each filter.
func (*Handler) DeleteACLs(_ context.Context, r *kmsg.DeleteACLsRequest) kmsg.Response {
	out := kmsg.NewPtrDeleteACLsResponse()
	code, message := errACLs().Fields()
	for range r.Filters {
		out.Results = append(out.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code, ErrorMessage: message})
	}
	return out
}
