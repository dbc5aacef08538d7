// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	secondsite "margay.dev/cluster/internal/site"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/internal/ports"
	"margay.dev/storage/tier"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func startSite(t *testing.T, name, operatorContext string) *secondsite.Standby {
	s := &secondsite.Standby{Binary: process.Binary(t), Dir: filepath.Join(t.TempDir(), name), Operator: operatorContext}
	t.Cleanup(s.Kill)
	succeeds(t)(nil, s.Start(within(t)))
	succeeds(t)(nil, s.CatchUp(within(t)))
	return s
}

// startEveryWorkload starts native, job and Kafka clients. The stream is tiered.
func startEveryWorkload(t *testing.T, p *process.Process, conn *client.Client, kafka []string) (all []workload.Workload) {
	cc := p.Context()
	config := func(name string) workload.Config {
		return workload.Config{Log: name, Pause: 40 * time.Millisecond, Connect: func(...client.Option) *client.Client { return conn }}
	}
	created := func(preset string, spec control.LogSpec) workload.Config {
		spec.SegmentBytes = new(int64(8 << 10))
		succeeds(t)(p.Control().Logs(preset).Create(within(t), cc.Tenant, cc.Namespace, spec))
		return config(spec.Name)
	}
	add := func(w workload.Workload, err error) {
		succeeds(t)(w, err)
		t.Cleanup(w.Close)
		all = append(all, w)
	}
	tiered := control.LogSpec{Name: "tiered", Tiered: new(true), LocalMaxBytes: new(int64(16 << 10))}
	jobs := control.LogSpec{Name: "jobs", Shards: new(2)}
	add(workload.StartStream(within(t), created(control.PresetStream, tiered)))
	add(workload.StartCache(within(t), created(control.PresetCache, control.LogSpec{Name: "cache"}), 2))
	add(workload.StartRoutedQueue(within(t), created(control.PresetQueue, jobs), workload.QueueFaults{Unannounced: true}))
	add(workload.StartSchedules(within(t), created(control.PresetQueue, control.LogSpec{Name: "ticks"}), time.Second))
	add(workload.StartKafka(within(t), config("topic"), workload.PlainTopic, kafka))
	add(workload.StartTransactions(within(t), config("txn"), kafka))
	return all
}

// startKafkaNode starts a node with a Kafka listener, and returns that listener's address.
func startKafkaNode(t *testing.T, args ...string) (*process.Process, string) {
	free, err := ports.Free(3)
	succeeds(t)(free, err)
	kafka := ports.Address(free[0])
	args = append(args, "--kafka-dev", "--set", "kafka.listen="+kafka, "--set", "kafka.session_timeout=6s",
		"--set", "cluster.peer_listen="+ports.Address(free[1]), "--set", "cluster.control_listen="+ports.Address(free[2]))
	return process.Start(t, process.Config{Args: args}), kafka
}

func TestPlannedSwitchAndReturnLoseAndRepeatNothing(t *testing.T) {
	t.Parallel()
	p, kafka := startKafkaNode(t)
	conn := p.Connect(client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	switchAndReturn(t, p, startEveryWorkload(t, p, conn, []string{kafka}), func() {})
}

func TestPlannedSwitchFromJoinedNodesLosesAndRepeatsNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("forms a cluster")
	}
	config := storeConfig(t, t.TempDir())
	a, kafka := startKafkaNode(t, "--config", config)
	a.Must(nil, "tier", "claim")
	single := a.Context() // it has the HTTP port on which the promoted node will listen
	token := invitation(a, "--count", "2")
	b, _ := startKafkaNode(t, "--config", config, "--name", "b", "--join", token)
	c, _ := startKafkaNode(t, "--config", config, "--name", "c", "--join", token)
	shows(t, a, "node list -o raw", func(out string) bool { return strings.Count(out, "up,voter") == 3 })
	conn := a.Connect(client.WithContext(single), client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	workloads := startEveryWorkload(t, a, conn, []string{kafka})
	await.True(t, "three replicas", func() bool {
		shards, err := a.Control().Shards(within(t), single.Tenant, single.Namespace, "tiered")
		return err == nil && len(shards[0].Replicas) == 3
	})
	switchAndReturn(t, a, workloads, sync.OnceFunc(func() {
		b.Kill()
		c.Kill()
		succeeds(t)(nil, os.WriteFile(config, []byte("{}"), 0o600)) // the promoted node has its own store
	}))
}

