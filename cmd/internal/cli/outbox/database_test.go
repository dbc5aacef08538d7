// SPDX-License-Identifier: Apache-2.0

package outbox

import "testing"

func TestRemoteDatabaseIsVerifiedByDefault(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	c, _, err := database{url: "postgres://app:secret@db.example.com/shop"}.config()
	if err != nil {
		t.Fatal(err)
	}
	if c.TLSConfig == nil || c.TLSConfig.InsecureSkipVerify || len(c.Fallbacks) > 0 {
		t.Error("the password can reach a server that is not verified")
	}
}
