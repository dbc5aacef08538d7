// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// A client may register its will again before the end of its old connection reaches the shard.
func TestLateConnectionLossSparesAReconnectedWill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := hosttest.Log(func(*control.Log) {})
		r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
		s, sessions := r.Shard(l.ID, 0), r.Host.Sessions()
		srv, key := &Server{cfg: Config{Table: r.Table, Sessions: sessions}}, lastKey{s.Ref, 7}
		b := batch.NewBuilder(batch.Limits{})
		if err := b.Add(batch.Record{Value: []byte("offline"), Timestamp: 1}); err != nil {
			t.Fatal(err)
		}
		will, err := b.Build(key.id, 1, batch.None)
		if err != nil {
			t.Fatal(err)
		}
		old, current := &conn{srv: srv}, &conn{srv: srv}
		if !old.claim(key) || current.claim(key) {
			t.Fatal("only the first claim may be undone if its registration is refused")
		}
		if _, err := s.Do(t.Context(), func(to any) shard.Event { return &shard.SetLast{ID: key.id, Batch: will, To: to} }); err != nil {
			t.Fatal(err)
		}
		publishedAfterLoss := func(c *conn) bool {
			if err := c.reportEnd(key, shard.ConnectionLost{ID: key.id}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			return s.View().Ceiling > 0
		}
		if publishedAfterLoss(old) {
			t.Fatal("the will of a connected client was published")
		}
		if !publishedAfterLoss(current) {
			t.Fatal("the will of a disconnected client was not published")
		}
	})
}
