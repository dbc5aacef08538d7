// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"errors"

	"margay.dev/cluster/load"
	"margay.dev/wire/control"
)

// Deduplicated is a stream whose publishers give each record a new dedup id.
type Deduplicated struct{ *System }

// OpenDeduplicated is like [Open]. A stream that it creates has the window [load.DedupWindow].
func OpenDeduplicated(ctx context.Context, cfg Config) (Deduplicated, error) {
	s, err := Open(ctx, cfg)
	if err != nil || cfg.Stream != "" {
		return Deduplicated{s}, err
	}
	patch := control.LogPatch{DedupWindow: new(control.Duration(load.DedupWindow))}
	if _, err := s.api.Logs(s.preset).Update(ctx, s.own.Tenant, s.own.Namespace, s.own.Name, 0, patch); err != nil {
		return Deduplicated{}, errors.Join(err, s.Close())
	}
	return Deduplicated{s}, nil
}

// Publisher is like [System.Publisher].
func (s Deduplicated) Publisher(ctx context.Context, i int, done load.Done) (load.Publisher, error) {
	p, err := s.shardPublisher(ctx, i, done)
	if err != nil {
		return nil, err
	}
	p.dedupID = func(n int) string { return load.DedupID(i, n) }
	return p, nil
}
