// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/await"
)

func TestInvalidErrorTypeLeavesTheMessageUnsettled(t *testing.T) {
	b, l, q := queued(t, 1)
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
	await.True(t, "two error replies", func() bool {
		settled, _ := settledIn(b, shard)
		return settled == 2
	})
	_ = stop()
}
