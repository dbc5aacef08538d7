// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/identity"
	"margay.dev/node/faults"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

var writeFixtures = flag.String("fixtures", "", "write the fixtures of this `commit` with the released binary")

// logs returns the logs that [fill] and [fillKafka] have created.
func (h held) logs() []string {
	logs := []string{"orders", "versions", "sessions", queueName}
	if h.Kafka != nil {
		logs = append(logs, eventsLog, tableTopic)
	}
	return logs
}

// kafkaMode returns the listener that a cluster needs to check the fixture.
func (h held) kafkaMode() string {
	if h.Kafka == nil {
		return ""
	}
	return local.KafkaDev
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func copyDir(t *testing.T, to, from string) {
	t.Helper()
	must(t, os.CopyFS(to, os.DirFS(from)))
}

func readFile(t *testing.T, path ...string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return b
}

func loadHeld(t *testing.T, fixture string) (h held) {
	t.Helper()
	must(t, json.Unmarshal(readFile(t, fixture, "held.json"), &h))
	return h
}

func saveHeld(t *testing.T, fixture string, h held) {
	t.Helper()
	b, err := json.MarshalIndent(h, "", " ")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(fixture, "held.json"), append(b, '\n'), 0o600))
}

// fixturesOf returns every release's fixture of one kind: node, crash, cluster or backup.
func fixturesOf(t *testing.T, kind string) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(fixtures, "*", kind))
	if err != nil || len(all) == 0 {
		t.Fatalf("no %s fixtures: %v", kind, err)
	}
	return all
}

func fixtureName(fixture string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(filepath.ToSlash(fixture), fixtures+"/"), "/")
	return name
}

// dropExpiredCA does what a node tells its operator to do after ten years.
func dropExpiredCA(t *testing.T, dir string) {
	t.Helper()
	block, _ := pem.Decode(readFile(t, dir, "ca.pem"))
	ca, err := x509.ParseCertificate(block.Bytes)
	if must(t, err); time.Until(ca.NotAfter) < time.Hour {
		must(t, os.RemoveAll(dir))
	}
}

// clusterConfig describes a cluster on Postgres with a fixed name and a new CA.
func clusterConfig(t *testing.T) cluster.Config {
	t.Helper()
	cfg := cluster.Config{Dir: t.TempDir(), Store: local.Postgres}
	_, err := identity.CreateCA(filepath.Join(cfg.Dir, "certs"), "fixture")
	must(t, err)
	return cfg
}

func listenPorts(t *testing.T, c *cluster.Cluster) (ports []int) {
	t.Helper()
	nodes, err := c.Control().Nodes(within(t))
	must(t, err)
	for _, n := range nodes {
		for _, address := range []string{n.Address, n.PeerAddress} {
			parsed, err := netip.ParseAddrPort(address)
			must(t, err)
			ports = append(ports, int(parsed.Port()))
		}
	}
	return ports
}

func TestWriteFixtures(t *testing.T) {
	if *writeFixtures == "" {
		t.Skip("see " + fixtures + "/README.md")
	}
	needReleasedCluster(t)
	root := filepath.Join(fixtures, *writeFixtures)
	must(t, os.RemoveAll(root))
	save := func(kind string, h held) {
		h.Commit = *writeFixtures
		saveHeld(t, filepath.Join(root, kind), h)
	}
	keep := func(to, data string) {
		copyDir(t, filepath.Join(root, to), data)
		must(t, os.RemoveAll(filepath.Join(root, to, "LOCK")))
	}

	p := process.Start(t, process.Config{Binary: *released})
	conn, err := client.Connect(within(t), "", client.WithContext(p.Context()))
	must(t, err)
	h := fill(t, p.Context(), conn)
	p.Stop()
	keep("node/data", p.Data())
	save("node", h)

	cfg := clusterConfig(t)
	cfg.Binary = *released
	if releasedHasKafka(t) {
		cfg.Kafka = local.KafkaDev
		p = process.Start(t, process.Config{Binary: *released})
		h = fillAndCrash(t, p)
		keep("crash/data", p.Data())
		save("crash", h)
	}
	c := cluster.Start(t, cfg)
	h = fill(t, c.Context(), c.Connect())
	if cfg.Kafka != "" {
		h.Kafka = fillKafka(t, c)
		api, err := admin.FromContext(c.Context())
		must(t, err)
		defer api.Close()
		h.Caches = caches(t, api)
	}
	for _, log := range h.logs() {
		c.Await(log, local.Online)
	}
	step{command: "backup " + filepath.Join(root, "backup", "data")}.run(t, *released, c.ContextFile(), "")
	save("backup", h)

	h.Ports = listenPorts(t, c)
	c.Stop(c.Brokers()...)
	c.Stop(c.ControlPlanes()...)
	for _, name := range c.Brokers() {
		keep("cluster/"+name, c.Process(name).Data)
	}
	dump, err := c.Postgres().Dump(within(t))
	must(t, err)
	dump = regexp.MustCompile(`(?m)^\\(un)?restrict .*\n`).ReplaceAll(dump, nil) // unknown to an older psql
	must(t, os.WriteFile(filepath.Join(root, "cluster", "catalog.sql"), dump, 0o600))
	must(t, os.WriteFile(filepath.Join(root, "cluster", identity.SecretFile), readFile(t, c.Certs(), identity.SecretFile), 0o600))
	save("cluster", h)
}

