// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"testing"
	"time"

	"margay.dev/client"
)

func TestBusyWorkerGetsNoSuspect(t *testing.T) {
	for name, c := range map[string]struct{ maxAttempts, timeouts int }{"last attempt": {2, 1}, "many attempts": {1000, 9}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				f := start(t, Config{})
				settings := client.GroupConfig{AckWait: time.Hour, MaxAttempts: c.maxAttempts, Backoff: []time.Duration{time.Millisecond}}
				must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), settings))
				receive := func(query string) messageList {
					return parse[messageList](f.want(200, "POST /queues/q/groups/g/receive?max=5&wait=60s"+query, "").body)
				}
				f.want(200, push, "poison")
				for range c.timeouts {
					got := receive("&busy=true")
					if len(got.Items) != 1 || got.Suspect != "" {
						t.Fatalf("before it is a suspect: %+v", got)
					}
					f.want(200, got.Items[0].do("extend?by=1ms"), "")
				}
				if got := receive("&busy=true"); len(got.Items) != 0 || got.Suspect != "waiting" {
					t.Fatalf("a busy worker: %+v", got)
				}
				got := receive("")
				if len(got.Items) != 1 || got.Suspect != "delivered" || got.Items[0].Attempt != c.timeouts+1 {
					t.Fatalf("an idle worker: %+v", got)
				}
				f.want(204, got.Items[0].do("ack"), "")
			})
		})
	}
}