// switchAndReturn makes two planned switches. It calls retire once p has stopped after each.
//
// Each promoted node takes over p's addresses, as after a change in DNS. The same clients therefore run
// throughout, with their first key and CA, and their histories must show neither a loss nor a repeat.
func switchAndReturn(t *testing.T, p *process.Process, workloads []workload.Workload, retire func()) {
	ok := succeeds(t)
	progress := func() {
		for _, w := range workloads {
			ok(nil, w.Progress(within(t), 10))
		}
	}
	await.True(t, "records that are only in the store", func() bool {
		s, err := p.Control().Status(within(t))
		return err == nil && s.Tier != nil && s.Tier.RemoteBytes > 48<<10
	})
	sites := []string{"site-b", "site-a"}
	if testing.Short() { // each switch can cost a Kafka session's timeout
		sites = sites[:1]
	}
	for _, name := range sites {
		standby := startSite(t, name, p.ContextFile())
		progress()
		ok(standby.Switch(within(t)))
		if refusal := p.Command(nil, "pub", "tiered", "late"); refusal.Code == 0 || !strings.Contains(refusal.Stderr, name) {
			t.Fatalf("a publish to the old primary: %+v", refusal)
		}
		p.Stop()
		retire()
		ok(nil, os.RemoveAll(p.Data()))
		ok(nil, os.Rename(standby.Dir, p.Data()))
		p.Start()
		progress()
	}
	for _, w := range workloads {
		for _, violation := range w.Check(within(t)) {
			t.Error(violation)
		}
	}
}

type timedAck struct {
	client.Ack
	value string
	at    time.Time
}

// publishUntilStopped keeps publishing to a stream. more waits for further acknowledgements.
func publishUntilStopped(t *testing.T, p *client.Publisher) (more func(), stop func() []timedAck) {
	var acks []timedAck
	var count atomic.Int64
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(running.Wait)
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			value := fmt.Sprint(i)
			if ack, err := p.Publish(ctx, record(value, value)); err == nil {
				acks = append(acks, timedAck{ack, value, time.Now()})
				count.Add(1)
			}
		}
	})
	more = func() {
		goal := count.Load() + 50
		await.True(t, "acknowledgements", func() bool { return count.Load() >= goal })
	}
	return more, func() []timedAck {
		cancel()
		running.Wait()
		return acks
	}
}

