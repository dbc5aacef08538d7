// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestDeniedKeyFailsAlone(t *testing.T) { scenario.Run(t, testDeniedKeyFailsAlone) }

func testDeniedKeyFailsAlone(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	p := limited(t, n, "default", token.Grant{
		Actions: []token.Action{token.Publish}, Resource: "default/default/s", Keys: []string{"mine"},
	}).Publisher("s")
	ctx := within(t)
	futures := make([]client.Future, 100)
	for i := range futures {
		key := "mine"
		if i == 50 {
			key = "yours"
		}
		futures[i] = p.PublishAsync(ctx, client.Record{Key: []byte(key), Value: []byte("x")})
	}
	wantCode(t, p.Flush(ctx), code.PermissionDenied, code.ClassFatal)
	for i, f := range futures {
		if _, err := f.Wait(ctx); (err != nil) != (i == 50) {
			t.Fatalf("record %d: %v", i, err)
		}
	}
}
