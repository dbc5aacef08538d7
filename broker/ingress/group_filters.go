// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"math"
	"slices"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/keyfilter"
	"margay.dev/broker/queue"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/topic"
)

// This file has what the filters of groups add to their requests: grants that are limited to keys, the
// format version, and clients that know no filters.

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

// needsFormat reports whether a command stores a filter or a temporary group, and the format version does not
// permit that yet.
func (l *lane) needsFormat(f *wire.GroupCommand) bool {
	sets := f.HasSettings && (f.Op == wire.GroupCreate || f.Op == wire.GroupUpdate)
	if sets && f.Settings.Temporary() {
		return l.conn.srv.belowFormat(control.FormatTemporaryGroups)
	}
	return sets && f.Settings.Filter.Len() > 0 && l.conn.srv.belowFormat(control.FormatGroupFilters)
}

// raiseFormatFor raises the format version for a command. The rise is permanent, so a command that the shard
// would refuse must not cause it.
func (l *lane) raiseFormatFor(ctx context.Context, s *host.Shard, f *wire.GroupCommand, patterns []string) error {
	if err := f.Settings.Validate(); err != nil {
		return code.New(code.BadRequest, "group %q: %w", f.Group, err)
	}
	if patterns != nil && !keyfilter.Within(f.Settings.Filter, patterns) {
		return code.New(code.PermissionDenied, "the filter of group %q is too wide: the token grants only keys that match %q", f.Group, patterns)
	}
	if f.Op == wire.GroupUpdate {
		if _, err := queue.Infos(ctx, s, &wire.GroupQuery{Group: f.Group, Limit: 1}); err != nil {
			return err
		}
	}
	if f.Settings.Temporary() {
		return l.conn.srv.needFormat(ctx, control.FormatTemporaryGroups, "a temporary group")
	}
	return l.conn.srv.enableRouting(ctx)
}

func (l *lane) knowsFilters() bool {
	return wire.Features(l.conn.features.Load()).Has(wire.FeatureGroupFilters)
}

// dropsFilter reports whether the client would copy a group to the log's other shards without its filter.
func (l *lane) dropsFilter(id batch.LogID) bool {
	if l.knowsFilters() {
		return false
	}
	rl, _ := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	info := infoOf(rl)
	return info != nil && info.Shards > 1
}

// hiddenFilterID replaces the id of a filtered group in a listing without filters. After a forced promotion,
// a consumer restores its group from that listing, and only the id can tell the shard that lost the group
// that the settings are incomplete. Refusing the listing would stop the consumers of the other groups too.
const hiddenFilterID = math.MaxUint64

// checkCopy refuses to create a group from a listing that lacks its filter, or that it is temporary.
func (l *lane) checkCopy(f *wire.GroupCommand) error {
	if f.Op == wire.GroupCreate && f.GroupID == hiddenFilterID && (l.dropsFilter(f.Log) || l.dropsDeleteAfter(f.Log)) {
		return code.New(code.Unsupported, "restore group %q: it has a filter or is temporary, which this client does not support: upgrade the client", f.Group)
	}
	return nil
}

// hideFilters removes the filters from a response, if the client cannot parse them.
func (l *lane) hideFilters(f *wire.GroupQuery, out *wire.GroupInfos) error {
	if l.knowsFilters() {
		return nil
	}
	out.Unmatched = 0
	rl, _ := l.conn.srv.cfg.Table.Load().ByID(router.LogID(f.Log))
	info := infoOf(rl)
	// With this query, a client copies a group to added shards. The copies would get every message.
	copies := f.Group != "" && f.Shard == 0 && info != nil && info.Grown()
	restores := f.Group == "" && l.dropsFilter(f.Log)
	for i := range out.Infos {
		x := &out.Infos[i]
		filtered := x.Settings.Filter.Len() > 0
		if filtered && copies {
			return code.New(code.Unsupported, "group %q has a filter, and its stream has added shards: upgrade the client", f.Group)
		}
		if filtered && restores {
			x.ID = hiddenFilterID
		}
		x.Settings.Filter = nil
	}
	return nil
}
