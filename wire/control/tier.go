// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"time"
)

// DefaultLocalMaxAge is the [Log.LocalMaxAge] of a log that is tiered without one.
const DefaultLocalMaxAge = 24 * time.Hour

// setTier applies the settings that a request gives. The default age applies only when tiering begins,
// because zero means that there is no limit.
func (l *Log) setTier(tiered *bool, maxAge *Duration, maxBytes *int64) {
	if tiered != nil && *tiered && !l.Tiered {
		l.Tiered, l.LocalMaxAge = true, DefaultLocalMaxAge
	}
	setDuration(&l.LocalMaxAge, maxAge)
	set(&l.LocalMaxBytes, maxBytes)
}

func (p *LogPatch) applyTier(l *Log, fixed *problems) {
	if p.Tiered != nil && !*p.Tiered && l.Tiered {
		fixed.add("tiered", "cannot be turned off, because the store may hold the only copy of old records: "+
			"set local_max_age and local_max_bytes to 0 to keep new records on the disks too")
	}
	l.setTier(p.Tiered, p.LocalMaxAge, p.LocalMaxBytes)
}

func (l *Log) validateTier(ps *problems) {
	if !l.Tiered {
		const nothing = "applies only to a tiered stream: leave it out, or set tiered"
		if l.LocalMaxAge != 0 {
			ps.add("local_max_age", nothing)
		}
		if l.LocalMaxBytes != 0 {
			ps.add("local_max_bytes", nothing)
		}
		return
	}
	switch {
	case l.Preset == PresetCache || l.Preset == PresetQueue:
		ps.add("tiered", "a %s cannot be tiered, because it compacts its old segments: use a stream", l.Preset)
	case l.Keep == KeepNewest || l.Keep == KeepUnsettled:
		ps.add("keep", "%q compacts old segments, and a tiered stream cannot: it needs keep %q", l.Keep, KeepAll)
	}
	if l.Storage == StorageMemory {
		ps.add("storage", "%q has no segments to upload: a tiered stream needs storage %q", l.Storage, StorageDisk)
	}
	if l.OnFull == OnFullDropOldest {
		ps.add("on_full", "%q would delete the records in the store first, which frees no disk space: "+
			"a tiered stream needs on_full %q", l.OnFull, OnFullRefuse)
	}
	if l.LocalMaxAge != 0 && l.LocalMaxAge < MinMaxAge {
		ps.add("local_max_age", "%v is below the minimum of %v; 0 means no limit", Duration(l.LocalMaxAge), Duration(MinMaxAge))
	}
}

// StatusTier reports the store of tiered logs. Its figures cover the shards that have a leader.
type StatusTier struct {
	Store        string   `json:"store" doc:"The store's URL"`
	RemoteBytes  int64    `json:"remote_bytes" doc:"Size of the uploaded segments"`
	BacklogBytes int64    `json:"backlog_bytes" doc:"Size of the sealed segments that await their upload"`
	BacklogAge   Duration `json:"backlog_age" doc:"How long the oldest of them has waited"`
	// Partial is set if a tiered shard is not served. The figures are then lower bounds.
	Partial bool `json:"partial,omitempty" doc:"A tiered shard is not served, so the figures are lower bounds"`
}

// CheckTier is the [StatusCheck.Name] for a broker's access to the store.
const CheckTier = "tier"

// WarningTier is the [StatusWarning.Name] for a tiered log whose objects or manifest need attention.
const WarningTier = "tier"

// TierClaimPath is the path of the request that claims the store.
const TierClaimPath = "/v1/tier/claim"

// TierClaimRequest is the request body that makes a cluster the owner of its brokers' store.
type TierClaimRequest struct {
	Force bool `json:"force,omitempty" doc:"Take the store from another owner, which then stops uploading and deleting. This cluster may delete objects that the other one needs"`
}

// TierClaim describes a store that every live broker can use.
type TierClaim struct {
	Store   string   `json:"store" doc:"The store's URL"`
	Brokers []string `json:"brokers" doc:"The brokers that have read the claim and written to the store"`
}

// ClaimTier makes the cluster the owner of the store that its brokers are configured with. Brokers
// change only a store that their cluster owns. The call is idempotent.
func (c *Client) ClaimTier(ctx context.Context, req TierClaimRequest) (TierClaim, error) {
	return fetch[TierClaim](ctx, c, http.MethodPost, TierClaimPath, 0, req)
}
