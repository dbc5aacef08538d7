// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"os"
	"testing"

	"margay.dev/wire/control"
)

func TestInterruptedRotateCACanBeRepeated(t *testing.T) {
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := CreateCA(dir, "prod")
	must(err)
	must(IssueNode(dir, "old"))
	text, first, err := readCA(dir)
	must(err)
	next, err := beginRotation(dir, text, first)
	must(err)
	must(os.WriteFile(keyPath(dir, caName), next.keyPEM(), 0o600)) // it no longer matches ca.crt

	must(RotateCA(dir))
	must(IssueNode(dir, "new"))
	for _, name := range []string{"old", "new"} {
		n, err := LoadNode(dir, name)
		must(err)
		if all := control.ParseCAs(n.CA()); n.Cluster() != "prod" || len(all) != 2 || !all[0].Equal(next.cert) {
			t.Errorf("%s belongs to cluster %s, and trusts %d CAs", name, n.Cluster(), len(all))
		}
	}
	must(FinishCARotation(dir))
	if _, err := LoadNode(dir, "old"); err == nil {
		t.Error("a certificate from the old CA is still valid")
	}
}
