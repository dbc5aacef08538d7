// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// The range of the thermostat, in degrees Celsius.
const minTarget, maxTarget = 1, 9

func randomTarget() float64 { return float64(minTarget + rand.IntN(maxTarget-minTarget+1)) }

// device is a refrigerator with its own API key and connections. Its fields survive a power cut.
type device struct {
	id, neighbor string
	city         string
	access       control.Context
	cfg          config
	ledger       *ledger
	power

	seq     int
	celsius float64
	target  atomic.Int64
}

// session returns the registry key that exists while this boot of the device is connected. With one
// key for all boots, the last will of the previous boot could mark a restarted device as offline.
func (d *device) session() string { return topic(d.id, fmt.Sprint("session/", d.boots)) }

// run is the firmware. It works until ctx ends, and leaves reconnecting to the client.
func (d *device) run(ctx context.Context) error {
	boot, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := client.Connect(boot, "", client.WithContext(d.access), client.WithPacketConn(d.socket))
	if err != nil {
		return err
	}
	defer c.Close()

	// The will has no value, so it deletes the key.
	presence, online := c.Publisher(registry), record(d.session(), true)
	_, err = c.LastRecord(boot, registry, client.Record{Key: online.Key}, d.cfg.idle,
		client.OnReturn(func() { presence.PublishAsync(ctx, online) }))
	if err != nil {
		return err
	}
	if _, err := presence.Publish(boot, online); err != nil {
		return err
	}

	// The cluster stores the cursor, so commands wait while the device is off. It moves only with this
	// device's commands, so retention can pass it even if none was lost. A device must not stop for that.
	inbox, err := c.Subscribe(boot, commands, client.KeyExact(topic(d.id, "command")),
		client.Durable(d.id), client.FromEarliest(), client.ManualCommit(), client.SkipLost())
	if err != nil {
		return err
	}
	tasks, running := errgroup.WithContext(ctx)
	tasks.Go(func() error { return d.obey(running, inbox, c.Publisher(commands)) })
	tasks.Go(func() error { return d.report(running, c) })
	return tasks.Wait()
}

// obey applies each command, publishes a receipt, and only then commits the cursor. A power cut may
// repeat the last command, so commands are idempotent.
func (d *device) obey(ctx context.Context, inbox *client.Subscription, receipts *client.Publisher) error {
	for rec, err := range inbox.Records(ctx) {
		if err != nil {
			return err
		}
		done := receipt{Command: rec.Offset}
		var cmd command
		if json.Unmarshal(rec.Value, &cmd) == nil && cmd.Target >= minTarget && cmd.Target <= maxTarget {
			d.target.Store(cmd.Target)
		} else {
			done.Error = fmt.Sprintf("target must be an integer from %d to %d", minTarget, maxTarget)
		}
		if _, err := receipts.Publish(ctx, record(topic(d.id, "receipt"), done)); err != nil {
			return err
		}
		if err := inbox.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// report publishes a reading at every interval.
func (d *device) report(ctx context.Context, c *client.Client) error {
	readings := c.Publisher(telemetry)
	wait := rand.N(d.cfg.interval) // spreads the devices over the interval
	for first := true; sleep(ctx, wait); first = false {
		if first || rand.IntN(100) == 0 {
			if err := d.forge(ctx, c); err != nil {
				return err
			}
		}
		target := d.target.Load()
		d.seq++
		d.celsius += (float64(target)-d.celsius)/10 + rand.NormFloat64()/10
		rec := record(topic(d.id, "reading"), reading{d.seq, math.Round(d.celsius*100) / 100, target})
		sent := time.Now()
		ack, err := readings.Publish(ctx, rec)
		if err != nil {
			return err
		}
		d.ledger.addReading(stored(rec, ack), sent)
		wait = d.cfg.interval - time.Since(sent)
	}
	return ctx.Err()
}

// forgedValue marks the records that the brokers must refuse.
const forgedValue = `"forged"`

// forge tries to publish as another device and as the operator.
func (d *device) forge(ctx context.Context, c *client.Client) error {
	for key, log := range map[string]string{
		topic(d.neighbor, "reading"):   telemetry,
		topic(d.neighbor, "receipt"):   commands,
		topic(d.neighbor, "session/0"): registry,
		topic(d.id, "command"):         commands,
	} {
		p := c.Publisher(log)
		_, err := p.Publish(ctx, client.Record{Key: []byte(key), Value: []byte(forgedValue)})
		_ = p.Close(ctx) // Publish has returned the only result
		if errors.Is(err, client.ErrPermissionDenied) {
			d.ledger.addRefusal()
		} else if err != nil {
			return err
		} // The audit finds a forgery that was stored.
	}
	return nil
}

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
