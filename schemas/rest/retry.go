// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// retryPause is the least pause before another round of attempts, if a registry is busy or has no leader.
const retryPause = 200 * time.Millisecond

// retry tries each server in turn. If any of them was only busy, it repeats that until the timeout.
func (c *Client) retry(ctx context.Context, r request) ([]byte, error) {
	a := attempts{client: c, request: r}
	deadline, patience := time.Now().Add(c.cfg.Timeout), c.patience
	for {
		timed, cancel := context.WithDeadline(ctx, deadline)
		a.round(timed)
		cancel()
		switch {
		case a.done:
			return a.body, a.err
		case !a.busy:
			return nil, a.abandoned()
		case a.retryAfter > 0 && a.retryAfter <= patience:
			// The server has named the wait, so that does not count as its silence.
			patience -= a.retryAfter
			deadline = deadline.Add(a.retryAfter)
		case a.retryAfter > time.Until(deadline):
			return nil, code.New(code.From(a.abandoned()).Code, "%w; it asks to retry after %v", a.last, a.retryAfter)
		}
		if !wait.Sleep(ctx, max(a.retryAfter, retryPause)) || !time.Now().Before(deadline) {
			return nil, a.abandoned()
		}
	}
}

// attempts is the progress of one call.
type attempts struct {
	client  *Client
	request request

	done bool // body and err are the call's result
	body []byte
	err  error

	last       error         // the latest outage
	sent       bool          // an attempt may have been applied
	busy       bool          // a server of the latest round has responded, so waiting can help
	retryAfter time.Duration // the shortest pause that the round's busy servers have asked for
}

// round tries each server once. If none responds, it also tries those that the cluster's nodes name.
func (a *attempts) round(ctx context.Context) {
	a.busy = false
	a.try(ctx, a.client.all())
	if !a.done && !a.busy {
		a.try(ctx, a.client.locate(ctx))
	}
}

func (a *attempts) try(ctx context.Context, servers []*server) {
	for _, s := range servers {
		body, err := a.client.attempt(ctx, s, a.request)
		failure, temporary := errors.AsType[*outage](err)
		if !temporary {
			a.client.preferred.Store(s)
			a.done, a.body, a.err = true, body, err
			return
		}
		a.sent = a.sent || failure.sent
		if failure.busy && (!a.busy || failure.retryAfter < a.retryAfter) {
			a.busy, a.retryAfter = true, failure.retryAfter
		}
		if a.last == nil || ctx.Err() == nil { // the deadline would hide the cause
			a.last = failure
		}
		// A repeated deletion would report that there is nothing to delete.
		if ctx.Err() != nil || (a.sent && a.request.method == http.MethodDelete) {
			a.done, a.err = true, a.abandoned()
			return
		}
	}
}

func (a *attempts) abandoned() error {
	if a.sent && a.request.method != http.MethodGet {
		return code.New(code.OutcomeUnknown, "%w", a.last)
	}
	return code.New(code.Unavailable, "%w", a.last)
}

// parseRetryAfter reads seconds or a date. It returns zero for anything else.
func parseRetryAfter(header string) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return max(time.Until(at), 0)
	}
	return 0
}
