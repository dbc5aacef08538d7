// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// A hung disk stands for a broker that is down, because a log in memory can then stay healthy on the same node.
func TestStalledLogsHoldUpNoOtherAndAreSettledLater(t *testing.T) {
	const stalled = 12 // more than the relay's connections
	disk := faultfs.Wrap(vfs.OS())
	n := margaytest.Start(t, func(c *node.Config) { c.FS = disk })
	r := &rig{database: newDatabase(t, emptySchema(t)), node: n, admin: n.Admin(), client: n.Connect()}
	r.stream(admin.StreamSpec{Name: "well", Storage: new(control.StorageMemory)})
	for i := range stalled {
		r.stream(admin.StreamSpec{Name: fmt.Sprint("stalled-", i)})
		r.fillKey(fmt.Sprint("stalled-", i), "k", 2)
	}
	var hung atomic.Bool
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	disk.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) {
		hung.Store(true)
		<-resumed
	}})

	relay := r.start()
	await.True(t, "a flush", hung.Load)
	r.insert(outbox.Message{Log: "well", Value: []byte("v")})
	r.awaitCount("log = 'well'", 0)
	if relay.logged("rows wait") > 0 {
		t.Fatal("the healthy log has waited until the publishes of others timed out")
	}
	r.expectCount("true", 2*stalled)

	// A relay that stops must delete the rows that it has stored, or the next one could repeat them too late.
	relay.cancel()
	resume()
	relay.wait()
	for i := range stalled {
		log := fmt.Sprint("stalled-", i)
		if stored, left := len(records(t, r.client, log)), r.count("log = '"+log+"'"); stored+left != 2 {
			t.Errorf("%s has %d records and %d rows, want 2 together", log, stored, left)
		}
	}
	r.drain()
	for i := range stalled {
		r.expectValues(fmt.Sprint("stalled-", i), "1", "2")
	}
}
