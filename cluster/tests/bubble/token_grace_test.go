// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// outage is a cluster with a stream whose brokers and clients can lose the control plane.
type outage struct {
	*brokers
	links map[string]*controlLink
	down  atomic.Bool
}

func startOutage(t *testing.T, b *Bubble, grace time.Duration) *outage {
	o := &outage{brokers: startBrokers(t, b)}
	for _, n := range o.nodes {
		n.cfg.Cluster.TokenGrace = grace
	}
	o.links = o.controlLinks()
	o.create(control.PresetStream, control.LogSpec{})
	return o
}

func (o *outage) begin() {
	o.down.Store(true)
	for _, l := range o.links {
		l.setDown(true)
	}
}

// connect returns a client whose tokens last 20 s. Its token source hangs during the outage.
func (o *outage) connect() *client.Client {
	return o.Connect(client.WithTokenSource(func(ctx context.Context) (string, time.Time, error) {
		if o.down.Load() {
			<-ctx.Done()
			return "", time.Time{}, ctx.Err()
		}
		return o.issue(), time.Now().Add(20 * time.Second), nil
	}))
}

func (o *outage) issue() string {
	all := []token.Grant{{Actions: []token.Action{token.Any}, Resource: "default/*/*"}}
	return must(o.info.Issue("app", "default", all, 20*time.Second))(o.t)
}

func (o *outage) publish(c *client.Client) error {
	ctx, cancel := context.WithTimeout(o.t.Context(), 20*time.Second)
	defer cancel()
	_, err := c.Publisher("s").Publish(ctx, client.Record{Value: []byte("v")})
	return err
}

// accepts reports whether a new client can connect with tok.
func (o *outage) accepts(tok string) bool {
	ctx, cancel := context.WithTimeout(o.t.Context(), 5*time.Second)
	defer cancel()
	c, err := o.dial(ctx, o.b.Network.NewHost(), client.WithToken(tok))
	if err == nil {
		c.Close()
	}
	return err == nil
}

func TestClientOutlivesItsTokenDuringAnOutage(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		o := startOutage(t, b, time.Hour)
		c, leader := o.connect(), o.leader()
		if err := o.publish(c); err != nil {
			t.Fatal(err)
		}
		o.begin()
		time.Sleep(time.Minute)
		leader.Kill()
		if err := o.publish(c); err != nil {
			t.Fatalf("after a failover: %v", err)
		}
		for _, n := range o.nodes {
			n.Stop()
		}
		for _, n := range o.nodes {
			n.Boot()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		records := 0
		for _, err := range must(c.Subscribe(ctx, "s", client.FromEarliest(), client.UntilMark()))(t).Records(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			records++
		}
		if records != 2 {
			t.Errorf("after a cold start: read %d records, want 2", records)
		}
	})
}

func TestTokenGraceCoversOnlyTokensThatExpireInTheOutage(t *testing.T) {
	for _, grace := range []time.Duration{0, time.Minute} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			o := startOutage(t, b, grace)
			before := o.issue()
			time.Sleep(30 * time.Second)
			if o.accepts(before) {
				t.Error("an expired token was accepted without an outage")
			}
			during := o.issue()
			o.begin()
			time.Sleep(25 * time.Second)
			o.nodes["b1"].Stop() // the seed
			o.nodes["b1"].Boot()
			if o.accepts(before) {
				t.Errorf("grace %v: a token that expired before the outage was accepted", grace)
			}
			if got := o.accepts(during); got != (grace > 0) {
				t.Errorf("grace %v: accepted a token that expired in the outage: %v", grace, got)
			}
			time.Sleep(grace)
			if o.accepts(during) {
				t.Errorf("grace %v: a token was accepted after the grace", grace)
			}
		})
	}
}
