// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// DefaultLocalMaxAge is the [Log.LocalMaxAge] of a log that is tiered without one.
const DefaultLocalMaxAge = 24 * time.Hour

func (p *LogPatch) applyTier(l *Log, fixed *problems) {
	if p.Tiered != nil && !*p.Tiered && l.Tiered {
		fixed.add("tiered", "cannot be turned off, because the store may hold the only copy of old records: "+
			"set local_max_age and local_max_bytes to 0 to keep new records on the disks too")
	}
	if p.Tiered != nil && *p.Tiered {
		l.Tiered = true
	}
}

func (l *Log) validateTier(ps *problems) {
	if !l.Tiered {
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

// TierPrunePath is the path of the request that lists or removes the objects that no stream uses.
const TierPrunePath = "/v1/tier/prune"

// TierPruneRequest is the request body of [Client.PruneTier]. The zero value changes nothing.
type TierPruneRequest struct {
	Logs       []string `json:"logs,omitzero" minItems:"1" maxItems:"100" doc:"Ids of the logs to examine. Omit it for the whole store; an empty list is refused"`
	Remove     bool     `json:"remove,omitempty" doc:"Remove the duplicates"`
	AcceptLoss bool     `json:"accept_loss,omitempty" doc:"With remove: also remove the objects that may hold the only copy of records"`
}

// The kinds of a [TierLeftover].
const (
	LeftoverDuplicate = "duplicate" // a second copy of a segment of the stream
	LeftoverStray     = "stray"     // object of a shard that does not have its records
	LeftoverUnlisted  = "unlisted"  // object of a stream or shard that is not in the catalog
)

// TierLeftover describes the unused objects of one kind that a log has left in the store.
type TierLeftover struct {
	LogID   string `json:"log_id"`
	Log     string `json:"log,omitempty" doc:"The log's full name; absent if it is not in the catalog"`
	Kind    string `json:"kind" doc:"duplicate, stray or unlisted. The last two may hold the only copy of records"`
	Objects int64  `json:"objects" doc:"Objects before the request"`
	Bytes   int64  `json:"bytes" doc:"Their size"`
	Removed int64  `json:"removed" doc:"Objects that the request has removed"`
	Kept    string `json:"kept,omitempty" doc:"Why objects cannot be removed now"`
}

// TierPrune is the result of [Client.PruneTier]. It omits the shards that have no leader.
type TierPrune struct {
	Leftovers []TierLeftover `json:"leftovers"`
	More      bool           `json:"more" doc:"The list or the removal has reached the limit of one request; repeat a removal to continue it"`
}

// PruneTier lists the objects in the store that no stream uses, and removes them if req permits that. It
// never removes an object that a stream, an upload or a broker's orphaned files need. It can be repeated,
// and may take 45 s, which exceeds [DefaultTimeout].
func (c *Client) PruneTier(ctx context.Context, req TierPruneRequest) (TierPrune, error) {
	return fetch[TierPrune](ctx, c, http.MethodPost, TierPrunePath, 0, req)
}

// The paths of the requests that list and recover the streams in the store. Both may take longer than one
// request, so the caller repeats them with the same attempt while the response is pending.
const (
	TierStreamsPath = "/v1/tier/streams"
	TierRecoverPath = "/v1/tier/recover"
)

// StoredStream describes a stream that has objects or descriptions in the store.
type StoredStream struct {
	ID        string       `json:"id"`
	Name      string       `json:"name,omitempty" doc:"tenant/namespace/name. Empty if neither the store nor the cluster knows it"`
	InCluster bool         `json:"in_cluster" doc:"The cluster has a stream with this id"`
	Shards    int          `json:"shards" doc:"Without settings, the stream may have had more"`
	Objects   int          `json:"objects"`
	Bytes     int64        `json:"bytes"`
	Settings  *LogDocument `json:"settings,omitempty" doc:"As the store describes them"`
}

// StoredStreams lists the streams in the store.
type StoredStreams struct {
	Pending bool           `json:"pending,omitempty" doc:"The store is still being read: repeat the request with this attempt"`
	Attempt string         `json:"attempt"`
	Items   []StoredStream `json:"items"`
}

// The rules that [RecoverRequest.Histories] accepts in addition to ids. What a shard serves now competes too.
const (
	HistoryNewest  = "newest"  // the history with the latest record
	HistoryLongest = "longest" // the history that reaches the highest offset
)

// RecoverRequest asks to make a stream's objects in the store readable.
type RecoverRequest struct {
	Attempt string `json:"attempt" minLength:"1" maxLength:"64" doc:"Random, and the same while the response is pending"`
	ID      string `json:"id" doc:"The stream's id"`
	Name    string `json:"name,omitempty" doc:"tenant/namespace/name, for a stream that the cluster lacks. Default: its name in the store"`

	Shards      int    `json:"shards,omitempty" doc:"If the store has no settings: the number of shards. Default: up to the last one with an object"`
	FirstShards int    `json:"first_shards,omitempty" doc:"If the store has no settings, and shards were added: their original number"`
	Partitioner string `json:"partitioner,omitempty" doc:"If the store has no settings: the hash that maps keys to shards"`

	Histories  []string `json:"histories,omitempty" maxItems:"1025" doc:"For shards with several histories: their ids, and newest or longest for the others"`
	AcceptLoss bool     `json:"accept_loss,omitempty" doc:"Go on without missing or damaged objects, and without replicas that are damaged or down"`
	DryRun     bool     `json:"dry_run,omitempty" doc:"Only describe the recovery"`
}

// The values of [ShardRecovery.State].
const (
	RecoveryComplete  = "complete"  // the shard needs nothing from the store
	RecoveryReady     = "ready"     // it can be recovered
	RecoveryUndecided = "undecided" // one of its histories must be chosen
	RecoveryLossy     = "lossy"     // its losses must be accepted
	RecoveryDone      = "recovered"
)

// Recovery is the outcome of a [RecoverRequest]. While a shard is undecided or lossy, no shard changes.
type Recovery struct {
	Pending bool            `json:"pending,omitempty" doc:"The recovery is in progress: repeat the request"`
	Stream  *LogDocument    `json:"stream,omitempty"`
	Shards  []ShardRecovery `json:"shards,omitempty"`
}

// ShardRecovery is one shard's part of a [Recovery].
type ShardRecovery struct {
	Shard      uint32 `json:"shard"`
	State      string `json:"state" doc:"complete, ready, undecided, lossy or recovered"`
	FromOffset uint64 `json:"from_offset" doc:"The shard's first offset afterwards"`
	ToOffset   uint64 `json:"to_offset" doc:"The offset after its last record or skip"`

	Histories []ShardHistory `json:"histories,omitempty" doc:"The choices, if there are several"`
	Losses    []string       `json:"losses,omitempty" doc:"What accept_loss gives up"`
	Replaced  uint64         `json:"replaced,omitempty" doc:"Offsets that the shard serves now, and that the chosen history lacks"`
	Aborted   int            `json:"aborted,omitempty" doc:"Kafka transactions that were unfinished at the last upload"`
}

// ShardHistory is one of several sequences of records that have used a shard's offsets.
type ShardHistory struct {
	ID         string    `json:"id"`
	Current    bool      `json:"current,omitempty" doc:"The shard serves it now"`
	ForkOffset uint64    `json:"fork_offset" doc:"From here on, no other history has its records"`
	ToOffset   uint64    `json:"to_offset" doc:"The offset after its last record or skip"`
	LastAppend time.Time `json:"last_append"`
}

// StoredStreams lists the streams in the brokers' store, whichever cluster owns it.
func (c *Client) StoredStreams(ctx context.Context) ([]StoredStream, error) {
	path := TierStreamsPath + "?attempt=" + rand.Text()
	var list StoredStreams
	err := whilePending(ctx, func() (pending bool, err error) {
		list, err = fetch[StoredStreams](ctx, c, http.MethodGet, path, 0, nil)
		return list.Pending, err
	})
	return list.Items, err
}

// RecoverStream makes a stream's objects in the store readable, and creates the stream if the cluster lacks
// it. It sets req.Attempt, and returns once the recovery has ended or needs a decision; see [Recovery]. After
// an error, calling it again completes the recovery.
func (c *Client) RecoverStream(ctx context.Context, req RecoverRequest) (Recovery, error) {
	req.Attempt = rand.Text()
	var r Recovery
	err := whilePending(ctx, func() (pending bool, err error) {
		r, err = fetch[Recovery](ctx, c, http.MethodPost, TierRecoverPath, 0, req)
		return r.Pending, err
	})
	return r, err
}

// whilePending repeats a request. Once one was pending, it also outlasts the elections that a recovery causes.
func whilePending(ctx context.Context, request func() (pending bool, err error)) error {
	const pause, patience = 100 * time.Millisecond, time.Minute
	var accepted time.Time
	for {
		pending, err := request()
		transient := errors.Is(err, code.Unavailable) || errors.Is(err, code.Timeout)
		if err == nil && pending {
			accepted = time.Now()
		} else if !transient || time.Since(accepted) > patience {
			return err
		}
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}
