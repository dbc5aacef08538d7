// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/cluster/load/margay"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/internal/tempnode"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// benchTarget is the node that is measured.
type benchTarget struct {
	cfg   margay.Config
	pid   int
	where string         // for display
	node  *tempnode.Node // nil unless it was started for the run
	place tempnode.Place
}

// close stops the servers that were started for the run.
func (t *benchTarget) close() error {
	if t.node != nil {
		t.node.Stop()
	}
	if t.place.Dir == "" {
		return nil
	}
	return os.RemoveAll(t.place.Dir)
}

// errNodeEnded ends a run whose own node has exited.
var errNodeEnded = errors.New("the benchmark's node exited unexpectedly")

// watch cancels ctx if a node started for the run exits, since clients would keep retrying.
func (t *benchTarget) watch(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if t.node != nil {
		go func() {
			select {
			case <-t.node.Exited():
				cancel(errNodeEnded)
			case <-ctx.Done():
			}
		}()
	}
	return ctx, func() { cancel(nil) }
}

// benchLoad runs a workload against a node and prints the result.
func (a *app) benchLoad(ctx context.Context, f *benchFlags, args []string) (err error) {
	stream := ""
	if len(args) > 0 {
		stream = args[0]
	}
	t, err := a.benchTarget(ctx, f, stream)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	s := f.spec
	if stream != "" && !s.Prepared { // a prepared run only reads
		if err := a.checkUnused(ctx, t, benchPreset(s.Workload), stream); err != nil {
			return err
		}
	}
	cfg := t.cfg
	cfg.Publishers, cfg.Shards, cfg.Fsync, cfg.Storage, cfg.Ack = s.Clients, s.Shards, f.fsync, f.storage, f.ack
	cfg.OneAtATime = s.InFlight == 1
	sharing := 1
	if f.connections > 0 {
		cfg.Connections, sharing = f.connections, (s.Clients+f.connections-1)/f.connections
	}
	// Fit the windows, including each record's overhead.
	cfg.BufferBytes = max(client.DefaultBufferBytes, 2*int64(sharing)*int64(s.InFlight)*int64(s.Size+256))
	cfg.Stream = stream
	ctx, cancel := t.watch(ctx)
	defer cancel()
	profiles, err := a.benchProfiles(f, t)
	if err != nil {
		return err
	}
	res, err := a.benchStream(ctx, cfg, s, t, profiles)
	err = errors.Join(err, profiles.close())
	if errors.Is(context.Cause(ctx), errNodeEnded) {
		return fmt.Errorf("bench: %w%s", errNodeEnded, t.place.LastWords())
	}
	if res == nil {
		return err
	}
	res.System = a.benchName(f, t, stream)
	printed := a.printBench(res, fmt.Sprintf("%.0f", res.Rate), func(b *strings.Builder) error { return load.Print(b, res) })
	return errors.Join(printed, err, failedBench(res))
}

// benched is a stream, a cache or a queue that is measured.
type benched interface {
	Shards() int
	Keep()
	Close() error
}

// openBench creates or opens the log to measure.
func openBench(ctx context.Context, cfg *margay.Config, s *load.Spec) (benched, load.System, error) {
	if s.Workload.HasKeys() {
		c, err := margay.OpenCache(ctx, *cfg, s)
		if err != nil {
			return nil, nil, err
		}
		return c, load.Keyed(c), nil
	}
	if s.Workload.HasQueue() {
		q, err := margay.OpenQueue(ctx, *cfg, s)
		if err != nil {
			return nil, nil, err
		}
		return q, load.Queued(q), nil
	}
	if s.Dedup {
		d, err := margay.OpenDeduplicated(ctx, *cfg)
		return d, d, err
	}
	sys, err := margay.Open(ctx, *cfg)
	return sys, sys, err
}

