// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/process"
	"margay.dev/internal/child"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const ownNetworkVariable = "MARGAY_TEST_OWN_NETWORK"

// inOwnNetwork reports whether the test has a network of its own. If not, it runs the test again in one.
func inOwnNetwork(t *testing.T) bool {
	if os.Getenv(ownNetworkVariable) != "" {
		shell(t, "ip link set lo up; ip link add lab address 02:00:00:00:00:01 up type bridge; ip address add 192.0.2.254/24 dev lab")
		return true
	}
	if out, err := exec.Command("unshare", "-rn", "sh", "-ec", "ip link add lab type bridge; ip link add host type veth; nsenter -V").CombinedOutput(); err != nil {
		t.Skipf("cannot create network namespaces: %v %s", err, out)
	}
	pattern := "^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$"
	cmd := exec.CommandContext(t.Context(), "unshare", "-rn", os.Args[0], "-test.v", "-test.run="+pattern, "-test.timeout=6m",
		"-released", *released, "-fixtures", *writeFixtures)
	cmd.Env = append(os.Environ(), ownNetworkVariable+"=1", "MARGAY_TEST_BINARY="+process.Binary(t))
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
	return false
}

func shell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// machine is a network namespace with one address, and the node that runs in it.
type machine struct {
	t       *testing.T
	ip, dir string
	enter   []string
	node    *child.Process
}

func newMachine(t *testing.T, n int) *machine {
	cmd := exec.Command("unshare", "-n", "sh", "-c", "echo {}; exec sleep 3600")
	holder, err := child.Start(cmd)
	must(t, err)
	t.Cleanup(func() { end(holder, os.Kill) })
	must(t, holder.WaitReady(within(t), new(any)))
	m := &machine{t: t, ip: fmt.Sprint("192.0.2.", n), dir: t.TempDir(), enter: []string{"nsenter", "-n", "-t", strconv.Itoa(holder.PID())}}
	shell(t, fmt.Sprintf(`ip link add host%d master lab up type veth peer name eth0 netns %d
		%s sh -ec 'ip link set lo up; ip address add %s/24 dev eth0; ip link set eth0 up'`, n, holder.PID(), strings.Join(m.enter, " "), m.ip))
	t.Cleanup(func() {
		if log, _ := os.ReadFile(filepath.Join(m.dir, "log")); t.Failed() {
			t.Logf("log of %s:\n%s", m.ip, log[max(0, len(log)-12<<10):])
		}
	})
	return m
}

func end(p *child.Process, signal os.Signal) {
	p.Signal(signal)
	<-p.Exited()
}

// serve starts a node with the default ports. Its gateway and Kafka listener are open to the network.
func (m *machine) serve(binary string, args ...string) {
	m.t.Helper()
	m.spawn(binary, args...)
	m.awaitReady()
}

func (m *machine) awaitReady() {
	m.t.Helper()
	must(m.t, m.node.WaitReady(within(m.t), new(any)))
}

func (m *machine) data() string { return filepath.Join(m.dir, "data", "margay") }

func (m *machine) spawn(binary string, args ...string) {
	m.t.Helper()
	log, err := os.OpenFile(filepath.Join(m.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(m.t, err)
	defer log.Close()
	argv := slices.Concat(m.enter, []string{binary, "serve", "-o", "json", "--http", "0.0.0.0:7421", "--set", "kafka.listen=0.0.0.0:9092"}, args)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr = child.Environ("XDG_CONFIG_HOME="+filepath.Join(m.dir, "config"), "XDG_DATA_HOME="+filepath.Join(m.dir, "data"),
		"MARGAY_CLUSTER_REBALANCE_AFTER=1s"), log
	node, err := child.Start(cmd)
	must(m.t, err)
	m.node = node
	m.t.Cleanup(func() { end(node, os.Kill) })
}

// counter sends the numbers from 0 on, each until it is acknowledged.
type counter struct {
	acked atomic.Int64
	stop  func()
}

func startCounter(t *testing.T, send func(ctx context.Context, value string) error) *counter {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	c := &counter{stop: func() { cancel(); running.Wait() }}
	t.Cleanup(c.stop)
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			if send(ctx, fmt.Sprint(c.acked.Load())) == nil {
				c.acked.Add(1)
			}
		}
	})
	return c
}

func (c *counter) progress(t *testing.T, what string) {
	t.Helper()
	goal := c.acked.Load() + 3
	await.True(t, what, func() bool { return c.acked.Load() >= goal })
}

// check compares a log's values with the numbers. The last may have been stored without its ack.
func (c *counter) check(t *testing.T, log string, values []string) {
	t.Helper()
	if extra := int64(len(values)) - c.acked.Load(); extra < 0 || extra > 1 {
		t.Errorf("%s has %d records after %d acknowledgements", log, len(values), c.acked.Load())
	}
	for i, v := range values {
		if v != strconv.Itoa(i) {
			t.Fatalf("record %d of %s is %q", i, log, v)
		}
	}
}

