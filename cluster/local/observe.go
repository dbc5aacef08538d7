// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	patience     = 2 * time.Minute // bounds every wait
	pollInterval = 50 * time.Millisecond
)

// The values of [Process.State].
const (
	Running = "running"
	Frozen  = "frozen"
	Stopped = "stopped"
	Crashed = "crashed" // exited without being asked to
)

// Process describes one process of a cluster.
type Process struct {
	Name    string   `json:"name"`
	State   string   `json:"state"`
	PID     int      `json:"pid,omitempty"`
	Address string   `json:"address"`         // host:port for clients
	HTTP    string   `json:"http,omitempty"`  // base URL of probes and metrics
	Kafka   string   `json:"kafka,omitempty"` // host:port for Kafka clients
	Data    string   `json:"data"`
	Log     string   `json:"log,omitempty"`      // file with the standard error of all runs
	DropsTo []string `json:"drops_to,omitempty"` // processes that its traffic does not reach

	SchemaRegistry string `json:"schema_registry,omitempty"` // base URL

	Links       map[string]Link `json:"links,omitempty"`           // by the name of the other end
	Silent      []string        `json:"silent,omitempty"`          // its addresses that do not respond
	LookupDelay time.Duration   `json:"lookup_delay_ns,omitempty"` // response time of its nameserver
}

// Process describes the named process.
func (c *Cluster) Process(name string) (Process, error) {
	t, err := c.find(name)
	if err != nil {
		return Process{}, err
	}
	p := t.describe()
	c.describeLinks(t, &p)
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range c.cuts {
		if l.from.name == name {
			p.DropsTo = append(p.DropsTo, l.to.name)
		}
	}
	slices.Sort(p.DropsTo)
	return p, nil
}

// Processes describes the brokers, the control planes, Postgres and the gateway, in that order.
func (c *Cluster) Processes() []Process {
	var all []Process
	for _, name := range c.names() {
		p, _ := c.Process(name) // the name exists
		all = append(all, p)
	}
	return all
}

var crashReport = regexp.MustCompile(`(?m)^(WARNING: DATA RACE|panic: |fatal error: )(.*\n){1,60}`)

// Crashes returns an error if a server has exited unasked, or has ever logged a panic or data race.
func (c *Cluster) Crashes() (err error) {
	for _, p := range c.processes() {
		log, _ := os.ReadFile(p.logFile()) // absent before the first start
		if report := crashReport.Find(log); report != nil {
			err = errors.Join(err, fmt.Errorf("%s crashed:\n%s", p.name, report))
		} else if p.describe().State == Crashed {
			err = errors.Join(err, fmt.Errorf("%s exited; its log ends with:\n%s", p.name, p.logTail()))
		}
	}
	return err
}

// poll calls check until it succeeds. If time runs out, it reports the last failure.
func poll(ctx context.Context, what string, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var last error
	for {
		err := check()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !wait.Sleep(ctx, pollInterval) {
			return fmt.Errorf("wait for %s: %w: %w", what, ctx.Err(), last)
		}
	}
}

// Await waits until the control plane's view of every shard of a log in the default namespace
// satisfies cond, and returns the shards. It gives up after two minutes.
func (c *Cluster) Await(ctx context.Context, log string, cond func(control.ShardDocument) bool) (shards []control.ShardDocument, err error) {
	err = poll(ctx, "the shards of "+log, func() (err error) {
		shards, err = c.Control().Shards(ctx, c.context.Tenant, c.context.Namespace, log)
		for _, s := range shards {
			if !cond(s) {
				return fmt.Errorf("%+v", s)
			}
		}
		return err
	})
	return shards, err
}

