// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/storage/tier"
)

// TierConfig configures a broker's store for tiered logs.
type TierConfig struct {
	// Store is nil if the broker has none. Its calls must return when their context ends; see
	// [tier.Interruptible].
	Store      tier.Store
	UploadRate int64 // bytes per second, over all shards; 0 for no limit
	CacheBytes int64 // memory for the objects that are being read; default 256 MiB
}

// TierStats describes the tiered shards that a broker leads.
type TierStats struct {
	Shards       int
	RemoteBytes  int64         // size of the uploaded segments
	BacklogBytes int64         // size of the sealed segments that await their upload
	BacklogAge   time.Duration // how long the oldest of them has waited
	// Failure is the error of an upload, sweep or deletion that has not succeeded since, or nil.
	Failure  error
	Warnings []TierWarning
}

// TierWarning reports a shard whose objects or manifest need an operator's attention.
type TierWarning struct {
	Shard   Ref
	Log     string // full name
	Message string
}

// TierOwner returns the owner that the store must name before this broker changes it. If the host has
// no catalog yet, known is false. It is safe for concurrent use.
func (h *Host) TierOwner() (owner tier.Owner, known bool) {
	if o := h.tierOwner.Load(); o != nil {
		return *o, true
	}
	return tier.Owner{}, false
}
