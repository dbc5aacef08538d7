// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

const (
	// pause is each built-in client's wait between operations. Faults last for seconds, so a low
	// rate still puts requests in flight at every stage of each.
	pause = 120 * time.Millisecond
	// segmentBytes is small, so that segments roll and are compacted during the faults.
	segmentBytes = 8 << 10
)

type namedWorkload struct {
	name string
	workload.Workload
}

// load is the built-in workloads and the user's program.
type load struct {
	client    *client.Client // shared, as in an application
	overTLS   *client.Client // for half of the built-in clients; nil without links
	proxies   proxies
	workloads []namedWorkload
	builtIn   []string // logs
	program   *program
	recreated *workload.Kafka // nil without Kafka clients
	growing   *workload.Kafka // likewise
	locks     *workload.Locks // nil without the cache workload
}

// The clients' transports.
const overQUIC, overTLS = "quic", "tls"

func connect(ctx context.Context, c *local.Cluster, transport string, opts ...client.Option) (*client.Client, error) {
	cc, address := c.Context(), ""
	if transport == overTLS {
		address = "margay+tls://" + strings.Join(cc.Addresses, ",")
	}
	return client.Internal.Connect(ctx, address, append(opts, client.WithContext(cc))...)
}

// start starts the clients. It arranges for stop to be called if the program ends.
func (l *load) start(ctx context.Context, cfg *Config, c *local.Cluster, stop func()) (err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	patient := client.WithDeliveryTimeout(client.MaxDeliveryTimeout) // outlasts patience
	if l.client, err = connect(ctx, c, overQUIC, patient); err != nil {
		return err
	}
	if cfg.usesLinks() && cfg.Workload != "" { // late data differs between the transports
		if l.overTLS, err = connect(ctx, c, overTLS, patient); err != nil {
			return err
		}
	}
	if cfg.has(lateRequests) {
		if err := l.startProxies(ctx, cfg, c); err != nil {
			return err
		}
	}
	for _, preset := range presets {
		if cfg.Workload == preset || cfg.Workload == Mixed {
			w, err := l.startBuiltIn(ctx, c, preset, cfg.Seed)
			if err != nil {
				return err
			}
			l.workloads = append(l.workloads, namedWorkload{preset, w})
		}
	}
	if cfg.Workload == control.PresetCache || cfg.Workload == Mixed {
		if err := l.startLocks(ctx, c, cfg.Seed); err != nil {
			return err
		}
	}
	if cfg.Workload == control.PresetQueue || cfg.Workload == Mixed {
		if err := l.startSchedules(ctx, c, cfg); err != nil {
			return err
		}
	}
	if cfg.Workload != "" && (len(cfg.Faults) == 0 || slices.Contains(cfg.Faults, clockJump)) {
		if err := l.startExpiry(ctx, c, cfg.Seed); err != nil {
			return err
		}
	}
	if cfg.hasKafkaClients() {
		if err := l.startKafka(ctx, c, cfg.Seed); err != nil {
			return err
		}
		if err := l.startTransactions(ctx, c, cfg.Seed); err != nil {
			return err
		}
		if err := l.startShares(ctx, c, cfg.Seed); err != nil {
			return err
		}
	}
	if cfg.Leaks {
		if err := l.create(ctx, c, control.PresetStream, control.LogSpec{Name: visitedLog}); err != nil {
			return err
		}
	}
	if len(cfg.Program) == 0 {
		return nil
	}
	if l.program, err = startProgram(ctx, cfg, c, l.proxies.gatewayURL(c), l.client, stop); err != nil {
		return err
	}
	l.workloads = append(l.workloads, namedWorkload{"program", l.program})
	return l.program.awaitFirstLog(ctx, cfg.OnWait)
}

func (l *load) startBuiltIn(ctx context.Context, c *local.Cluster, preset string, seed uint64) (workload.Workload, error) {
	spec := control.LogSpec{Name: "chaos-" + preset}
	if preset != control.PresetCache {
		spec.Shards = new(3)
	}
	if err := l.create(ctx, c, preset, spec); err != nil {
		return nil, err
	}
	cfg := workload.Config{Log: spec.Name, Pause: pause, Seed: seed, Connect: l.alternate(seed)}
	switch preset {
	case control.PresetStream:
		return workload.StartStream(ctx, cfg)
	case control.PresetCache:
		return workload.StartCache(ctx, cfg, 3)
	default:
		return workload.StartRoutedQueue(ctx, cfg, workload.QueueFaults{Unannounced: true, Skew: 2 * maxClockStep})
	}
}

