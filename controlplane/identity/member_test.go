// SPDX-License-Identifier: Apache-2.0

package identity_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
)

func TestMemberRenewsItsCertificateWithoutARestart(t *testing.T) {
	const day = 24 * time.Hour
	dir, now := t.TempDir(), time.Now()
	if _, err := identity.CreateCA(dir, "test"); err != nil {
		t.Fatal(err)
	}
	renew := func(want bool, at time.Time, hosts ...string) {
		t.Helper()
		if renewed, err := identity.RenewMember(dir, "a", "id", hosts, at); err != nil || renewed != want {
			t.Fatalf("renewed: %v, want %v: %v", renewed, want, err)
		}
	}
	renew(true, now.Add(-61*day), "a.example")
	node, err := identity.LoadNode(dir, "a")
	if err != nil {
		t.Fatal(err)
	}
	renew(false, now.Add(-2*day), "a.example")
	renew(true, now, "a.example")
	if changed, err := node.Reload(); !changed || err != nil || node.Expires().Before(now.Add(89*day)) {
		t.Fatalf("reloaded: %v, until %v: %v", changed, node.Expires(), err)
	}
	renew(true, now, "moved.example")
	renew(true, now.Add(200*day), "moved.example") // it was down beyond the expiry

	before, err := identity.ReadMemberKey(dir, "a")
	if err != nil || os.Remove(filepath.Join(dir, "a.crt")) != nil {
		t.Fatal(err)
	}
	renew(true, now, "moved.example")
	if after, err := identity.ReadMemberKey(dir, "a"); err != nil || after.Public() != before.Public() {
		t.Fatalf("a lost certificate changed the key: %v", err)
	}
}
