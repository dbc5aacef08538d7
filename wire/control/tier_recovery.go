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
	AcceptLoss bool     `json:"accept_loss,omitempty" doc:"Go on without missing or damaged objects, and without copies that are damaged or down"`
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
	ToOffset   uint64 `json:"to_offset" doc:"The offset after its last record"`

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
	ToOffset   uint64    `json:"to_offset" doc:"The offset after its last record"`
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
