// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// ReadOnlyPath is the path of the read-only mode.
const ReadOnlyPath = "/v1/read-only"

// WarningReadOnly is the [StatusWarning.Name] of a node or cluster that is read-only.
const WarningReadOnly = "read_only"

// readOnlyPoll is the pause between two requests of [Client.AwaitReadOnly].
const readOnlyPoll = 100 * time.Millisecond

// ReadOnly is an operator's order that a node or cluster accept no changes. The zero value is no order.
type ReadOnly struct {
	Version uint64    `json:"version,omitempty" doc:"The catalog version that began the mode. It differs if the mode was lifted in between"`
	Since   time.Time `json:"since,omitzero"`
	NewSite string    `json:"new_site,omitempty" doc:"Where clients should write instead"`

	Handover Handover `json:"handover,omitzero" doc:"Absent unless a planned switch has chosen a standby"`
}

// Refusal returns the error for a change, or nil if there is no order.
func (r ReadOnly) Refusal() *code.Error {
	switch {
	case r.Version == 0:
		return nil
	case r.NewSite == "":
		return code.New(code.ReadOnly, "an operator has made this site read-only").Retry(time.Second)
	}
	return code.New(code.ReadOnly, "this site is read-only: the new site is %s", r.NewSite).Retry(time.Second)
}

// ReadOnlyRequest is the request body that begins the read-only mode.
type ReadOnlyRequest struct {
	NewSite string `json:"new_site,omitempty" maxLength:"300" doc:"Text for refusals, such as an address. If omitted, an earlier one stays"`
}

// maxNewSite is the greatest length of a new site, in characters.
const maxNewSite = 300

// Validate returns [code.BadRequest] if the control plane would refuse the request.
func (r ReadOnlyRequest) Validate() error {
	switch {
	case utf8.RuneCountInString(r.NewSite) > maxNewSite:
		return code.New(code.BadRequest, "the new site has more than %d characters", maxNewSite)
	case strings.ContainsFunc(r.NewSite, func(r rune) bool { return !unicode.IsPrint(r) }): // it ends up in clients' logs
		return code.New(code.BadRequest, "the new site %q has an unprintable character", r.NewSite)
	}
	return nil
}

// ReadOnlyStatus is the progress of the read-only mode.
type ReadOnlyStatus struct {
	Enabled bool `json:"enabled"`
	ReadOnly
	// Complete means that a high-water mark which a shard's leader reports from now on covers every change
	// that the shard has acknowledged, or ever will under this Version.
	Complete bool     `json:"complete" doc:"Every broker has stored the mode, and has committed all that it had accepted"`
	Pending  []string `json:"pending,omitempty" doc:"The brokers that may still acknowledge changes, each with the reason"`
}

// SetReadOnly durably orders the node or cluster to refuse changes. It does not wait for the
// brokers; see [Client.AwaitReadOnly]. The call is idempotent,
// and for operators only.
func (c *Client) SetReadOnly(ctx context.Context, newSite string) (ReadOnlyStatus, error) {
	return fetch[ReadOnlyStatus](ctx, c, http.MethodPut, ReadOnlyPath, 0, ReadOnlyRequest{NewSite: newSite})
}

// ReadOnly returns the progress of the read-only mode. It never uses an outdated catalog.
func (c *Client) ReadOnly(ctx context.Context) (ReadOnlyStatus, error) {
	return fetch[ReadOnlyStatus](ctx, c, http.MethodGet, ReadOnlyPath, 0, nil)
}

// AwaitReadOnly waits until the mode is [ReadOnlyStatus.Complete]. If it is not enabled, the error is
// [code.Conflict]. If ctx ends first, AwaitReadOnly returns the latest status and a [code.Timeout] that
// names the pending brokers.
func (c *Client) AwaitReadOnly(ctx context.Context) (latest ReadOnlyStatus, _ error) {
	cause := "the control plane has not responded"
	for ctx.Err() == nil {
		status, err := c.ReadOnly(ctx)
		switch {
		case err == nil && !status.Enabled:
			return status, code.New(code.Conflict, "the site is not read-only: run `margay read-only on`")
		case err == nil && status.Complete:
			return status, nil
		case err == nil:
			latest, cause = status, strings.Join(status.Pending, "; ")
		case code.From(err).Class == code.ClassFatal:
			return latest, err
		case ctx.Err() == nil:
			cause = code.From(err).Message
		}
		wait.Sleep(ctx, readOnlyPoll)
	}
	return latest, code.New(code.From(ctx.Err()).Code, "the site may still accept writes: %s", cause)
}

// LiftReadOnly ends the read-only mode and any [Handover]. The call is idempotent, and for operators only.
func (c *Client) LiftReadOnly(ctx context.Context) error {
	return c.do(ctx, http.MethodDelete, ReadOnlyPath, "", nil, nil)
}
