// SPDX-License-Identifier: Apache-2.0

package controlplane

import "context"

// EnableGroupFilters permanently raises the format version to the one that permits consumer groups with a
// filter. If a process holds the version back, the error names it.
func (s *Server) EnableGroupFilters(ctx context.Context) error {
	return s.brokers.EnableGroupFilters(ctx)
}