// outsider is a workstation that has only the single node's context.
type outsider struct {
	t      *testing.T
	config string
	cc     *control.Context
	trust  *tls.Config
}

func (m *machine) context() *control.Context {
	cc, err := control.LoadContext(filepath.Join(m.data(), "context.yaml"))
	must(m.t, err)
	return cc
}

func newOutsider(t *testing.T, cc *control.Context) *outsider {
	o := &outsider{t: t, config: t.TempDir(), cc: cc, trust: &tls.Config{RootCAs: x509.NewCertPool()}}
	o.trust.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	must(t, control.SaveContext(filepath.Join(o.config, "margay", "contexts", "prod.yaml"), cc))
	return o
}

// margay repeats a command until it succeeds, and returns its output.
func (o *outsider) margay(args ...string) string {
	o.t.Helper()
	for ctx := within(o.t); ; time.Sleep(100 * time.Millisecond) {
		var stderr strings.Builder
		cmd := exec.Command(process.Binary(o.t), args...)
		cmd.Env, cmd.Stderr = child.Environ("XDG_CONFIG_HOME="+o.config, "MARGAY_CONTEXT=prod"), &stderr
		out, err := cmd.Output()
		if err == nil {
			return strings.TrimSpace(string(out))
		}
		o.t.Logf("margay %s: %v: %s", strings.Join(args, " "), err, &stderr)
		must(o.t, ctx.Err())
	}
}

func (o *outsider) kafka(seeds []string, opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.DefaultProduceTopic("clicks"), kgo.MetadataMinAge(200*time.Millisecond))
	c, err := kgo.NewClient(append(opts, secureSite(*o.cc, seeds...).kafka...)...)
	must(o.t, err)
	o.t.Cleanup(c.Close)
	return c
}

// post publishes through the first gateway that responds.
func (o *outsider) post(machines []*machine) func(context.Context, string) error {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: o.trust.Clone(), DisableKeepAlives: true}, Timeout: 5 * time.Second}
	return func(ctx context.Context, value string) error {
		for _, m := range machines {
			url := "https://" + m.ip + ":7421/v1/tenants/default/namespaces/default/streams/posts/records"
			req, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(value))
			req.Header = http.Header{"Authorization": {"Bearer " + o.cc.APIKey}, "Idempotency-Key": {value}}
			if res, err := web.Do(req); err == nil {
				res.Body.Close()
				if res.StatusCode < 300 {
					return nil
				}
			}
		}
		return os.ErrDeadlineExceeded
	}
}

// awaitRedundancy waits until three nodes vote, and hold every shard.
func (o *outsider) awaitRedundancy(logs ...string) {
	o.t.Helper()
	await.True(o.t, "three voters", func() bool { return strings.Count(o.margay("node", "list"), "up,voter") == 3 })
	for _, log := range logs {
		await.True(o.t, "three copies of "+log, func() bool {
			return !slices.ContainsFunc(strings.Split(o.margay("shard", "list", log, "-o", "raw"), "\n"), func(line string) bool {
				fields := strings.Split(line, "\t")
				return strings.Count(fields[3], ",") != 2 || fields[4] != control.ShardOnline
			})
		})
	}
	await.True(o.t, "the moves to end", func() bool { return o.margay("move", "list", "-o", "raw") == "" })
}

// readTopic checks that a consumer receives each of the counter's records once.
func readTopic(t *testing.T, consumer *kgo.Client, read *[]string, sent *counter) {
	t.Helper()
	for ctx, goal := within(t), sent.acked.Load(); int64(len(*read)) < goal; {
		must(t, ctx.Err())
		fetches := consumer.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { t.Log("Kafka consumer:", err) })
		for r := range fetches.RecordsAll() {
			if string(r.Value) != strconv.Itoa(len(*read)) {
				t.Fatalf("record %d of the topic is %q", len(*read), r.Value)
			}
			*read = append(*read, string(r.Value))
		}
	}
}

// readdress stops the node and gives the machine another address.
func (m *machine) readdress(n int) {
	end(m.node, syscall.SIGTERM)
	m.ip = fmt.Sprint("192.0.2.", n)
	shell(m.t, fmt.Sprintf("%s sh -ec 'ip address flush dev eth0; ip address add %s/24 dev eth0; ip neighbour flush all'", strings.Join(m.enter, " "), m.ip))
}

