// SPDX-License-Identifier: Apache-2.0

package margaytest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// AwaitProcessor waits until the processor of a state cache has handled all of its input, and its effects are
// stored. That takes about a second of the test's time. If the processor has not started yet, AwaitProcessor waits
// for it. For a chain of processors, call it for each in order.
//
// The test fails if a shard is blocked, or if the lag does not change for a minute, or for an hour of virtual time.
func (n *Node) AwaitProcessor(state string) {
	n.t.Helper()
	c := n.Connect()
	defer c.Close()
	var lag uint64
	for progressed := time.Now(); ; {
		doc, busy := checkProcessor(c, state)
		if blocked := doc.Blocked(); len(blocked) > 0 {
			s := blocked[0]
			n.t.Fatalf("processor %s is blocked at offset %d of shard %d: %s", doc.Name, s.Blocked.Offset, s.Shard, s.Blocked.Reason)
		}
		if busy == nil {
			return
		}
		if doc.Lag != lag {
			lag, progressed = doc.Lag, time.Now()
		}
		waited := time.Since(progressed)
		if waited > stallLimit() {
			n.t.Fatalf("the processor of %s has not advanced for %v: %v", state, stallLimit(), busy)
		}
		time.Sleep(max(20*time.Millisecond, waited/10))
	}
}

// checkProcessor returns the reason why a processor is not idle, or nil.
func checkProcessor(c *client.Client, state string) (_ control.ProcessorDocument, busy error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	doc, err := client.Internal.DescribeProcessor(ctx, c, state)
	if err != nil {
		return doc, err
	}
	// The document follows the commits. Only the cursor waits for their effects.
	cursors, err := client.Internal.CursorsWithLag(ctx, c, doc.Input)
	if err != nil {
		return doc, err
	}
	for _, s := range doc.Shards {
		if !slices.ContainsFunc(cursors, func(x control.CursorDocument) bool {
			return x.Name == control.ProcessorCursorPrefix+doc.Name && x.Shard == s.Shard && x.Lag == 0
		}) {
			return doc, fmt.Errorf("shard %d of %s has records or effects left", s.Shard, doc.Input)
		}
	}
	return doc, nil
}
