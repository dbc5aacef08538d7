// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/internal/durable"
)

func TestNodeCertificates(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, other := t.TempDir(), t.TempDir()
	for _, d := range []string{dir, other} {
		_, err := CreateCA(d, "lab")
		check(errors.Join(err, IssueNode(d, "b1", "b1.example.com", "192.0.2.1")))
	}
	key, err := AdminKey(dir)
	check(err)
	if created, err := CreateCA(dir, ""); created || err != nil {
		t.Errorf("second CreateCA: %v, %v", created, err)
	}
	if _, err := CreateCA(dir, "other"); err == nil {
		t.Error("the CA accepted another cluster name")
	}
	for _, bad := range [][]string{{"ca"}, {"../b1"}, {"b1", "0.0.0.0"}, {"b1", "host:7420"}} {
		if IssueNode(dir, bad[0], bad[1:]...) == nil {
			t.Errorf("issued a certificate for %q", bad)
		}
	}
	// The files survive being saved by a Windows editor.
	for _, name := range []string{"ca.crt", "b1.crt", "b1.key", SecretFile} {
		b, err := os.ReadFile(filepath.Join(dir, name))
		check(err)
		check(durable.WriteFile(filepath.Join(dir, name), append([]byte("\ufeff"), bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n"))...)))
	}
	n, err := LoadNode(dir, "b1")
	check(err)
	if again, _ := AdminKey(dir); again != key || n.Cluster() != "lab" {
		t.Errorf("cluster %q; same admin key: %v", n.Cluster(), again == key)
	}
	for _, host := range []string{"b1", "b1.example.com", "192.0.2.1", "127.0.0.1"} {
		check(n.current.Load().Leaf.VerifyHostname(host))
	}
	check(IssueNode(dir, "b1"))
	if changed, err := n.Reload(); !changed || err != nil {
		t.Errorf("reload after renewal: %v, %v", changed, err)
	}
	renewed := n.current.Load()
	check(errors.Join(os.Rename(certPath(other, "b1"), certPath(dir, "b1")), os.Rename(keyPath(other, "b1"), keyPath(dir, "b1"))))
	if _, err := n.Reload(); err == nil || n.current.Load() != renewed {
		t.Errorf("reload of a foreign certificate: %v", err)
	}
}
