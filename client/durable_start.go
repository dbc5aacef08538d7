// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// ResumeAt starts a [Durable] subscription at a token from [Subscription.Position], or at its cursor
// in the shards where that is later. It commits nothing. Use [FromPosition] instead if the token is
// your record of what has been processed: it refuses to skip the records up to a later cursor.
func ResumeAt(token string) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		FromPosition(token).applySubscribe(s)
		s.laterCursorWins = true
	})
}

// hasDurableToken reports whether the subscription has both a token and a cursor. The broker then
// delivers from the cursor, and the client drops the records before the token. After a reconnection,
// the brokers still report a truncation between the two.
func (s *subscribeConfig) hasDurableToken() bool { return s.durable != "" && s.position != nil }

// checkToken compares the subscription's token, if it has one, with a shard's existing cursor. The broker
// ignores the start of such a name, so only the client can refuse it.
func (s *Subscription) checkToken(sh *shardState, cursor wire.Started) *Error {
	switch {
	case !s.cfg.hasDurableToken():
		return nil
	case sh.receive > cursor.Latest: // the client would drop new records until the log reaches the token
		return code.New(code.OutOfRange, "subscribe %s: the position is at offset %d of shard %d, which ends before offset %d",
			s.name, sh.receive, sh.id, cursor.Latest)
	case sh.receive < cursor.Offset && !s.cfg.laterCursorWins:
		return code.New(code.BadRequest,
			"subscribe %[1]s: the position is at offset %[2]d of shard %[3]d, but the cursor %[4]q is at %[5]d: "+
				"to read from the position, omit the name or run `margay stream cursor-delete %[1]s %[4]s`; "+
				"to skip to the cursor, omit the position, or use ResumeAt in Go",
			s.name, sh.receive, sh.id, s.cfg.durable, cursor.Offset)
	}
	return nil
}

// checkFutureStart refuses to create a durable name that starts in the future. A cursor cannot store the
// time, so the name's next holder would get the records before it.
//
// The client's clock decides. By the broker's, FromTime(time.Now()) would fail whenever that one is behind.
func (c *Client) checkFutureStart(ctx context.Context, stream string, cfg *subscribeConfig) *Error {
	if cfg.durable == "" || cfg.startTime() <= time.Now().UnixMicro() {
		return nil
	}
	cursors, err := c.Cursors(ctx, stream)
	if err != nil {
		return code.From(err)
	}
	if slices.ContainsFunc(cursors, func(x Cursor) bool { return x.Name == cfg.durable }) {
		return nil // the start does not apply
	}
	return code.New(code.BadRequest,
		"subscribe %s: the new durable name %q cannot start in the future, because a cursor stores no time: "+
			"create it once that time has come, or start at the latest record", stream, cfg.durable)
}
