// SPDX-License-Identifier: Apache-2.0

package controlplane

import "context"

// EnableRouting permanently raises the format version to the one that permits calls, and consumer groups
// with a filter. If a process holds the version back, the error names it.
func (s *Server) EnableRouting(ctx context.Context) error {
	return s.brokers.EnableRouting(ctx)
}
