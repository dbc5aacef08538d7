// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"

	"margay.dev/node"
	"margay.dev/wire/control"
)

// withNode runs a node on dir until app returns.
func withNode(ctx context.Context, dir string, app func(context.Context, control.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ready, ended := make(chan node.Info, 1), make(chan error, 1)
	go func() {
		ended <- node.Run(ctx, node.Config{
			Dir: dir, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0",
			Ready: func(info node.Info) { ready <- info },
		})
	}()
	select {
	case err := <-ended:
		return err
	case info := <-ready:
		err := app(ctx, info.Context)
		stop()
		return errors.Join(err, <-ended) // waits for an orderly shutdown
	}
}
