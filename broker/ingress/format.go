// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// belowFormat reports whether the cluster has yet to reach a format version. Without a host, only the shard
// checks that.
func (s *Server) belowFormat(version control.Format) bool {
	return s.cfg.Host != nil && s.cfg.Host.Format() < version
}

// enableRouting raises the format version to the one that permits filters and calls. It has a route of its
// own, which a control plane of release 0.10 serves too.
func (s *Server) enableRouting(ctx context.Context) error {
	if s.cfg.EnableRouting == nil {
		return errNeedsFormat(control.FormatGroupFilters, "a group's filter or a call")
	}
	return s.cfg.EnableRouting(ctx)
}

// needFormat raises the format version for a request. The rise is permanent, so a request that the shard
// would refuse must not cause it.
func (s *Server) needFormat(ctx context.Context, needed control.Format, action string) error {
	if s.cfg.NeedFormat == nil {
		return errNeedsFormat(needed, action)
	}
	return s.cfg.NeedFormat(ctx, needed, action)
}

func errNeedsFormat(needed control.Format, action string) error {
	return code.New(code.Unsupported, "%s needs format version %d: run `margay format raise %[2]d`", action, needed)
}