func TestLostPrimaryLeavesAPrefixAndTheReportCoversTheLoss(t *testing.T) {
	for _, store := range []string{local.Embedded, local.Joined} {
		t.Run(store, func(t *testing.T) {
			if testing.Short() && store == local.Joined {
				t.Skip("restarts joined nodes")
			}
			ok, c := succeeds(t), cluster.Start(t, cluster.Config{Store: store})
			log := c.Create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(3), Replicas: new(3), SegmentBytes: new(int64(16 << 10))})
			more, stop := publishUntilStopped(t, c.Connect().Publisher("s"))
			more()
			began := time.Now()
			standby := startSite(t, "site-b", c.ContextFile())
			more()
			var flags []string
			if store == local.Embedded {
				flags = []string{"--certs", c.Certs()}
				standby.Kill() // so that the loss is certain; the other standby outlives its primary
				more()
			}
			all := append(c.Brokers(), c.ControlPlanes()...)
			c.Kill(all...)
			acks := stop()
			standby.Kill()
			report, err := standby.Promote(within(t), flags...)
			ok(report, err)
			c.Start(all...)
			c.Converge(log)
			ok(nil, report.CompareFiles(within(t), standby.Dir, c.Cluster, log))

			cc := process.Start(t, process.Config{Data: standby.Dir}).Context()
			cc.CA, cc.APIKey = c.Context().CA, c.Context().APIKey
			promoted, err := client.Connect(within(t), "", client.WithContext(cc))
			ok(promoted, err)
			defer promoted.Close()
			served := map[string]uint64{}
			for _, r := range readAll(t, promoted, "s") {
				served[string(r.Value)] = r.Offset
			}
			for _, ack := range acks {
				end, _ := report.Shard("s", ack.Shard)
				offset, kept := served[ack.value]
				covered := ack.Offset >= end.NextOffset && ack.at.After(end.AsOf)
				if end.AsOf.Before(began) || kept == covered || (kept && offset != ack.Offset) {
					t.Fatalf("%+v: kept is %v, at offset %d; the report says %+v", ack, kept, offset, end)
				}
			}
			publish(t, promoted.Publisher("s"), "k", "after")
		})
	}
}

func TestDrillRefusalsAndAnInterruptedPromotion(t *testing.T) {
	ok, p := succeeds(t), process.Start(t, process.Config{})
	stream := create(t, p, control.StreamSpec{Name: "s"})
	publisher := p.Connect().Publisher("s")
	publish(t, publisher, "", "first")
	standby := startSite(t, "site-b", p.ContextFile())
	promote := func(code int, text string, flags ...string) {
		t.Helper()
		out := operator.Run(t, p.Context(), code, append([]string{"standby", "promote", "--data", standby.Dir}, flags...)...)
		if !strings.Contains(out, text) {
			t.Fatalf("%q: no %q in:\n%s", flags, text, out)
		}
	}
	serves := func(dir, want string) (contexts string) {
		t.Helper()
		node := process.Start(t, process.Config{Data: dir})
		conn := node.Connect()
		publish(t, conn.Publisher("s"), "", "own")
		if got := strings.Join(values(readAll(t, conn, "s")), " "); got != want {
			t.Fatalf("%s has %q, want %q", dir, got, want)
		}
		return node.Must(nil, "context", "list")
	}
	drill := filepath.Join(t.TempDir(), "drill")
	promote(4, "stop the standby")
	promote(2, "needs a directory", "--drill=")
	promote(5, "check --data", "--data", p.Data())
	promote(0, "standby is unchanged", "--drill", drill)
	promote(4, "new or empty", "--drill", drill)
	if contexts := serves(drill, "first own"); strings.Contains(contexts, "127.0.0.1") {
		t.Errorf("the drill has taken the user's context: %s", contexts)
	}

	standby.Kill()
	if out := operator.Run(t, p.Context(), 4, "serve", "--data", standby.Dir); !strings.Contains(out, "standby promote") {
		t.Errorf("serve on a standby: %s", out)
	}
	other := process.Start(t, process.Config{})
	promote(4, "cluster", "--planned", "--context", other.ContextFile())
	create(t, other, control.StreamSpec{Name: "s"})
	publish(t, other.Connect().Publisher("s"), "", "still writable")
	promote(4, "operator's context", "--planned", "--context", standby.Dir+".yaml")
	publish(t, publisher, "", "second")

	obstacle := filepath.Join(standby.Dir, "made") // fails the last step before the identity file
	ok(nil, os.WriteFile(obstacle, nil, 0o600))
	promote(4, "read-only off", "--planned")
	ok(nil, os.Remove(obstacle))
	p.Must(nil, "read-only", "off", "--yes")
	promote(4, "may have accepted writes", "--planned")
	later := tier.Name{From: 100, To: 200, Generation: 1}
	later.Log, _ = batch.ParseLogID(stream.ID)
	object := filepath.Join(standby.Dir, "tier", later.String())
	ok(nil, os.MkdirAll(filepath.Dir(object), 0o700))
	ok(nil, os.WriteFile(object, []byte("x"), 0o600))
	promote(0, "tier recover")
	promote(0, "may be lost")
	promote(4, "may have accepted writes", "--planned")
	serves(standby.Dir, "first second own")
	promote(0, "changed nothing")
}

