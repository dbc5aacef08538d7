// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"margay.dev/client"
)

func TestNoJobStartsAfterAHandlerHasCancelledTheWorker(t *testing.T) {
	for name, work := range map[string]func(context.Context, *world, client.Handler) error{
		"Work": func(ctx context.Context, w *world, h client.Handler) error { return w.q.Work(ctx, "g", h) },
		"Handle": func(ctx context.Context, w *world, h client.Handler) error {
			g, err := w.q.Consume(ctx, "g")
			if err != nil {
				return err
			}
			defer g.Close()
			if err := g.Handle(ctx, 1, h); !errors.Is(err, context.Canceled) {
				return err
			}
			return g.Drain(w.t.Context())
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				const rounds, jobs = 5, 10
				w.pushN(2 * rounds * jobs)
				for range rounds {
					ctx, cancel := context.WithCancel(t.Context())
					started := 0
					err := work(ctx, w, func(context.Context, *client.Message) error {
						started++
						if started == jobs {
							time.Sleep(100 * time.Millisecond) // so that the next job is prefetched
							cancel()
						}
						return nil
					})
					cancel()
					if err != nil || started != jobs {
						t.Fatalf("%d jobs have started, want %d; the result is %v", started, jobs, err)
					}
				}
				if totals := w.info().Totals; totals.Acked != rounds*jobs {
					t.Errorf("got %+v, want each started job to be acked", totals)
				}
			})
		})
	}
}