// benchStream creates or opens the stream, cache or queue, runs the workload, and deletes what it
// created. If that cleanup fails, it returns both a result and an error.
func (a *app) benchStream(ctx context.Context, cfg margay.Config, s *load.Spec, t *benchTarget, p *benchProfiles) (res *load.Result, err error) {
	open, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	made, sys, err := openBench(open, &cfg, s)
	if err != nil {
		err = exit.NoAnswer(err, t.where)
		if cfg.Stream != "" {
			err = connect.AboutPreset(benchPreset(s.Workload), err, cfg.Stream)
		}
		return nil, err
	}
	defer func() {
		if errors.Is(context.Cause(ctx), errNodeEnded) {
			made.Keep()
		}
		err = errors.Join(err, made.Close())
	}()
	s.Shards = made.Shards()
	return a.benchRun(ctx, sys, *s, t.pid, p)
}

func (a *app) benchRun(ctx context.Context, sys load.System, s load.Spec, pid int, profiles *benchProfiles) (*load.Result, error) {
	var progress atomic.Pointer[load.Progress]
	progress.Store(&load.Progress{Phase: "connecting"})
	stop := a.Progress(func() string { return progress.Load().String() })
	defer stop()
	return load.Run(ctx, sys, s, load.Options{ServerPID: pid, Progress: func(p load.Progress) {
		progress.Store(&p)
		profiles.watch(ctx, p)
	}})
}

// benchName describes the configuration that distinguishes this run from others.
func (a *app) benchName(f *benchFlags, t *benchTarget, stream string) string {
	parts := []string{"margay " + a.Process.Build().Version, t.where, "QUIC"}
	if strings.HasPrefix(t.cfg.Address, connect.SchemeTLS) {
		parts[2] = "TLS over TCP"
	}
	switch {
	case stream != "":
		parts = append(parts, benchPreset(f.spec.Workload)+" "+stream)
	case f.storage == control.StorageMemory:
		parts = append(parts, "in memory")
	case f.fsync == "":
		parts = append(parts, "fsync always")
	default:
		parts = append(parts, "fsync "+f.fsync)
	}
	if f.ack != "" {
		parts = append(parts, "ack "+f.ack)
	}
	return strings.Join(parts, ", ")
}

// printBench writes a result in the selected format. The raw format is a single number.
func (a *app) printBench(result any, number string, text func(*strings.Builder) error) error {
	if a.Format() != output.Text {
		return a.PrintOutcome(result, number, "")
	}
	var b strings.Builder
	if err := text(&b); err != nil {
		return err
	}
	return a.Line("%s", a.Lines(strings.TrimSuffix(b.String(), "\n")))
}

// failedBench returns an error if messages were lost or failed, which invalidates the figures.
func failedBench(r *load.Result) error {
	if r.Errors == 0 && r.Missing == 0 {
		return nil
	}
	return &exit.Error{
		Err:  fmt.Errorf("%d messages failed and %d got no response; first error: %s", r.Errors, r.Missing, r.FirstError),
		Code: exit.Unknown,
		Data: "only generated benchmark messages are affected",
		Do:   "do not rely on the figures above: they were measured during failures",
	}
}

// benchTarget finds the node, or starts one.
func (a *app) benchTarget(ctx context.Context, f *benchFlags, stream string) (*benchTarget, error) {
	if f.server == serverContext {
		return a.benchContext(f, stream)
	}
	t, err := a.benchNode(ctx, f.dir)
	if err != nil {
		return nil, err
	}
	t.cfg.Address = over(f.transport, t.cfg.Context.Addresses)
	return t, nil
}

