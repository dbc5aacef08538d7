// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The test offers a node several times its 512 MiB in groups, keys and memory logs. If
// MARGAY_TEST_CGROUP names a cgroup directory with that limit, the node runs in it with default
// settings. Otherwise the limit is configured, and only the peak resident size is checked.
func TestNodeStaysWithinMemoryLimit(t *testing.T) {
	if testing.Short() || process.RaceDetector() || runtime.GOOS != "linux" {
		t.Skip("fills 512 MiB and reads the peak resident size from /proc")
	}
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	cfg := process.Config{Env: []string{"MARGAY_LIMITS_MEMORY=512MiB"}}
	if dir := os.Getenv("MARGAY_TEST_CGROUP"); dir != "" {
		cfg = process.Config{Wrap: []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}}
	}
	p := process.Start(t, cfg)
	c, api, ctx := p.Connect(), p.Control(), t.Context()
	ok := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	refused := func(err error) {
		t.Helper()
		if !errors.Is(err, code.TooMany) || !strings.Contains(err.Error(), "memory") {
			t.Errorf("got %v, want a refusal for lack of memory", err)
		}
	}

	ok(api.CreateQueue(ctx, tenant, namespace, control.QueueSpec{Name: "q"}))
	q := c.Queue("q")
	for i := range 1_000_000 {
		q.PushAsync(ctx, client.Record{Key: []byte(strconv.Itoa(i)), Value: []byte("v")})
	}
	ok(nil, q.Flush(ctx))
	for i := range 10 {
		name := fmt.Sprint("g", i)
		ok(nil, q.Group(name).Ensure(ctx, client.GroupConfig{OrderByKey: true}))
		g, err := q.Consume(ctx, name)
		ok(g, err)
		for m, err := range g.Messages(await.Within(t)) {
			ok(m, err)
			break
		}
	}
	checkPeakMemory(t, p, "groups")

	ok(api.CreateCache(ctx, tenant, namespace, control.CacheSpec{Name: "c"}))
	cache := c.Cache("c")
	var err error
	for i := 0; i < 2_000_000 && err == nil; i++ {
		if cache.PutAsync(ctx, fmt.Sprintf("%0200d", i), []byte("v")); i%1000 == 0 {
			err = cache.Flush(ctx)
		}
	}
	refused(err)
	checkPeakMemory(t, p, "keys")

	ok(api.CreateStream(ctx, tenant, namespace, control.StreamSpec{Name: "m", Shards: new(32), Storage: new(control.StorageMemory)}))
	var publishers sync.WaitGroup
	for range 16 {
		pub := p.Connect().Publisher("m")
		publishers.Go(func() {
			var err error
			for i := 0; i < 10 && err == nil; i++ {
				for range 16 {
					pub.PublishAsync(ctx, client.Record{Value: make([]byte, 1<<20)})
				}
				err = pub.Flush(ctx)
			}
			refused(err)
		})
	}
	publishers.Wait()
	ok(cache.Delete(ctx, fmt.Sprintf("%0200d", 0)))
	checkPeakMemory(t, p, "memory logs")

	ok(nil, api.DeleteStream(ctx, tenant, namespace, "m", 0))
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if ack, err := q.Push(ctx, client.Record{Value: []byte("v")}); err == nil || time.Now().After(deadline) {
			ok(ack, err)
			return
		}
	}
}

func checkPeakMemory(t *testing.T, p *process.Process, after string) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	if err != nil {
		t.Fatal(err)
	}
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(peak, &kib); err != nil || kib >= 512<<10 {
		t.Fatalf("after %s the peak resident size is %d MiB (%v)", after, kib>>10, err)
	}
	t.Logf("after %s: peak resident size %d MiB", after, kib>>10)
}
