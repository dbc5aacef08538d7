// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// A broker can be in contact with an instance that has itself lost the database.
func TestUnknownLogIsRetryableUntilTheTokensVersion(t *testing.T) {
	f, table := startFollower(t, start(t, nil), func(c *ingress.Config) {
		c.Verifier = verifyFunc(func(tok string) (*token.Claims, error) {
			claims, err := anybody{}.Verify(tok)
			claims.LogCreated = 2
			return claims, err
		})
	})
	c, _ := f.client()
	l := f.lane(c)
	for _, want := range []code.Code{code.Unavailable, code.NotFound} {
		f.wantRefusal(l, &wire.Lookup{Name: "default/default/new"}, want)
		f.wantRefusal(l, &wire.Publish{Log: batch.LogID{1}, Batch: one(t, 10)}, want)
		f.wantRefusal(l, &wire.Get{Log: batch.LogID{1}, Keys: [][]byte{{'k'}}}, want)
		f.wantRefusal(l, &wire.ReadCopy{Log: batch.LogID{1}, Kind: wire.CopyCommitted}, want)
		routeTo(table, &f.log, f.addr)
	}
}
