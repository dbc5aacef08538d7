// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestTokenMayEndWithALineBreak(t *testing.T) {
	b := new(Broker)
	b.keys.wall = time.Now
	change := &brokerapi.Change{Full: true}
	change.Issuer = "cluster"
	b.keys.follow(change)
	signed, err := b.SignLocally(token.Claims{Subject: "app", Tenant: control.DefaultTenant}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for _, end := range []string{"", "\n", "\r\n"} {
		if _, err := b.Verify(signed + end); err != nil {
			t.Errorf("with %q: %v", end, err)
		}
	}
}
