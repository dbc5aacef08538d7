// SPDX-License-Identifier: Apache-2.0

// Package demo runs a node or a cluster in a temporary directory, kills a server while records are
// being published, and compares what is stored with what was acknowledged, byte for byte.
package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/examples/data"
	"margay.dev/internal/tempnode"
	"margay.dev/wire/control"
)

const (
	stream = "birdstrikes"
	shards = 4
	// within bounds every step except the wait of --stay, so that a hung demo fails.
	within = time.Minute
)

// Config configures a demo.
type Config struct {
	Executable string // this binary
	Margay     string // how a user calls it
	Cluster    bool   // three brokers instead of one node
	Stay       bool
	TLS        bool // clients over TLS on TCP instead of QUIC
	Printer    *output.Printer
}

type demo struct {
	Config
	place   tempnode.Place
	node    *tempnode.Node // nil in the cluster demo
	cluster *local.Cluster // nil in the single-node demo
	context *control.Context
	client  *client.Client
	account *account
	tail    *tail
	result  Result
	began   time.Time
	keep    bool // leave the directory behind, as evidence
}

// Run runs the demo. It returns nil only if every acknowledged record is stored once and unchanged.
func Run(ctx context.Context, cfg Config) (err error) {
	if cfg.Executable == "" {
		return errors.New("demo: cannot start a node because the path of this binary is unknown")
	}
	dir, err := os.MkdirTemp("", "margay-demo-")
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	d := &demo{Config: cfg, place: tempnode.Place{Dir: dir}, began: time.Now(), account: newAccount(slices.Collect(data.Lines()))}
	defer func() {
		err = errors.Join(err, d.close())
		if !d.keep {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	if err := d.show(ctx); err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	if cfg.Stay {
		return d.stay(ctx)
	}
	return nil
}

func (d *demo) show(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, within, fmt.Errorf("not done within %v", within))
	defer cancel()
	steps := []func(context.Context) error{
		d.startNode, d.createStream, d.startTail,
		func(ctx context.Context) error { return d.publishThroughCrash(ctx, d) },
		d.readBack, d.endTail,
	}
	if d.Cluster {
		steps = (&clusterDemo{demo: d}).steps()
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			if cause := context.Cause(ctx); cause != nil && errors.Is(err, ctx.Err()) {
				return fmt.Errorf("%w: %w", cause, err)
			}
			return err
		}
	}
	d.result.Seconds = time.Since(d.began).Seconds()
	if err := d.printResult(); err != nil {
		return err
	}
	return d.verdict()
}

func (d *demo) close() error {
	if d.tail != nil {
		d.tail.close()
	}
	if d.client != nil {
		d.client.Close()
	}
	if d.node != nil {
		d.node.Stop()
	}
	if d.cluster != nil {
		return d.cluster.Down()
	}
	return nil
}

func (d *demo) startNode(ctx context.Context) (err error) {
	d.step("%d real records, one node, one crash in the middle. Everything is in %s.", len(d.account.lines), d.place.Dir)
	began := time.Now()
	// Port 0 picks free ports. The restart must reuse them, as a real node would.
	if d.node, err = tempnode.Start(ctx, d.Executable, d.place, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"); err != nil {
		return err
	}
	d.step("node     started in %v: %s, process %d", since(began), d.node.Address, d.node.PID())
	d.context, err = control.LoadContext(d.place.Context())
	return err
}

func (d *demo) createStream(ctx context.Context) error {
	c, err := control.NewClient(d.context.Client())
	if err != nil {
		return err
	}
	defer c.Close()
	n := shards
	s, err := c.CreateStream(ctx, d.context.Tenant, d.context.Namespace, control.StreamSpec{Name: stream, Shards: &n})
	if err != nil {
		return err
	}
	d.step("stream   %s: %d shards; fsync %s: a record is on the disk before it is acknowledged", s.Name, s.Shards, s.Fsync)
	return d.connect(ctx)
}

func (d *demo) connect(ctx context.Context) (err error) {
	cc := *d.context
	if d.TLS {
		cc.Addresses = nil
		for _, address := range d.context.Addresses {
			cc.Addresses = append(cc.Addresses, "margay+tls://"+address)
		}
	}
	d.client, err = client.Internal.Connect(ctx, "", client.WithContext(cc))
	return err
}

func (d *demo) startTail(ctx context.Context) error {
	sub, err := d.client.Subscribe(ctx, stream, client.FromEarliest(), client.Overflow(client.PolicyCatchUp))
	if err != nil {
		return err
	}
	d.tail = follow(sub, len(d.account.lines), func(rec client.Record) {
		d.step("tail     shard %d offset %-4d %s", rec.Shard, rec.Offset, shorten(output.Show(rec.Value)))
	})
	return nil
}

func (d *demo) readBack(ctx context.Context) error {
	sub, err := d.client.Subscribe(ctx, stream, client.FromEarliest(), client.UntilMark(), client.Overflow(client.PolicyCatchUp))
	if err != nil {
		return err
	}
	defer sub.Close()
	u := newAudit(d.account)
	for rec, err := range sub.Records(ctx) {
		if err != nil {
			return fmt.Errorf("read everything back: %w", err)
		}
		u.add(rec)
	}
	d.result.take(u.close())
	return nil
}

func (d *demo) endTail(ctx context.Context) error {
	seen, disorder, err := d.tail.wait(ctx)
	d.result.Tailed, d.result.Disorder = seen, disorder
	return err
}

// verdict turns a violation into an error, so that the exit code reports it.
func (d *demo) verdict() error {
	if d.result.sound() {
		return nil
	}
	d.keep = true
	return &exit.Error{
		Err:  errors.New("the stored records differ from the acknowledged ones: this is a bug in margay"),
		Code: exit.Unknown,
		Data: "the data and logs are kept in " + d.place.Dir,
		Do:   "please report it with that directory",
	}
}

// stay keeps the servers running until the user ends the demo.
func (d *demo) stay(ctx context.Context) error {
	where := " --context " + d.place.Context()
	what, exited := "cluster", (<-chan struct{})(nil)
	if d.node != nil {
		what, exited = "node", d.node.Exited()
	}
	d.step("\nThe %s stays at %s until you press Ctrl-C. Paste into another terminal:\n", what, d.result.Address)
	d.step("  %s sub %s --from earliest --count 3%s", d.Margay, stream, where)
	d.step("  %s pub %s 'my own record'%s", d.Margay, stream, where)
	d.step("  %s stream info %s%s", d.Margay, stream, where)
	if err := d.Printer.Flush(); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-exited:
		d.keep = true
		return fmt.Errorf("demo: the node exited unexpectedly%s", d.place.LastWords())
	}
}

// step prints progress for a person. JSON output has only the result.
func (d *demo) step(format string, args ...any) {
	if d.Printer.Format() == output.Text {
		_ = d.Printer.Line(format, args...) // a lost standard output shows when the result is printed
	}
}

func since(t time.Time) time.Duration { return time.Since(t).Round(time.Millisecond) }

func shorten(s string) string {
	const width = 60
	if r := []rune(s); len(r) > width {
		return string(r[:width-1]) + "…"
	}
	return s
}
