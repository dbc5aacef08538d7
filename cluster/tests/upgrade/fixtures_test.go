// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/controlplane/identity"
	"margay.dev/node/faults"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// logs returns the logs that [fillSite] has created.
func (h held) logs() []string {
	logs := append(h.streams(), "sessions", queueName)
	if h.Kafka != nil {
		logs = append(logs, tableTopic)
	}
	if h.Kafka != nil && h.Kafka.Clients != nil {
		logs = append(logs, mixedTopic, sharedCache)
	}
	if h.Schedules != nil {
		logs = append(logs, timedQueue)
	}
	if h.Filters != nil {
		logs = append(logs, routedQueue)
	}
	if h.Calls != nil {
		logs = append(logs, callsQueue)
	}
	if h.Rules != nil {
		logs = append(logs, droppingQueue, refusingQueue)
	}
	if h.Shared != nil {
		logs = append(logs, sharedQueue)
	}
	return logs
}

// streams returns those of the logs that are streams.
func (h held) streams() []string {
	streams := []string{"orders", "versions"}
	if h.Kafka != nil {
		streams = append(streams, eventsLog)
	}
	if h.Kafka != nil && h.Kafka.Clients != nil {
		streams = append(streams, epochsTopic, ledgerTopic, scatteredTopic, grownStream)
	}
	if h.Tiered > 0 {
		streams = append(streams, tieredStream)
	}
	return streams
}

// kafkaMode returns the listener that a node or cluster needs to check the fixture.
func (h held) kafkaMode() string {
	switch {
	case h.Kafka == nil:
		return ""
	case h.Logins != nil: // developer mode has no logins
		return local.KafkaTLS
	}
	return local.KafkaDev
}

// kafkaSettings returns the further settings of that listener.
func (h held) kafkaSettings() []string {
	if h.Logins == nil {
		return nil
	}
	return loginSettings()
}

// site returns the clients' view of a node or cluster that has that listener.
func (h held) site(cc control.Context, seeds ...string) site {
	if h.kafkaMode() == local.KafkaTLS {
		return secureSite(cc, seeds...)
	}
	return site{context: cc, kafka: []kgo.Opt{kgo.SeedBrokers(seeds...)}}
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

// fixturesOf returns every release's fixture of one kind, such as node or backup.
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
	block, _ := pem.Decode(readFile(t, dir, "ca-with-key.pem"))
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

// startClusterFixture starts a cluster on a copy of a fixture.
func startClusterFixture(t *testing.T, fixture string, want held) *cluster.Cluster {
	t.Helper()
	cfg := clusterConfig(t)
	cfg.Kafka, cfg.Settings = want.kafkaMode(), append(want.kafkaSettings(), longSessionSetting)
	if want.Tiered > 0 {
		cfg.Settings = append(cfg.Settings, storeSetting(copyStore(t, fixture)))
	}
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

// clusterHolds checks that three equal copies hold and keep all that a fixture held, and that none was rebuilt.
func clusterHolds(t *testing.T, c *cluster.Cluster, want held, restored bool) {
	t.Helper()
	copiesHold(t, c, want, restored)
	clusterLasts(t, c, c.Leader("versions", 0))
	noCopyWasLost(t, c.Context())
}

func copiesHold(t *testing.T, c *cluster.Cluster, want held, restored bool) {
	t.Helper()
	for _, log := range want.logs() {
		c.Await(log, local.Online)
		if out := operator.Run(t, c.Context(), 0, "shard", "verify", log, "--wait=1m"); !strings.Contains(out, "b1,b2,b3") {
			t.Errorf("%s is not on all brokers:\n%s", log, out)
		}
	}
	conn, s := c.Connect(), want.site(c.Context(), c.KafkaBrokers()...)
	s.restored = restored
	holds(t, s, conn, want)
	cursorResumes(t, conn, want)
	loginsHold(t, s, want.Logins)
	kafkaHolds(t, s, want.Kafka)
	shareGroupHolds(t, s, want.Shared)
}

// adoptCacheVersions accepts the caches' present versions, because a restore raises them.
func adoptCacheVersions(t *testing.T, s site, want *held) {
	t.Helper()
	api := s.control(t).Logs(control.PresetCache)
	for i, old := range want.Caches {
		cache, err := api.Get(within(t), control.DefaultTenant, control.DefaultNamespace, old.Name)
		must(t, err)
		want.Caches[i].Version = cache.Version
	}
}

// noCopyWasLost fails if a copy was rebuilt, which would hide that its files were refused.
func noCopyWasLost(t *testing.T, cc control.Context) {
	t.Helper()
	events := operator.Run(t, cc, 0, "event", "list", "-o", "json")
	for line := range strings.Lines(events) {
		var e control.Event
		if must(t, json.Unmarshal([]byte(line), &e)); e.Kind == control.EventLost {
			t.Errorf("a broker lost data: %s", line)
		}
	}
}

func TestReleasedClusterOpens(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "cluster") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			want := loadHeld(t, fixture)
			clusterHolds(t, startClusterFixture(t, fixture, want), want, false)
		})
	}
}

func TestReleasedBackupRestores(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "backup") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			want := loadHeld(t, fixture)
			cfg := cluster.Config{Kafka: want.kafkaMode(), Settings: want.kafkaSettings()}
			var storeFlags []string
			if want.Tiered > 0 { // the store is empty, so every object must come from the backup
				store, config := t.TempDir(), filepath.Join(t.TempDir(), "margay.yaml")
				must(t, os.WriteFile(config, []byte("tier:\n  url: file://"+store+"\n"), 0o600))
				cfg.Settings = append(cfg.Settings, storeSetting(store))
				storeFlags = []string{"--config", config, "--claim-store"}
			}
			c := cluster.Start(t, cfg)
			operator.Restore(t, c, filepath.Join(fixture, "data"), c.Brokers())
			operator.Restore(t, c, filepath.Join(fixture, "data"), c.ControlPlanes(), storeFlags...)
			c.Start("cp1")
			c.Start(c.Brokers()...)
			adoptCacheVersions(t, siteOf(c), &want)
			clusterHolds(t, c, want, true)
		})
	}
}
