// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// ProcessorCursorPrefix starts the name of the cursor to which a processor copies its position in its
// input. The processor never reads that cursor.
const ProcessorCursorPrefix = "margay-processor."

// WarningProcessorBlocked is the [StatusWarning.Name] for a processor that has a blocked shard.
const WarningProcessorBlocked = "processor_blocked"

// Causes of a [ProcessorBlock].
const (
	BlockedRecord      = "bad_record"          // a record cannot be decoded, is rejected, or exceeds a limit
	BlockedHandler     = "handler_failed"      // the handler returns an error or panics
	BlockedState       = "bad_state"           // a key's state cannot be decoded or encoded
	BlockedDestination = "missing_destination" // an effect's log cannot be looked up
	BlockedGap         = "input_gap"           // records were deleted before they were processed
	BlockedCut         = "input_cut"           // the input has lost records that were processed
	BlockedRecreated   = "input_recreated"     // the input's name refers to another log
	BlockedDiverged    = "output_diverged"     // a destination and the state have lost different commits
	BlockedInput       = "input_refused"       // the input cannot be read
	BlockedCommit      = "state_refused"       // the state cannot be read or written
	BlockedEffects     = "output_refused"      // a destination refuses committed effects
	BlockedReset       = "reset_unfinished"    // a reset or a deletion is running, or was interrupted
)

// ProcessorDocument is a processor, which is identified by the cache that holds its state.
type ProcessorDocument struct {
	Name    string            `json:"name"`
	Input   string            `json:"input" doc:"Full name of the stream that it reads"`
	State   string            `json:"state" doc:"Full name of the cache that holds its state"`
	Lag     uint64            `json:"lag" doc:"Retained records of the input that it has not processed"`
	Members []ProcessorMember `json:"members" doc:"The running instances, in order of name"`
	Shards  []ProcessorShard  `json:"shards" doc:"The shards of the input, in order"`

	LagUnknown string `json:"lag_unknown,omitempty" doc:"Why the input could not be measured. If present, every lag is 0"`
}

// Blocked returns the shards that are blocked.
func (d *ProcessorDocument) Blocked() (blocked []ProcessorShard) {
	for _, s := range d.Shards {
		if s.Blocked != nil {
			blocked = append(blocked, s)
		}
	}
	return blocked
}

// ProcessorMember is a running instance of a processor.
type ProcessorMember struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since,omitzero" doc:"When it joined"`
}

// ProcessorShard is a processor's position in one shard of its input.
type ProcessorShard struct {
	Shard   uint32          `json:"shard"`
	Offset  uint64          `json:"offset" doc:"Offset of the next record to process"`
	Lag     uint64          `json:"lag"`
	Owner   string          `json:"owner,omitempty" doc:"Name of the member that processes the shard"`
	Blocked *ProcessorBlock `json:"blocked,omitempty"`
}

// ProcessorBlock describes why a processor does not advance in a shard.
type ProcessorBlock struct {
	Cause  string    `json:"cause" doc:"Such as bad_record, handler_failed or input_gap. The runbook lists them, and later releases may add others"`
	Offset uint64    `json:"offset" doc:"Offset in the input at which the shard waits"`
	Reason string    `json:"reason" doc:"The error, as the application reported it"`
	Since  time.Time `json:"since,omitzero"`

	Accepted bool `json:"accepted,omitempty" doc:"Whether an operator has accepted the loss, so that a member passes the block at its next attempt"`

	// Remedy and Loss depend only on Cause. The control plane adds them.
	Remedy string `json:"remedy,omitempty" doc:"How to continue without a loss, if that is possible"`
	Loss   string `json:"loss,omitempty" doc:"What a resume would lose. Absent if a resume cannot pass the block"`
}

// ConsumerBlock describes the blocked shards of a processor in a [ConsumerLag].
type ConsumerBlock struct {
	Cache  string         `json:"cache" doc:"Full name of the cache that holds the processor's state"`
	Shards []uint32       `json:"shards"`
	First  ProcessorBlock `json:"first" doc:"The block of the first of these shards"`
}

// ProcessorSummary is a processor in a listing.
type ProcessorSummary struct {
	Name    string   `json:"name"`
	State   string   `json:"state" doc:"Full name of the cache that holds its state"`
	Members int      `json:"members" doc:"Number of running instances"`
	Blocked []uint32 `json:"blocked" doc:"The blocked shards of its input"`

	Input      string          `json:"input,omitempty" doc:"Full name of the stream that it reads"`
	Lag        *uint64         `json:"lag,omitempty" doc:"Retained records of the input that it has not processed"`
	FirstBlock *ProcessorBlock `json:"first_block,omitempty" doc:"The block of the first blocked shard"`
	Error      string          `json:"error,omitempty" doc:"Why input, lag or first_block is missing"`
}

// ProcessorPage is a page of processors, in order of their caches' names.
type ProcessorPage struct {
	Matches[ProcessorSummary]
	Incomplete []string `json:"incomplete" doc:"Up to 100 caches whose processors may be missing, because a shard did not report"`
}

// ProcessorResume is the request to pass blocks. It names each block, so that a repeated or late
// request cannot pass a later one.
type ProcessorResume struct {
	AcceptLoss bool                `json:"accept_loss" example:"true" doc:"Must be true"`
	Blocks     []ProcessorPosition `json:"blocks" minItems:"1" doc:"The blocks to pass, as the processor's document shows them"`
}

// ProcessorPosition identifies a block.
type ProcessorPosition struct {
	Shard  uint32 `json:"shard"`
	Offset uint64 `json:"offset" doc:"The block's offset"`
}

// Processors lists the processors of the caches whose full names start with prefix. The cursor is
// empty, or Next of the previous page.
func (c *Client) Processors(ctx context.Context, prefix, cursor string) (ProcessorPage, error) {
	query := url.Values{"prefix": {prefix}, "cursor": {cursor}, "limit": {"1000"}}
	return fetch[ProcessorPage](ctx, c, http.MethodGet, "/v1/processors?"+query.Encode(), 0, nil)
}

// Processor manages the processor of one state cache.
type Processor struct {
	client *Client
	path   string
}

// Processor returns a handle for the processor that keeps its state in a cache.
func (c *Client) Processor(tenant, namespace, cache string) Processor {
	return Processor{c, c.Logs("log").one(tenant, namespace, cache) + "/processor"}
}

// Get describes the processor. If the cache has none, the error is code.NotFound.
func (p Processor) Get(ctx context.Context) (ProcessorDocument, error) {
	return fetch[ProcessorDocument](ctx, p.client, http.MethodGet, p.path, 0, nil)
}

// Resume passes blocks, and accepts the loss. If a shard is not blocked at the given offset, it
// changes nothing, and the error is code.Conflict.
func (p Processor) Resume(ctx context.Context, r ProcessorResume) error {
	return p.client.do(ctx, http.MethodPost, p.path+"/resume", "", r, nil)
}

// Reset deletes the states, and restarts the processor at the earliest record. No member may be running.
func (p Processor) Reset(ctx context.Context) error {
	return p.client.do(ctx, http.MethodPost, p.path+"/reset", "", nil, nil)
}

// Delete deletes the processor and its position. No member may be running.
func (p Processor) Delete(ctx context.Context) error {
	return p.client.do(ctx, http.MethodDelete, p.path, "", nil, nil)
}