// alternate returns a function that yields the shared clients in turn. The seed selects the first.
func (l *load) alternate(seed uint64) func(...client.Option) *client.Client {
	var calls atomic.Uint64
	return func(...client.Option) *client.Client {
		if turn := seed + calls.Add(1); l.overTLS != nil && turn%2 == 1 {
			return l.overTLS
		}
		return l.client
	}
}

const scheduleLog = "chaos-schedules"

// startSchedules starts the schedules and their checker.
func (l *load) startSchedules(ctx context.Context, c *local.Cluster, cfg *Config) error {
	if err := l.create(ctx, c, control.PresetQueue, control.LogSpec{Name: scheduleLog}); err != nil {
		return err
	}
	skew := 3 * time.Second
	if len(cfg.Faults) == 0 || slices.Contains(cfg.Faults, "clock") { // two stepped clocks may be a majority
		skew = 2 * maxClockStep
	}
	clients := workload.Config{Log: scheduleLog, Pause: pause, Seed: cfg.Seed, Connect: func(...client.Option) *client.Client { return l.client }}
	w, err := workload.StartSchedules(ctx, clients, skew)
	if err != nil {
		return err
	}
	l.workloads = append(l.workloads, namedWorkload{"schedules", w})
	return nil
}

// withoutTicks calls f while the schedules are paused.
func (l *load) withoutTicks(ctx context.Context, f func(context.Context) error) error {
	if !slices.ContainsFunc(l.workloads, func(w namedWorkload) bool { return w.name == "schedules" }) {
		return f(ctx)
	}
	queue := l.client.Queue(scheduleLog)
	var paused []*client.Schedule
	for info, err := range queue.Schedules(ctx, "") {
		if err != nil {
			return err
		}
		s := queue.Schedule(info.Name)
		if _, err := s.Pause(ctx); err != nil {
			return err
		}
		paused = append(paused, s)
	}
	if err := f(ctx); err != nil {
		return err
	}
	for _, s := range paused {
		if _, err := s.Resume(ctx); err != nil {
			return err
		}
	}
	return nil
}

// create creates a built-in log with three replicas and small segments.
func (l *load) create(ctx context.Context, c *local.Cluster, preset string, spec control.LogSpec) error {
	spec.Replicas, spec.SegmentBytes = new(3), new(int64(segmentBytes))
	if _, err := c.Control().Logs(preset).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec); err != nil {
		return err
	}
	l.builtIn = append(l.builtIn, spec.Name)
	_, err := c.Await(ctx, spec.Name, local.Online)
	return err
}

// logs returns the logs in use.
func (l *load) logs() []string {
	if l.program == nil {
		return l.builtIn
	}
	return slices.Concat(l.builtIn, l.program.logs())
}

// builtInOnly returns the workloads without the user's program.
func (l *load) builtInOnly() *load {
	return &load{workloads: slices.DeleteFunc(slices.Clone(l.workloads), func(w namedWorkload) bool {
		_, isProgram := w.Workload.(*program)
		return isProgram
	})}
}

// each calls do for all workloads concurrently, and returns the errors in their order.
func (l *load) each(ctx context.Context, do func(workload.Workload, context.Context) []error) []error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	found := make([][]error, len(l.workloads))
	var wg sync.WaitGroup
	for i, w := range l.workloads {
		wg.Go(func() { found[i] = do(w, ctx) })
	}
	wg.Wait()
	return slices.Concat(found...)
}

// progress also waits for pending operations, so that the next fault cannot hide one stuck shard.
func (l *load) progress(ctx context.Context) error {
	return errors.Join(l.each(ctx, func(w workload.Workload, ctx context.Context) []error {
		return []error{w.Progress(ctx, 10), w.Drain(ctx)}
	})...)
}

func (l *load) check(ctx context.Context) []error { return l.each(ctx, workload.Workload.Check) }

func (l *load) close() {
	for _, w := range l.workloads {
		w.Close()
	}
	l.proxies.close()
	if l.overTLS != nil {
		l.overTLS.Close()
	}
	if l.client != nil {
		l.client.Close()
	}
}

const lockCache = "chaos-locks"

// startLocks starts the clients that contend for locks.
func (l *load) startLocks(ctx context.Context, c *local.Cluster, seed uint64) error {
	if err := l.create(ctx, c, control.PresetCache, control.LogSpec{Name: lockCache}); err != nil {
		return err
	}
	l.locks = workload.StartLocks(workload.Config{Log: lockCache, Pause: 2 * pause, Seed: seed, Connect: l.alternate(seed)}, 2)
	l.workloads = append(l.workloads, namedWorkload{"locks", l.locks})
	return nil
}

// setClocksStep declares whether this round steps clocks. Its faults overlap, so the stepped clocks may
// be a majority, which expires a lock's key early.
func (l *load) setClocksStep(may bool) {
	if l.locks != nil {
		l.locks.SetClocksStep(may)
	}
}