func TestPromotionFindsDamage(t *testing.T) {
	t.Parallel()
	ok, p := succeeds(t), process.Start(t, process.Config{})
	s, cc := newFollowingSite(t, p), p.Context()
	createArchive(t, p)
	archive(t, p, p.Data(), 0)
	plain, err := p.Control().Logs(control.PresetStream).Create(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: "plain", SegmentBytes: new(int64(4 << 10))})
	ok(plain, err)
	publisher := p.Connect().Publisher("plain")
	for i := range 12 {
		publish(t, publisher, "", archivedValue(i))
	}
	standbys := func() int {
		all, err := p.Control().Standbys(within(t))
		ok(all, err)
		return len(all)
	}
	s.start()
	s.awaitCurrent()
	await.True(t, "the report", func() bool { return standbys() == 1 })
	s.end(syscall.SIGTERM)

	segments, objects := "shards/"+plain.ID+"/0/*.seg", "tier/*/0/0*"
	shorten := func(name string) error { return os.Truncate(name, 200) }
	for _, c := range []struct {
		files   string
		damage  func(string) error
		planned bool
		code    int
		want    string
	}{
		{segments, os.Remove, false, 4, "damaged"},
		{segments, shorten, false, 4, "damaged"},
		{segments, flipBit, false, 0, "last verified at 2"},
		{objects, os.Remove, false, 0, "no object has batch"},
		{segments, flipBit, true, 4, "damaged"},
		{objects, flipBit, true, 4, "damaged"},
		{objects, os.Remove, true, 0, "No durable write is lost"}, // it is copied again
	} {
		publish(t, publisher, "", "the primary is still writable")
		dir := t.TempDir()
		ok(nil, os.CopyFS(dir, os.DirFS(s.dir)))
		files, _ := filepath.Glob(filepath.Join(dir, c.files))
		ok(nil, c.damage(files[1]))
		out := operator.Run(t, cc, c.code, "standby", "promote", "--data", dir, fmt.Sprint("--planned=", c.planned))
		falseAlarm := c.files != objects && strings.Contains(out, "no object")
		if !strings.Contains(out, c.want) || falseAlarm {
			t.Errorf("%+v:\n%s", c, out)
		}
		if !c.planned && c.code != 0 {
			forced := operator.Run(t, cc, 0, "standby", "promote", "--data", dir, "--force")
			if !strings.Contains(forced, "unknown") {
				t.Errorf("the report bounds the loss of a damaged shard:\n%s", forced)
			}
		}
		if c.planned && c.code == 0 {
			wantArchived(t, process.Start(t, process.Config{Data: dir}), archivedRecords)
		}
	}
	if standbys() != 0 {
		t.Error("the old primary still expects reports from the promoted standby")
	}
}

func TestPromotionSetsDeletedLogsAside(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "s"})
	publish(t, p.Connect().Publisher("s"), "", "deleted")
	standby := startSite(t, "site-b", p.ContextFile())
	standby.Kill()
	p.Must(nil, "stream", "delete", "s", "--yes")
	operator.Run(t, p.Context(), 0, "standby", "promote", "--data", standby.Dir, "--planned")
	if kept, _ := filepath.Glob(filepath.Join(standby.Dir, "lost/*/shards/*/0/*.seg")); len(kept) == 0 {
		t.Error("lost/ has no segment of the deleted log")
	}
	process.Start(t, process.Config{Data: standby.Dir}).Must(nil, "status")
}