// Settle waits until every shard of the logs is online and no move is running.
func (c *Cluster) Settle(ctx context.Context, logs ...string) error {
	for _, log := range logs {
		if _, err := c.Await(ctx, log, Online); err != nil {
			return err
		}
	}
	return poll(ctx, "the moves to end", func() error {
		if c.cfg.Store == Joined {
			nodes, err := c.Control().Nodes(ctx)
			if err := errors.Join(err, c.checkVoters(nodes)); err != nil {
				return err
			}
		}
		moves, err := c.Control().Moves(ctx)
		if len(moves) > 0 && moves[0].State == control.MoveRunning { // pending ones come last
			return fmt.Errorf("%+v", moves[0])
		}
		return err
	})
}

// Online is a condition for [Cluster.Await]: the shard is served, and all its replicas keep up.
func Online(s control.ShardDocument) bool { return s.State == control.ShardOnline }

// LedWithout returns a condition for [Cluster.Await]: the shard is served, and its leader is none of
// the given brokers.
func LedWithout(brokers ...string) func(control.ShardDocument) bool {
	return func(s control.ShardDocument) bool {
		return (Online(s) || s.State == control.ShardUnderReplicated) && !slices.Contains(brokers, s.Leader)
	}
}

// ShardDir returns the directory of a broker's copy of a shard.
func (c *Cluster) ShardDir(broker string, log control.LogDocument, shard uint32) string {
	return filepath.Join(c.cfg.Dir, broker, "shards", log.ID, strconv.Itoa(int(shard)))
}

// ReadCopy calls visit for each batch in a broker's files of a shard. A batch is valid only during
// the call. ReadCopy may fail while the broker is writing.
func (c *Cluster) ReadCopy(broker string, log control.LogDocument, shard uint32, visit func(batch.Batch) error) error {
	report, err := inspect.Read(vfs.OS(), c.ShardDir(broker, log, shard), inspect.Options{
		Visit: func(_ string, _ int64, b batch.Batch) error { return visit(b) },
	})
	if err == nil && !report.Sound {
		err = fmt.Errorf("shard %d on %s is damaged: %v", shard, broker, report.Problems)
	}
	return err
}

// Converge waits until the replicas of each shard of an idle log end at the same batch and agree on
// every batch that they still hold. It leaves out replicas that are marked as lost.
func (c *Cluster) Converge(ctx context.Context, log control.LogDocument) error {
	return poll(ctx, "the replicas of "+log.Name+" to agree", func() error {
		shards, err := c.Control().Shards(ctx, log.Tenant, log.Namespace, log.Name)
		for _, s := range shards {
			if err := c.compareCopies(log, s); err != nil {
				return err
			}
		}
		return err
	})
}

// Content is what all copies of a batch have in common. Each copy stamps its own flushed length, so
// that field and its checksum are left out.
type Content struct {
	generation, offset uint64
	appended           int64
	produced           [sha256.Size]byte
}

// ContentOf returns a batch's content, which stays valid after the batch.
func ContentOf(b batch.Batch) Content {
	return Content{b.Generation(), b.BaseOffset(), b.AppendTime(), sha256.Sum256(b.Produced())}
}

func (c *Cluster) compareCopies(log control.LogDocument, s control.ShardDocument) error {
	seen := map[uint64]Content{}
	var ends []uint64
	for _, broker := range s.Replicas {
		if slices.Contains(s.Lost, broker) {
			continue
		}
		var end uint64
		err := c.ReadCopy(broker, log, s.Shard, func(b batch.Batch) error {
			have := ContentOf(b)
			if other, ok := seen[b.Sequence()]; ok && other != have {
				return fmt.Errorf("batch %d of shard %d differs on %s", b.Sequence(), s.Shard, broker)
			}
			seen[b.Sequence()], end = have, b.Sequence()+1
			return nil
		})
		if err != nil {
			return err
		}
		ends = append(ends, end)
	}
	if len(ends) == 0 || slices.Min(ends) != slices.Max(ends) {
		return fmt.Errorf("the replicas have different lengths, %v: %+v", ends, s)
	}
	return nil
}
