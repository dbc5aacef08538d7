// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/await"
)

// The fake broker stands for a release without error replies.
func TestOldBrokerGetsAnErrorReplyAsARejection(t *testing.T) {
	b, l, q := queuedWithout(t, wire.FeatureErrorReplies, 1)
	shard := b.Group(l, "workers").Shards[0]
	b.Feed(l, 0, "not_found", "")
	stop := handling(t, consume(t, q), 1, func(ctx context.Context, m *client.Message) error {
		for _, invalid := range []string{"two\nlines", "\xff", strings.Repeat("t", client.MaxErrorType+1)} {
			if err := m.ReplyError(ctx, invalid, ""); !errors.Is(err, client.ErrBadRequest) || m.Settled() {
				t.Errorf("the type %.20q: got %v", invalid, err)
			}
		}
		return &client.ErrorReply{Type: string(m.Value), Message: "no user 7"}
	})
	await.True(t, "two dead letters", func() bool {
		_, dead := settledIn(b, shard)
		return dead == 2
	})
	_ = stop()
	b.Change(func() {
		if want := map[uint64]string{0: "not_found: no user 7", 1: "error: no user 7"}; !maps.Equal(shard.Dead, want) {
			t.Errorf("got %v", shard.Dead)
		}
	})
}
