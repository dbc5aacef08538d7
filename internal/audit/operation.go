// SPDX-License-Identifier: Apache-2.0

package audit

import "context"

// Operation names a REST request in its audit entry.
type Operation struct {
	ID   string // the operation's id in the OpenAPI document
	Path string // the request's escaped path
}

type operationKey struct{}

// WithOperation returns the context for a request that only checks the credential of another request, op,
// in the same process. If the control plane refuses the credential, its entry names op. This is no header,
// because a caller must not choose what its entry says.
func WithOperation(ctx context.Context, op Operation) context.Context {
	return context.WithValue(ctx, operationKey{}, op)
}

// OperationOf returns the operation that [WithOperation] has put in ctx, if any.
func OperationOf(ctx context.Context) (op Operation, ok bool) {
	op, ok = ctx.Value(operationKey{}).(Operation)
	return op, ok
}
