// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const brokers = 3

// ClusterResult is the part of a [Result] that only the cluster demo has.
type ClusterResult struct {
	Killed    string `json:"killed"`
	NewLeader string `json:"new_leader"`
	// Copies is the number of acknowledged records that are intact in each broker's files.
	Copies map[string]int `json:"copies"`
	// Surplus counts records in those files that are duplicates or were never acknowledged.
	Surplus     int `json:"surplus"`
	Keys        int `json:"keys"`         // distinct keys published
	KeysCurrent int `json:"keys_current"` // keys for which the watch and a get have the newest value
	Consumed    int `json:"consumed"`     // distinct messages that the consumer group processed
	Redelivered int `json:"redelivered"`
}

func (r *ClusterResult) sound(acknowledged int) bool {
	for _, n := range r.Copies {
		if n != acknowledged {
			return false
		}
	}
	return len(r.Copies) == brokers && r.Surplus == 0 && r.KeysCurrent == r.Keys && r.Consumed == acknowledged
}

// clusterDemo runs the demo on three brokers. It stops the control plane, and then kills the leader
// of shard 0.
type clusterDemo struct {
	*demo
	log      control.LogDocument
	readings *readings
}

func (d *clusterDemo) steps() []func(context.Context) error {
	d.result.Cluster = &ClusterResult{Copies: map[string]int{}}
	return []func(context.Context) error{
		d.start, d.startTail, d.startReadings,
		func(ctx context.Context) error { return d.publishThroughCrash(ctx, d) },
		d.readBack, d.endTail, d.endReadings, d.verifyCopies,
	}
}

func (d *clusterDemo) start(ctx context.Context) (err error) {
	d.step("%d real records, three brokers, one crash in the middle. Everything is in %s.", len(d.account.lines), d.place.Dir)
	cfg := local.Config{Binary: d.Executable, Dir: d.place.Data(), Brokers: brokers}
	if d.TLS {
		cfg.Settings = []string{"cluster.peer_transport=tls"}
	}
	if d.cluster, err = local.Up(ctx, cfg); err != nil {
		return err
	}
	d.context = new(d.cluster.Context())
	d.step("cluster  a control plane and brokers %s started in %v", strings.Join(d.cluster.Brokers(), ", "), since(d.began))
	spec := control.LogSpec{Name: stream, Shards: new(brokers)}
	if d.log, err = d.cluster.Control().Logs(control.PresetStream).Create(ctx, d.context.Tenant, d.context.Namespace, spec); err != nil {
		return err
	}
	d.step("log      %s: %d shards, %d replicas; a majority flushes each record before it is acknowledged", stream, d.log.Shards, d.log.Replicas)
	return d.connect(ctx)
}

// aim also stops the control plane, once it has named the leader.
func (d *clusterDemo) aim(ctx context.Context, c *crash) error {
	shards, err := d.cluster.Await(ctx, stream, local.Online)
	if err != nil {
		return err
	}
	if err := d.cluster.Kill(ctx, d.cluster.ControlPlanes()...); err != nil {
		return err
	}
	d.step("outage   the control plane is stopped; the brokers continue without it")
	d.result.Cluster.Killed = shards[0].Leader
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recovered = func(ack client.Ack) bool { return ack.Shard == 0 && ack.Generation > shards[0].Generation }
	return nil
}

func (d *clusterDemo) kill(ctx context.Context) (string, error) {
	name := d.result.Cluster.Killed
	return name + ", the leader of shard 0,", d.cluster.Kill(ctx, name)
}

// restart waits for the failover first, to show that two brokers suffice without the control plane.
func (d *clusterDemo) restart(ctx context.Context, c *crash) error {
	select {
	case <-c.over:
	case <-ctx.Done():
		return ctx.Err()
	}
	d.step("failover the other replicas elected a leader; acknowledgements resumed after %v", c.resumed.Sub(c.killed).Round(time.Millisecond))
	if err := d.cluster.Start(ctx, d.cluster.ControlPlanes()...); err != nil {
		return err
	}
	r := d.result.Cluster
	shards, err := d.cluster.Await(ctx, stream, local.LedWithout(r.Killed))
	if err != nil {
		return err
	}
	r.NewLeader = shards[0].Leader
	d.step("restart  the control plane is back and learns that %s leads shard 0", r.NewLeader)
	if err := d.cluster.Start(ctx, r.Killed); err != nil {
		return err
	}
	d.step("restart  %s is back and catches up as a follower", r.Killed)
	return nil
}

// verifyCopies checks each broker's own files against the acknowledgements.
func (d *clusterDemo) verifyCopies(ctx context.Context) error {
	if err := d.cluster.Converge(ctx, d.log); err != nil {
		return err
	}
	for _, broker := range d.cluster.Brokers() {
		u := newAudit(d.account)
		for shard := range uint32(d.log.Shards) {
			if err := d.cluster.ReadCopy(broker, d.log, shard, func(b batch.Batch) error { return u.addBatch(shard, b) }); err != nil {
				return fmt.Errorf("read the files of %s: %w", broker, err)
			}
		}
		f := u.close()
		d.result.Cluster.Copies[broker] = f.found
		d.result.Cluster.Surplus += f.duplicates + f.extra
	}
	return nil
}

func (u *audit) addBatch(shard uint32, b batch.Batch) error {
	if !b.HasOffsets() {
		return nil
	}
	var rec batch.Record
	for records := b.Records(); ; {
		if ok, err := records.Next(&rec); !ok || err != nil {
			return err
		}
		u.add(client.Record{Shard: shard, Offset: records.Offset(), Value: rec.Value, Headers: rec.Headers})
	}
}

func (d *demo) printClusterResult(verdict string) error {
	r, c := &d.result, d.result.Cluster
	var copies strings.Builder
	for _, broker := range d.cluster.Brokers() {
		fmt.Fprintf(&copies, "  copy on %s    %6d   in its files, at the acknowledged offsets, byte for byte\n", broker, c.Copies[broker])
	}
	return d.Printer.Line(`
  acknowledged  %6d   %d before the crash, %d after it
  as a stream   %6d   read live through the crash; %d out of order
  as a cache    %6d   of %d keys have their newest value
  as a queue    %6d   processed; %d redelivered
%s  missing       %6d
  duplicates    %6d
  failover      %5.2fs   from kill -9 to the new leader's first acknowledgement
  total         %5.2fs

%s`,
		r.Acknowledged, r.BeforeCrash, r.Acknowledged-r.BeforeCrash, r.Tailed, r.Disorder,
		c.KeysCurrent, c.Keys, c.Consumed, c.Redelivered, d.Printer.Lines(copies.String()),
		r.Missing+r.Different, r.Duplicates+r.Extra+c.Surplus, r.RecoverySeconds, r.Seconds, verdict)
}
