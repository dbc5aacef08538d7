// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"strings"
	"testing"
	"time"

	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// A broker that seems to hang is unfit, so the control plane would move a new copy on to the next one.
func TestCopyingManySegmentsIsNoHang(t *testing.T) {
	x := newTrio(t, func(l *control.Log) { l.SegmentBytes = 4 << 10 })
	x.c.cutOff = true
	for range 600 {
		x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
	}
	var unfit string
	flushes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.SyncDir}, Hook: func(faultfs.Call) {
		x.now += 500 * time.Millisecond
		if reason := x.c.Host().Heartbeat().Unfit; strings.Contains(reason, "hang") {
			unfit = reason
		}
	}}
	x.c.faults.Add(flushes)
	x.c.cutOff = false
	x.run(5 * time.Second)
	x.want(flushes.Seen() > 12 && unfit == "", "c began %d segments, and was unfit because %q", flushes.Seen(), unfit)
}