// benchContext returns the node that other commands would use.
func (a *app) benchContext(f *benchFlags, stream string) (*benchTarget, error) {
	t, err := a.Conn.Target()
	if err != nil {
		return nil, err
	}
	if len(t.Addresses) == 0 {
		return nil, exit.Misuse("no broker address: add one to --address, as in margay://HOST:7420,http://HOST:7421")
	}
	if stream == "" { // the control plane must create one
		c, err := a.Conn.REST(t)
		if err != nil {
			return nil, err
		}
		c.Close()
	}
	cfg := margay.Config{Context: t.Context, Address: over(f.transport, t.Addresses), Token: t.Token}
	return &benchTarget{cfg: cfg, pid: f.serverPID, where: cfg.Address}, nil
}

// over returns the addresses with the given transport or, if that is empty, each with its own.
func over(transport string, addresses []string) string {
	all := make([]string, len(addresses))
	for i, a := range addresses {
		own, hostPort := connect.Scheme, a
		if before, after, ok := strings.Cut(a, "://"); ok {
			own, hostPort = before+"://", after
		}
		switch transport {
		case transportQUIC:
			own = connect.Scheme
		case transportTLS:
			own = connect.SchemeTLS
		}
		all[i] = own + hostPort
	}
	return strings.Join(all, ",")
}

// benchNode starts a node for the run.
func (a *app) benchNode(ctx context.Context, parent string) (t *benchTarget, err error) {
	if a.Process.Executable == "" {
		return nil, errors.New("bench: cannot start a node because the path of this binary is unknown; use --server context")
	}
	dir, err := os.MkdirTemp(parent, "margay-bench-")
	if err != nil {
		return nil, exit.Misuse("--dir: %w", err)
	}
	t = &benchTarget{where: "a node of its own", place: tempnode.Place{Dir: dir}}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("bench: %w", err), t.close())
		}
	}()
	a.warnVolatile(dir)
	if t.node, err = tempnode.Start(ctx, a.Process.Executable, t.place, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	k, err := control.LoadContext(t.place.Context())
	if err != nil {
		return nil, err
	}
	t.cfg.Context, t.pid = *k, t.node.PID()
	a.Note("started a temporary node (process %d) in %s; use --server context to measure your own", t.pid, dir)
	return t, nil
}

func (a *app) warnVolatile(dir string) {
	if load.Volatile(dir) {
		a.Warn("%s is an in-memory file system, where flushes cost nothing; use --dir to choose a directory on a disk", dir)
	}
}

// checkUnused refuses a named log that is in use. A benchmark would overwrite, displace or ack its
// records, and its readers would get the benchmark's.
func (a *app) checkUnused(ctx context.Context, t *benchTarget, preset, name string) error {
	target, err := a.Conn.Target()
	if err != nil {
		return err
	}
	measured := *target
	measured.Addresses = strings.Split(t.cfg.Address, ",") // only the chosen transport may be reachable
	c, err := a.Conn.Connect(ctx, &measured)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	use, err := findUse(ctx, c, name)
	if err != nil {
		return connect.AboutPreset(preset, err, name)
	}
	if use == "" {
		return nil
	}
	return &exit.Error{
		Err: code.New(code.Conflict, "%s %s is in use: it has %s", preset, name, use),
		Do:  "leave out the name and add --server context to measure a temporary " + preset + ", or name a new one",
	}
}

// findUse names one thing that shows a log to be in use. It returns "" if there is none.
func findUse(ctx context.Context, c *client.Client, name string) (string, error) {
	shards, err := c.Offsets(ctx, name)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(shards, func(o client.Offsets) bool { return o.Earliest < o.Latest }) {
		return "records", nil
	}
	cursors, err := c.Cursors(ctx, name)
	if err != nil {
		return "", err
	}
	if len(cursors) > 0 {
		return "the cursor " + cursors[0].Name, nil
	}
	groups, err := c.Queue(name).Groups(ctx)
	if err != nil {
		return "", err
	}
	if len(groups) > 0 {
		return "the group " + groups[0].Name, nil
	}
	for schedule, err := range c.Queue(name).Schedules(ctx, "") {
		if err != nil {
			return "", err
		}
		return "the schedule " + schedule.Name, nil
	}
	return "", nil
}