// startClusterFixture starts a cluster on a copy of a fixture.
func startClusterFixture(t *testing.T, fixture string, want held) *cluster.Cluster {
	t.Helper()
	cfg := clusterConfig(t)
	cfg.Kafka = want.kafkaMode()
	must(t, os.WriteFile(filepath.Join(cfg.Dir, "certs", identity.SecretFile), readFile(t, fixture, identity.SecretFile), 0o600))
	c := cluster.Start(t, cfg)
	ports := listenPorts(t, c)
	c.Wipe(append(c.Brokers(), "cp1", local.Postgres)...)
	c.Start(local.Postgres)
	must(t, c.Postgres().Restore(within(t), readFile(t, fixture, "catalog.sql")))
	for _, name := range c.Brokers() {
		data := c.Process(name).Data
		copyDir(t, data, filepath.Join(fixture, name))
		// The catalog has the brokers' former ports, which another program may be using.
		for _, port := range want.Ports {
			if !slices.Contains(ports, port) {
				must(t, faults.Set(data+".faults", port, faults.DropSent))
			}
		}
	}
	c.Start("cp1")
	c.Start(c.Brokers()...)
	await.True(t, "the brokers to register", func() bool { return slices.Equal(listenPorts(t, c), ports) })
	return c
}

// clusterHolds checks that three equal copies hold everything that a fixture held.
func clusterHolds(t *testing.T, c *cluster.Cluster, want held) {
	t.Helper()
	for _, log := range want.logs() {
		c.Await(log, local.Online)
		if out := operator.Run(t, c.Context(), 0, "shard", "verify", log, "--wait=1m"); !strings.Contains(out, "b1,b2,b3") {
			t.Errorf("%s is not on all brokers:\n%s", log, out)
		}
	}
	conn := c.Connect()
	holds(t, c.Context(), conn, want)
	replicatedCursor(t, c, conn, want)
	if want.Kafka != nil {
		kafkaHolds(t, c, want.Kafka)
	}
	noCopyWasLost(t, c)
}

// noCopyWasLost fails if a copy was rebuilt, which would hide that its files were refused.
func noCopyWasLost(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	events := operator.Run(t, c.Context(), 0, "event", "list", "-o", "json")
	for line := range strings.Lines(events) {
		var e control.Event
		if must(t, json.Unmarshal([]byte(line), &e)); e.Kind == control.EventLost {
			t.Errorf("a broker lost data: %s", line)
		}
	}
}

func TestReleasedClusterOpens(t *testing.T) {
	for _, fixture := range fixturesOf(t, "cluster") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			want := loadHeld(t, fixture)
			clusterHolds(t, startClusterFixture(t, fixture, want), want)
		})
	}
}

func TestReleasedBackupRestores(t *testing.T) {
	for _, fixture := range fixturesOf(t, "backup") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			want := loadHeld(t, fixture)
			c := cluster.Start(t, cluster.Config{Kafka: want.kafkaMode()})
			operator.Restore(t, c, filepath.Join(fixture, "data"), append(c.Brokers(), "cp1"))
			c.Start("cp1")
			c.Start(c.Brokers()...)
			for i, old := range want.Caches {
				cache, err := c.Control().Logs(control.PresetCache).Get(within(t), control.DefaultTenant, control.DefaultNamespace, old.Name)
				must(t, err)
				want.Caches[i].Version = cache.Version // a restore raises it
			}
			clusterHolds(t, c, want)
		})
	}
}
