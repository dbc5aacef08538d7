// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"

	"margay.dev/wire/control"
)

// NeedFormat permanently raises the format version to at least needed. The action, such as "a temporary
// group", appears in the log and in errors. If a process holds the version back, the error names it.
func (s *Server) NeedFormat(ctx context.Context, needed control.Format, action string) error {
	return s.brokers.NeedFormat(ctx, needed, action)
}

// EnableRouting permanently raises the format version to the one that permits calls, and consumer groups
// with a filter. If a process holds the version back, the error names it.
func (s *Server) EnableRouting(ctx context.Context) error {
	return s.brokers.EnableRouting(ctx)
}
