// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/await"
)

// Readers that saw records which a restore has removed must notice, even if new records have taken
// the same offsets before they reconnect.
func TestReadersNoticeRestoredDirectory(t *testing.T) {
	if os.Getenv("MARGAY_TEST_BROKERS") != "" {
		t.Skip("a cluster excludes a restored broker instead")
	}
	for name, part := range map[string]string{"whole": "", "shards": "shards"} {
		t.Run(name, func(t *testing.T) {
			ctx, n, backup := within(t), margaytest.Start(t), t.TempDir()
			check := func(_ any, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			put := func(n *margaytest.Node, prefix string, count int) {
				c := n.Connect()
				defer c.Close()
				for i := range count {
					key := fmt.Sprint(prefix, i)
					check(c.Cache("k").Put(ctx, key, []byte(key)))
				}
			}
			api, err := admin.FromContext(n.Context())
			check(api, err)
			defer api.Close()
			check(api.CreateCache(ctx, admin.CacheSpec{Name: "k"}))
			put(n, "kept", 2)
			n.Stop()
			dir := filepath.Join(n.Dir(), part)
			check(nil, os.CopyFS(backup, os.DirFS(dir)))
			n.StartAgain()
			put(n, "lost", 3)

			reader := n.Connect()
			mirror, err := reader.Cache("k").Mirror(ctx)
			check(mirror, err)
			defer mirror.Close()
			sub, err := reader.Subscribe(ctx, "k", client.FromEarliest())
			check(sub, err)
			defer sub.Close()
			readUntil := func(last string) (keys []string, gap *client.Gap) {
				for rec, err := range sub.Records(ctx) {
					if check(rec, err); rec.Gap != nil {
						gap = rec.Gap
					}
					if keys = append(keys, string(rec.Key)); string(rec.Key) == last {
						break
					}
				}
				return keys, gap
			}
			readUntil("lost2")

			n.Stop()
			check(nil, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(backup))))
			if part == "shards" { // otherwise the shorter log counts as damaged
				check(nil, os.RemoveAll(filepath.Join(n.Dir(), "made")))
			}
			elsewhere := margaytest.Start(t, func(c *node.Config) { c.Dir = n.Dir() }) // on ports that the reader does not know
			put(elsewhere, "new", 5)
			elsewhere.Stop()
			n.StartAgain()

			if keys, gap := readUntil("new4"); len(keys) != 5 || gap == nil || gap.Reason != client.GapCut {
				t.Errorf("the subscription resumed with %v and gap %+v", keys, gap)
			}
			await.True(t, "the mirror to catch up", func() bool {
				_, ok := mirror.Get("new4")
				return ok
			})
			var keys []string
			for e := range mirror.Range("") {
				keys = append(keys, string(e.Value))
			}
			if !slices.Equal(keys, []string{"kept0", "kept1", "new0", "new1", "new2", "new3", "new4"}) {
				t.Errorf("the mirror has %v, and Err is %v", keys, mirror.Err())
			}
		})
	}
}
