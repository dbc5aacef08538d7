// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"margay.dev/bench/internal/build"
)

// makeAll builds our programs and the peers that the rows need. It returns why peers could not be built.
func makeAll(ctx context.Context, root, binaries string, rows []row, say func(string, ...any)) (missing map[string]string, err error) {
	say("building margay and the benchmark programs")
	if err := build.Ours(ctx, root, binaries, "margay", "limits", "driver", "keys", "queues", "replicated", "kafka", "lossy"); err != nil {
		return nil, err
	}
	needed := map[string]bool{}
	for _, r := range rows {
		for _, c := range r.cells {
			needed[c.needs] = true
		}
	}
	missing = map[string]string{}
	for _, name := range []string{"nats", "etcd", "redis", "rabbitmq"} {
		if !needed[name] {
			continue
		}
		say("building %s", name)
		if err := build.Peer(ctx, root, binaries, name); err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			missing[name] = readable(err.Error(), root, binaries, "")
		}
	}
	return missing, nil
}
