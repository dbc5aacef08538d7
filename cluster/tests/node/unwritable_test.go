// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

func TestStatusIsDegradedWhileAShardCannotWrite(t *testing.T) {
	fs := faultfs.Wrap(vfs.OS())
	n := margaytest.Start(t, margaytest.With(func(c *node.Config) { c.FS = fs }))
	fillStream(t, n, 1)
	fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt, faultfs.Truncate}, Err: syscall.EROFS})
	ctx := within(t)
	pending := n.Connect().Publisher("s").PublishAsync(ctx, client.Record{Key: []byte{0}, Value: []byte("v")})
	for statusOf(t, n).Verdict != control.Degraded {
		select {
		case <-ctx.Done():
			t.Fatalf("status: %+v", statusOf(t, n))
		case <-time.After(10 * time.Millisecond):
		}
	}
	fs.Clear()
	if _, err := pending.Wait(ctx); err != nil {
		t.Fatal(err)
	}
	if s := statusOf(t, n); s.Verdict != control.Healthy {
		t.Errorf("after writes resumed: %+v", s)
	}
}
