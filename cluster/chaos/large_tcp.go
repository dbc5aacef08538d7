// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file drops only the large TCP packets between two brokers, and checks that writes resume.

const (
	largeTCP = "large-tcp"

	// resumeWithin is how long a write may take, apart from the time in which the machine stalled.
	resumeWithin = 10 * time.Second
	// largeRecord exceeds every MTU of the fault, also if it is sent in pieces.
	largeRecord = 64 << 10
)

// dropLargeTCP creates a stream with two replicas, and hits the link between those. With three, a majority
// would not need that link.
func (t target) dropLargeTCP(ctx context.Context) (detail string, err error) {
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	streams := t.Control().Logs(control.PresetStream)
	name := fmt.Sprint("chaos-pair-", len(t.run.report.Faults))
	err = retry(ctx, func(ctx context.Context) error {
		_, err := streams.Create(ctx, tenant, namespace, control.LogSpec{Name: name, Shards: new(1), Replicas: new(2)})
		return err
	})
	if err != nil {
		return "", err
	}
	defer func() {
		err = errors.Join(err, retry(ctx, func(ctx context.Context) error {
			return except(streams.Delete(ctx, tenant, namespace, name, 0), code.NotFound)
		}))
	}()
	shards, err := t.Await(ctx, name, local.Online)
	if err != nil {
		return "", err
	}
	c, err := connect(ctx, t.Cluster, overQUIC)
	if err != nil {
		return "", err
	}
	defer c.Close()
	p := c.Publisher(name)
	if err := writeLarge(ctx, p, patience); err != nil {
		return "", fmt.Errorf("write to %s before the fault: %w", name, err)
	}

	// QUIC's packets are never that large. At 8500, TLS handshakes pass too.
	a, b, link := shards[0].Replicas[0], shards[0].Replicas[1], local.Link{MTU: pick(t.rng, []int{1500, 8500})}
	if err := t.SetLink(link, a, b); err != nil {
		return "", err
	}
	detail = fmt.Sprintf("%s to %s: %v", a, b, link)
	began := time.Now()
	var failed error
	stalled := measureStalls(func() { failed = writeLarge(ctx, p, 3*resumeWithin) })
	took := time.Since(began)
	switch {
	case failed == nil && took <= resumeWithin:
		return fmt.Sprintf("%s; writes resumed after %.1f s", detail, took.Seconds()), nil
	case took-stalled <= resumeWithin:
		t.run.report.omit("the time until writes resume after large-tcp: the machine stalled")
	default:
		late := fmt.Errorf("writes did not resume within %v: one had waited for %.1f s", resumeWithin, took.Seconds())
		t.afterwards(func(context.Context) error { return errors.Join(late, failed) })
	}
	return detail, t.Heal() // so that the run reports this write, and does not wait for others
}

// writeLarge publishes a record that cannot be compressed.
func writeLarge(ctx context.Context, p *client.Publisher, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	value := make([]byte, largeRecord)
	_, _ = rand.Read(value) // never fails
	_, err := p.Publish(ctx, client.Record{Value: value})
	return err
}
