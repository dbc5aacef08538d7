// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// With 20,000 descriptors, the default allows 2,500 sockets, and 400 clients must fit. This is a 25th of that.
func TestTLSClientsFitAndNewOnesAreRefusedFirst(t *testing.T) {
	const sockets, clients = 100, 16
	Run(t, 1, func(t *testing.T, b *Bubble) {
		ctx, n := t.Context(), b.Start(func(c *node.Config) { c.Session.MaxSockets = sockets })
		n.OverTLS()
		n.Create(control.StreamSpec{Name: "s"})
		must(n.API().CreateCache(ctx, control.DefaultTenant, control.DefaultNamespace, control.CacheSpec{Name: "c"}))(t)
		must(n.API().CreateQueue(ctx, control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q"}))(t)
		var fleet []*client.Client
		for range clients {
			c := n.Connect()
			must(c.Publisher("s").Publish(soon(t), client.Record{}))(t)
			must(c.Cache("c").Put(soon(t), "k", []byte("v")))(t)
			must(c.Cache("c").Get(soon(t), "k"))(t)
			must(c.Subscribe(ctx, "s"))(t)
			must(c.Queue("q").Consume(ctx, "g"))(t)
			fleet = append(fleet, c)
		}
		var err error
		for err == nil && len(fleet) <= sockets {
			var c *client.Client
			if c, err = n.dial(timeout(t, 5*time.Second), b.Network.NewHost()); err == nil {
				defer c.Close()
				fleet = append(fleet, c)
			}
		}
		if !errors.Is(err, code.TooMany) || !strings.Contains(err.Error(), "limits.tls_sockets") {
			t.Errorf("after %d clients: %v", len(fleet), err)
		}
		checks := must(n.API().Status(ctx))(t).Checks
		if !slices.ContainsFunc(checks, func(c control.StatusCheck) bool { return strings.Contains(c.Reason, "limits.tls_sockets") }) {
			t.Errorf("no check names the setting: %+v", checks)
		}
		for _, size := range []int{1, 500 << 10} {
			must(fleet[0].Queue("q").Push(soon(t), client.Record{Value: make([]byte, size)}))(t)
		}
	})
}
