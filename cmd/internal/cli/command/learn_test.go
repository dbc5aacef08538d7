// SPDX-License-Identifier: Apache-2.0

package command

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

// A promoted standby has its primary's CA and keys, so a command that reached the wrong one would succeed.
func TestContextOfACopyGetsNoMembersOfTheOriginal(t *testing.T) {
	const ca = "the CA of both sites"
	instances, brokers := []string{"https://a1:7423", "https://a2:7423"}, []string{"a1:7420", "a2:7420"}
	target := func(a *App, http, broker string) *Target {
		a.Global.Context = filepath.Join(t.TempDir(), "context.yaml")
		if err := control.SaveContext(a.Global.Context, &control.Context{HTTP: http, Addresses: []string{broker}, CA: ca}); err != nil {
			t.Fatal(err)
		}
		resolved, err := a.Target()
		if err != nil {
			t.Fatal(err)
		}
		return resolved
	}
	for release, learn := range map[string]func(*App){
		"this release": func(a *App) { a.rememberMembers(target(a, "http://a1:7421", "a1:7420"), instances, brokers) },
		"0.9":          func(a *App) { saveMembersByCA(t, a, ca, instances, brokers) },
	} {
		a := appWith(t, Globals{})
		learn(a)
		for _, c := range []struct {
			http, broker string
			original     bool
		}{
			{"http://a1:7421", "a1:7420", true},
			{"https://a1:7423", "a1:7420", true},
			{"http://a1:8421", "a1:8420", false},
			{"https://b1:7423,https://b2:7423", "b1:7420", false},
		} {
			got := target(a, c.http, c.broker)
			if got.has("a2:7420") != c.original || strings.Contains(got.HTTP, "a2") != c.original {
				t.Errorf("members saved by %s: %s resolves to %s and %s", release, c.http, got.HTTP, got.Addresses)
			}
		}
	}
}

// saveMembersByCA saves members as release 0.9 does.
func saveMembersByCA(t *testing.T, a *App, ca string, instances, brokers []string) {
	dir, _ := control.ConfigDir(a.Getenv)
	file := filepath.Join(dir, "members", fmt.Sprintf("%.16x.yaml", sha256.Sum256([]byte(ca))))
	if err := control.SaveContext(file, &control.Context{HTTP: strings.Join(instances, ","), Addresses: brokers}); err != nil {
		t.Fatal(err)
	}
}

func TestOldContextOfARemovedNodeKeepsItsMembers(t *testing.T) {
	running := httptest.NewServer(http.NotFoundHandler())
	defer running.Close()
	for url, removed := range map[string]bool{"http://127.0.0.1:0": true, running.URL: false} {
		file := filepath.Join(t.TempDir(), "context.yaml")
		if err := control.SaveContext(file, &control.Context{HTTP: url, Addresses: []string{"a1:7420"}, CA: "ca"}); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(file, time.Time{}, time.Now().Add(-time.Hour)); err != nil {
			t.Fatal(err)
		}
		a := appWith(t, Globals{Context: file})
		saveMembersByCA(t, a, "ca", []string{"https://a2:7423"}, []string{"a2:7420"})
		if got, err := a.Target(); err != nil || got.has("a2:7420") != removed {
			t.Errorf("%s resolves to %v: %v", url, got, err)
		}
	}
}
