// SPDX-License-Identifier: Apache-2.0

// Package serve implements the convention of benchmark servers: print the listen address, then run
// until standard input ends.
package serve

import (
	"context"
	"encoding/json"
	"io"
	"os"
)

// Announce prints the line with the server's address.
func Announce(out io.Writer, addr string) error {
	return json.NewEncoder(out).Encode(map[string]any{"addr": addr, "pid": os.Getpid()})
}

// UntilEnd returns a context that ends when in does. The parent process holds in open, so the
// server ends with its parent.
func UntilEnd(ctx context.Context, in io.Reader) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}() // it ends with in, or with the process
	return ctx, cancel
}
