// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
)

// A claim that ends unsettled costs an attempt exactly if its broker knows the message as started (Q2).
//
//   - A worker that sends start_window gets prefetched messages, and extends each before it starts it.
//   - Any other worker may start a message as soon as it has it. The gateway therefore extends the
//     prefetched ones before it responds.

// maxStartWait is how long a receive waits for its extensions, so that a shard that is down does not
// hold back the messages of the others.
const maxStartWait = 3 * time.Second

// mostStarted returns how many messages of a response may be started ones. Each broker is told the whole window,
// because any of them may have all the messages. Together they can exceed it.
func (in *receiveInput) mostStarted() int {
	if !in.reportsStarts {
		return in.Max
	}
	// A suspect is always started.
	return max(in.StartWindow, 1)
}

// startAll returns the messages that are started, or that it can start. It releases the others.
// It fails if the request ends meanwhile.
func startAll(request context.Context, messages []*client.Message) ([]*client.Message, error) {
	ctx, cancel := context.WithTimeout(request, maxStartWait)
	defer cancel()
	var extensions sync.WaitGroup
	for _, m := range messages {
		if !client.Internal.Prefetched(m) {
			continue
		}
		extensions.Go(func() {
			if m.Extend(ctx, 0) != nil {
				_ = m.Release(ctx) // the extension may yet take effect; the release outlasts ctx
			}
		})
	}
	extensions.Wait()
	if request.Err() != nil {
		return nil, code.New(code.Cancelled, "the receive was interrupted").WithClass(code.ClassRefused)
	}
	return slices.DeleteFunc(slices.Clone(messages), (*client.Message).Settled), nil
}
