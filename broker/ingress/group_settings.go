// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"margay.dev/broker/group"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// This file has the rules for the settings of a group that earlier releases lack: they raise the format version,
// and are hidden from the clients that cannot parse them.

// laterSetting is a setting of a group that needs a feature of the protocol and a format version.
type laterSetting struct {
	feature wire.Features
	isSet   func(*batch.GroupSettings) bool
	hide    func(*batch.GroupSettings)
}

// laterSettings returns those settings, with the highest format version first.
func laterSettings() [3]laterSetting {
	return [...]laterSetting{
		{
			feature: wire.FeatureThrottles,
			isSet:   func(s *batch.GroupSettings) bool { return !s.Throttle.IsZero() },
			hide:    func(s *batch.GroupSettings) { s.Throttle = nil },
		},
		{
			feature: wire.FeatureTemporaryGroups,
			isSet:   (*batch.GroupSettings).Temporary,
			hide:    func(s *batch.GroupSettings) { s.DeleteAfter = nil },
		},
		{
			feature: wire.FeatureGroupFilters,
			isSet:   func(s *batch.GroupSettings) bool { return s.Filter.Len() > 0 },
			hide:    func(s *batch.GroupSettings) { s.Filter = nil },
		},
	}
}

// knows reports whether the client has agreed on a feature.
func (l *lane) knows(feature wire.Features) bool {
	return wire.Features(l.conn.features.Load()).Has(feature)
}

// shardCount returns a log's number of shards, or 0 if the log has been deleted.
func (l *lane) shardCount(id batch.LogID) uint32 {
	rl, _ := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	if info := infoOf(rl); info != nil {
		return uint32(info.Shards)
	}
	return 0
}

// dropsSetting reports whether the client would copy a group to the log's other shards without the setting that
// needs a feature.
func (l *lane) dropsSetting(feature wire.Features, id batch.LogID) bool {
	return !l.knows(feature) && l.shardCount(id) > 1
}

// hideUnknown removes from a response what the client cannot parse.
//
// A client copies a group from such a response to the shards that lack it: after a stream has grown, after a
// forced promotion, and if a temporary group remains in only some. A group whose settings are incomplete gets
// [group.HiddenID], which no shard creates. Refusing the query would also stop the clients that copy nothing.
func (l *lane) hideUnknown(id batch.LogID, out *wire.GroupInfos) {
	if !l.knows(wire.FeatureGroupFilters) {
		out.Unmatched = 0
	}
	if !l.knows(wire.FeatureDropped) {
		out.Dropped = 0
	}
	for _, setting := range laterSettings() {
		if l.knows(setting.feature) {
			continue
		}
		copies := l.dropsSetting(setting.feature, id)
		for i := range out.Infos {
			x := &out.Infos[i]
			if copies && setting.isSet(&x.Settings) {
				x.ID = group.HiddenID
			}
			setting.hide(&x.Settings)
		}
	}
}