// Containers that start in another order get other addresses. Only the first node's is given, and stays.
func TestJoinedNodesFollowTheirMachinesAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three nodes in network namespaces")
	}
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	binary := process.Binary(t)
	a, b, c := newMachine(t, 1), newMachine(t, 2), newMachine(t, 3)
	first := []string{"--listen", "0.0.0.0:7420", "--advertise", a.ip}
	a.serve(binary, first...)
	o := newOutsider(t, a.context())
	join := []string{"--join", o.margay("node", "invite", "--count", "2", "-o", "raw")}
	b.serve(binary, join...)
	c.serve(binary, join...)
	o.awaitRedundancy()
	o.margay("stream", "create", "orders")
	o.margay("pub", "orders", "first")

	end(a.node, syscall.SIGTERM)
	b.readdress(4)
	c.readdress(2)
	a.spawn(binary, first...)
	b.spawn(binary, join...)
	c.spawn(binary, join...)
	await.True(t, "the new addresses", func() bool {
		nodes := o.margay("node", "list")
		return strings.Count(nodes, "up,voter") == 3 && strings.Contains(nodes, "192.0.2.4:7420") && !strings.Contains(nodes, "192.0.2.3:")
	})
	o.awaitRedundancy("orders")
	end(a.node, os.Kill)
	o.margay("stream", "create", "later")
	if got := o.margay("sub", "orders", "--from", "earliest", "--end", "-o", "raw"); got != "first" {
		t.Errorf("the log holds %q", got)
	}
}

func TestReleasedBinaryGrowsIntoAClusterThatSurvivesEachWipe(t *testing.T) {
	needReleased(t)
	if !inOwnNetwork(t) {
		return
	}
	current := process.Binary(t)
	machines := []*machine{newMachine(t, 1), newMachine(t, 2), newMachine(t, 3)}
	a, reachable := machines[0], []string{"--listen", "0.0.0.0:7420", "--advertise", machines[0].ip}
	a.serve(*released, reachable...)
	o, logs := newOutsider(t, a.context()), []string{"orders", "posts", "clicks"}
	o.margay("stream", "create", "orders", "--shards", "3")
	o.margay("stream", "create", "posts")
	o.margay("stream", "create", "clicks")

	conn, err := client.Connect(within(t), "", client.WithContext(*o.cc), client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	must(t, err)
	defer conn.Close()
	native, err := workload.StartStream(within(t), workload.Config{
		Log: "orders", Pause: 50 * time.Millisecond, Connect: func(...client.Option) *client.Client { return conn },
	})
	must(t, err)
	defer native.Close()
	seed := []string{a.ip + ":9092"}
	producer, consumer := o.kafka(seed), o.kafka(seed, kgo.ConsumeTopics("clicks"))
	posts := startCounter(t, o.post(machines))
	clicks := startCounter(t, func(ctx context.Context, value string) error {
		return producer.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()
	})
	var consumed []string
	progress := func() {
		t.Helper()
		must(t, native.Progress(within(t), 10))
		posts.progress(t, "HTTP publishes")
		clicks.progress(t, "Kafka publishes")
		readTopic(t, consumer, &consumed, clicks)
	}
	progress()

	end(a.node, syscall.SIGTERM)
	a.serve(current, reachable...)
	progress()
	join := []string{"--join", strings.TrimSpace(o.margay("node", "invite", "--count", "2", "--output", "raw"))}
	for _, m := range machines[1:] {
		began := time.Now()
		m.serve(current, join...)
		t.Logf("%s joined in %v", m.ip, time.Since(began))
		progress()
	}
	o.awaitRedundancy(logs...)
	progress()
	// Unless its partition has moved, a Kafka client learns of new brokers only every five minutes.
	for _, c := range []*kgo.Client{producer, consumer} {
		await.True(t, "a Kafka client to know every broker", func() bool {
			c.ForceMetadataRefresh()
			return len(c.DiscoveredBrokers()) == len(machines)
		})
	}

	for i, m := range machines {
		end(m.node, os.Kill)
		began, name := time.Now(), fmt.Sprint("after-", i)
		o.margay("stream", "create", name)
		t.Logf("created a log %v after killing %s", time.Since(began), m.ip)
		o.margay("key", "create", name, "--grant", "subscribe:default/orders")
		progress()
		readTopic(t, o.kafka([]string{machines[(i+1)%3].ip + ":9092"}, kgo.ConsumeTopics("clicks")), new([]string), clicks)

		must(t, os.RemoveAll(filepath.Join(m.dir, "data")))
		m.serve(current, "--join", o.margay("node", "invite", "-o", "raw"))
		logs = append(logs, name)
		o.awaitRedundancy(logs...)
		progress()
	}

	posts.stop()
	clicks.stop()
	for _, err := range native.Check(within(t)) {
		t.Error(err)
	}
	for log, sent := range map[string]*counter{"posts": posts, "clicks": clicks} {
		sent.check(t, log, strings.Fields(o.margay("sub", log, "--from", "earliest", "--end", "-o", "raw")))
	}
	if keys := o.margay("key", "list"); strings.Count(keys, "after-") != len(machines) {
		t.Errorf("the keys are:\n%s", keys)
	}
}
