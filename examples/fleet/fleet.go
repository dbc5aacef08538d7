// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster/local"
)

// fleet drives the simulation: commands, power cuts and broker failures.
type fleet struct {
	cfg      config
	out      *log.Logger
	cluster  *local.Cluster
	client   *client.Client // the operator's
	commands *client.Publisher
	site     *site
	devices  []*device
	billers  [2]*biller
	ledger   ledger
	due      books // what the published trips must add up to; only operate writes it
}

func (f *fleet) close() {
	var cuts sync.WaitGroup
	for _, d := range f.devices {
		cuts.Go(d.switchOff)
	}
	for _, b := range f.billers {
		cuts.Go(b.switchOff)
	}
	cuts.Wait()
	f.site.close()
	f.client.Close()
}

// run simulates the fleet and audits it twice: with some devices off, and after they have returned.
func (f *fleet) run(ctx context.Context) error {
	f.startBillers()
	tasks, running := errgroup.WithContext(ctx)
	tasks.Go(func() error { return f.operate(running) })
	tasks.Go(func() error { return f.killBrokers(running) })
	if err := tasks.Wait(); err != nil {
		return err
	}
	if err := f.cutPower(ctx, f.devices[0]); err != nil { // so that a command is pending
		return err
	}
	f.out.Print("auditing through the gateway")
	if _, err := f.audit(ctx); err != nil {
		return err
	}
	f.out.Print("switching every device on, and auditing again")
	f.boot(f.devices...)
	if _, err := f.audit(ctx); err != nil {
		return err
	}
	if err := f.auditBilling(ctx); err != nil {
		return err
	}
	f.out.Print("PASS")
	return nil
}

func (f *fleet) boot(devices ...*device) {
	for _, d := range devices {
		d.switchOn(d.run, func(err error) { f.ledger.fail(fmt.Errorf("%s stopped: %w", d.id, err)) })
	}
}

// bootsPerSecond spreads out the start, because one machine computes both ends of every handshake.
const bootsPerSecond = 20

// operate starts the devices, sends commands and trips, and cuts power at random for the configured duration.
func (f *fleet) operate(ctx context.Context) error {
	offUntil := make([]time.Time, len(f.devices))
	for i := range offUntil {
		offUntil[i] = time.Now().Add(time.Duration(i) * time.Second / bootsPerSecond)
	}
	for end := time.Now().Add(f.cfg.duration); time.Now().Before(end) && sleep(ctx, min(f.cfg.interval, time.Second)); {
		for i, d := range f.devices {
			if time.Now().Before(offUntil[i]) {
				continue
			}
			f.boot(d)
			if rand.IntN(300) == 0 {
				offUntil[i] = time.Now().Add(rand.N(60 * f.cfg.interval))
				if err := f.cutPower(ctx, d); err != nil {
					return err
				}
			}
		}
		if err := f.send(ctx, f.devices[rand.IntN(len(f.devices))]); err != nil {
			return err
		}
		if err := f.dispatch(ctx, f.devices[rand.IntN(len(f.devices))]); err != nil {
			return err
		}
		if err := f.ledger.failure(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// cutPower switches a device off and sends it a command, which has to wait.
func (f *fleet) cutPower(ctx context.Context, d *device) error {
	d.switchOff()
	return f.send(ctx, d)
}

func (f *fleet) send(ctx context.Context, d *device) error {
	rec := record(topic(d.id, "command"), command{Target: int64(randomTarget())})
	ack, err := f.commands.Publish(ctx, rec)
	if err == nil {
		f.ledger.addCommand(stored(rec, ack))
	}
	return err
}

// killBrokers kills a leader and a biller at even intervals, and restarts them after the failover.
func (f *fleet) killBrokers(ctx context.Context) error {
	if err := f.showBrokers(ctx); err != nil {
		return err
	}
	start, period := time.Now(), f.cfg.duration/time.Duration(f.cfg.kills+1)
	for i := range f.cfg.kills {
		if !sleep(ctx, time.Duration(i+1)*period-time.Since(start)) {
			break
		}
		log := []string{telemetry, commands, registry}[i%3]
		var cut sync.WaitGroup
		cut.Go(f.billers[i%len(f.billers)].switchOff) // it waits for the instance, which takes seconds to stop
		err := f.killLeader(ctx, log, min(period/4, 15*time.Second))
		cut.Wait()
		if err != nil {
			return err
		}
		f.startBillers()
	}
	return ctx.Err()
}

func (f *fleet) killLeader(ctx context.Context, log string, downtime time.Duration) error {
	shards, err := f.cluster.Await(ctx, log, local.Online)
	if err != nil {
		return err
	}
	broker := shards[0].Leader
	f.out.Printf("killing %s, the leader of %s shard 0", broker, log)
	if err := f.cluster.Kill(ctx, broker); err != nil {
		return err
	}
	if err := f.showBrokers(ctx); err != nil {
		return err
	}
	if _, err := f.cluster.Await(ctx, log, local.LedWithout(broker)); err != nil {
		return err
	}
	if !sleep(ctx, downtime) {
		return ctx.Err()
	}
	f.out.Printf("restarting %s", broker)
	if err := f.cluster.Start(ctx, broker); err != nil {
		return err
	}
	return f.showBrokers(ctx)
}

// showBrokers writes the state of the brokers' processes to the registry, for the page.
func (f *fleet) showBrokers(ctx context.Context) error {
	for _, name := range f.cluster.Brokers() {
		p, err := f.cluster.Process(name)
		if err != nil {
			return err
		}
		if _, err := f.client.Cache(registry).Put(ctx, "broker/"+name, []byte(p.State)); err != nil {
			return err
		}
	}
	return nil
}

// audit compares the ledger with what the gateway serves, and prints the verdict. It waits for
// receipts and presence to catch up, but fails at once if a record is lost or forged.
func (f *fleet) audit(ctx context.Context) (verdict, error) {
	start := time.Now()
	sessions := map[string]string{}
	for _, d := range f.devices {
		if d.isOn() {
			sessions[d.id] = d.session()
		}
	}
	for sleep(ctx, f.cfg.idle/5) {
		if err := f.ledger.failure(); err != nil {
			return verdict{}, err
		}
		acked := f.ledger.snapshot() // before reading, because the devices keep publishing
		logs, err := f.site.readLogs(ctx)
		late := time.Since(start) > timeout
		if err != nil {
			if late {
				return verdict{}, err
			}
			f.out.Printf("retrying: %v", err)
			continue
		}
		if v := judge(acked, logs, sessions, start); v.violated() || v.settled() || late {
			v.print(f.out)
			return v, v.err()
		}
	}
	return verdict{}, ctx.Err()
}
