// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"slices"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/token"
	"margay.dev/wire/topic"
)

// This file has what the filters of groups add to their requests: grants that are limited to keys.

// consumeLimits returns the key patterns to which claims may consume a log. It returns nil if they may
// consume all of it, or none.
func (l *lane) consumeLimits(claims *token.Claims, id batch.LogID) []string {
	rl, found := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	if !found || claims.Allows(token.Consume, rl.Name) {
		return nil
	}
	return claims.ConsumeLimits(rl.Name)
}

// mayConsumeKeys is like mayConsume for a consumer that is limited to key patterns, unless they are nil.
// The shard checks its group against those patterns, so a later token must cover them all.
func (l *lane) mayConsumeKeys(claims *token.Claims, id batch.LogID, patterns []string) error {
	err := l.mayConsume(claims, id)
	if err == nil || patterns == nil {
		return err
	}
	granted := l.consumeLimits(claims, id)
	for _, p := range patterns {
		if !slices.ContainsFunc(granted, func(g string) bool { return topic.Contains(g, p) }) {
			return err
		}
	}
	rl, _ := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	if info := infoOf(rl); info != nil {
		return checkGroupStorage(info)
	}
	return err // the log has just been deleted
}

// mayGroupOfKeys is like mayGroup, and also accepts a grant that is limited to keys. It returns that grant's
// patterns, which the caller must apply, or nil.
func (l *lane) mayGroupOfKeys(id batch.LogID, n uint32) (_ *host.Shard, patterns []string, _ error) {
	s, err := l.mayGroup(id, n)
	if err == nil {
		return s, nil, nil
	}
	claims := l.conn.claims.Load()
	patterns = l.consumeLimits(claims, id)
	if patterns == nil {
		return nil, nil, err
	}
	if err := l.mayConsumeKeys(claims, id, patterns); err != nil {
		return nil, nil, err
	}
	s, refused := l.led(l.conn.srv.cfg.Table.Load(), id, n)
	if refused != nil {
		return nil, nil, refused
	}
	return s, patterns, nil
}
