// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
)

// backUpWhileCommitting takes a backup while groups keep committing the end of a growing topic. The
// returned function checks the offsets after a restore.
func backUpWhileCommitting(t *testing.T, s *server) (dir string, check func()) {
	t.Helper()
	const groups = 8
	s.createTopic("t", 1)
	producer, g := s.franz(kgo.DefaultProduceTopic("t")), s.group("")
	advance := func(ctx context.Context) {
		r, err := producer.ProduceSync(ctx, kgo.StringRecord("v")).First()
		for i := 0; i < groups && err == nil; i++ {
			g.name = fmt.Sprint("g", i)
			_, err = g.commitRequest("t", 0, r.Offset+1).RequestWith(ctx, g.kgo)
		}
	}
	advance(within(t))
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		for ctx.Err() == nil {
			advance(ctx)
		}
	})
	dir = filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", dir)
	return dir, func() {
		end, g := int64(len(s.stored("t"))), s.group("")
		for i := range groups {
			g.name = fmt.Sprint("g", i)
			if got := g.offsets()["t/0"]; got < 1 || got > end {
				t.Errorf("%s is at offset %d of a topic that ends at %d", g.name, got, end)
			}
		}
		g.join("t")
		expectCode(t, "commit after the restore", g.commit("t", 0, 0), nil)
	}
}

func TestOffsetsSurviveBackupOfANode(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	dir, check := backUpWhileCommitting(t, s)
	s.node.Stop()
	must(t, os.RemoveAll(s.node.Dir()))
	operator.Run(t, s.context, 0, "restore", dir, "--data", s.node.Dir())
	s.node.StartAgain()
	check()
}

func TestOffsetsSurviveBackupOfAClusterOnPostgres(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Postgres)
	dir, check := backUpWhileCommitting(t, s)
	all := slices.Concat(c.ControlPlanes(), c.Brokers())
	c.Kill(all...)
	operator.Restore(t, c, dir, all)
	c.Start(all...)
	check()
}
