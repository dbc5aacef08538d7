// SPDX-License-Identifier: Apache-2.0

package contexts_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
)

func newCA(t *testing.T, cluster string) string {
	dir := t.TempDir()
	_, created := identity.CreateCA(dir, cluster)
	text, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err := errors.Join(created, err); err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestMembersOutliveARotationOfTheCA(t *testing.T) {
	old, next, other, foreign := newCA(t, "a"), newCA(t, "a"), newCA(t, "b"), newCA(t, "company")
	for name, c := range map[string]struct {
		saved, asked string
		want         int
	}{
		"both CAs are added":       {old, next + old, 1},
		"the old CA is dropped":    {next + old, next, 1},
		"a namesake":               {old, next, 0},
		"clusters share a foreign": {old + foreign, other + foreign, 0},
	} {
		dir := t.TempDir()
		store, err := contexts.Locate(func(string) string { return dir })
		if err := errors.Join(err, store.SaveMembers(c.saved, "http://a:7421", control.ClusterIdentity{}, []string{"https://b:7423"}, []string{"b:7420"})); err != nil {
			t.Fatal(err)
		}
		if _, brokers := store.Members(c.asked, "http://a:7421"); len(brokers) != c.want {
			t.Errorf("%s: the brokers are %v", name, brokers)
		}
	}
}
