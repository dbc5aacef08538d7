// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file keeps clients that know no temporary groups from copying one as a permanent group. They copy
// groups in the same three ways that would drop a filter.

func (l *lane) knowsTemporaryGroups() bool {
	return wire.Features(l.conn.features.Load()).Has(wire.FeatureTemporaryGroups)
}

// dropsDeleteAfter reports whether the client would copy a temporary group to the log's other shards as a
// permanent one.
func (l *lane) dropsDeleteAfter(id batch.LogID) bool {
	if l.knowsTemporaryGroups() {
		return false
	}
	rl, _ := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	info := infoOf(rl)
	return info != nil && info.Shards > 1
}

// hideTemporary is like [lane.hideFilters] for temporary groups. It also removes the count of dropped messages,
// if the client cannot parse that.
func (l *lane) hideTemporary(f *wire.GroupQuery, out *wire.GroupInfos) error {
	if !wire.Features(l.conn.features.Load()).Has(wire.FeatureDropped) {
		out.Dropped = 0
	}
	if l.knowsTemporaryGroups() {
		return nil
	}
	rl, _ := l.conn.srv.cfg.Table.Load().ByID(router.LogID(f.Log))
	info := infoOf(rl)
	copies := f.Group != "" && f.Shard == 0 && info != nil && info.Grown()
	restores := f.Group == "" && l.dropsDeleteAfter(f.Log)
	for i := range out.Infos {
		x := &out.Infos[i]
		if x.Settings.Temporary() && copies {
			return code.New(code.Unsupported, "group %q is temporary, and its stream has added shards: upgrade the client", f.Group)
		}
		if x.Settings.Temporary() && restores {
			x.ID = hiddenFilterID
		}
		x.Settings.DeleteAfter = nil
	}
	return nil
}
