// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
)

var writeFixtures = flag.String("fixtures", "", "write the fixtures of this `commit` with the released binary")

// needWriting skips a test unless it is to write the fixtures of the release.
func needWriting(t *testing.T) {
	t.Helper()
	if *writeFixtures == "" {
		t.Skip("see " + fixtures + "/README.md")
	}
	needReleased(t)
}

// newFixture replaces a fixture with one that has only its list of contents, and returns its directory.
func newFixture(t *testing.T, kind string, h held) string {
	t.Helper()
	dir := filepath.Join(fixtures, *writeFixtures, kind)
	must(t, os.RemoveAll(dir))
	must(t, os.MkdirAll(dir, 0o750))
	h.Commit = *writeFixtures
	saveHeld(t, dir, h)
	return dir
}

// keep copies the data directory of a stopped process into a fixture.
func keep(t *testing.T, fixture, name, data string) {
	t.Helper()
	copyDir(t, filepath.Join(fixture, name), data)
	must(t, os.RemoveAll(filepath.Join(fixture, name, "LOCK")))
	trimOutbox(t, filepath.Join(fixture, name, outboxFile))
}

// fillSite writes everything that a format version permits to an empty node or cluster.
func fillSite(t *testing.T, s site, format control.Format) held {
	t.Helper()
	h := fill(t, s.context, s.connect(t))
	h.Schedules = fillSchedules(t, s, format)
	h.Tiered = fillTiered(t, s, format)
	if s.kafka != nil {
		h.Kafka = fillKafka(t, s, format)
		h.Caches = caches(t, s.admin(t))
	}
	h.Filters, h.Calls, h.Logins = fillFilters(t, s, format), fillCalls(t, s, format), fillLogins(t, s, format)
	h.Rules = fillRules(t, s, format)
	h.Shared = fillShareGroup(t, s, format)
	h.Provider = fillProvider(t, s, format)
	return h
}

func TestWriteFixturesOfNode(t *testing.T) {
	needWriting(t)
	p, s := startKafkaNode(t, *released)
	h := fillSite(t, s, releasedFormat)
	writeCopies(t, p, s, &h)
	p.Stop()
	keep(t, newFixture(t, "node", h), "data", p.Data())
}

func TestWriteFixturesOfCrash(t *testing.T) {
	needWriting(t)
	p := process.Start(t, process.Config{Binary: *released})
	h := fillAndCrash(t, p)
	keep(t, newFixture(t, "crash", h), "data", p.Data())
}

func TestWriteFixturesOfClusterAndBackup(t *testing.T) {
	needWriting(t)
	f := fillCluster(t, releasedFormat)
	step{command: "backup " + filepath.Join(newFixture(t, "backup", f.held), "data")}.run(t, *released, f.ContextFile(), "")
	f.Stop(f.Brokers()...)
	f.Stop(f.ControlPlanes()...)
	f.keep(t, "cluster")
}

// filledCluster is a released cluster with the contents of a fixture.
type filledCluster struct {
	*cluster.Cluster
	held  held
	store string // directory of the tiered objects
}

// fillCluster starts a released cluster with some further settings, and writes all that a format version permits.
func fillCluster(t *testing.T, format control.Format, settings ...string) filledCluster {
	t.Helper()
	f := filledCluster{store: t.TempDir()}
	cfg := clusterConfig(t)
	cfg.Binary = *released
	cfg.Settings = append(settings, "shutdown.grace=30s")
	if format >= control.FormatElections {
		cfg.Kafka = local.KafkaDev
	}
	if format >= control.FormatTransactions {
		cfg.Settings = append(cfg.Settings, longSessionSetting)
	}
	if format >= control.FormatTiering {
		cfg.Settings = append(cfg.Settings, storeSetting(f.store))
	}
	f.Cluster = cluster.Start(t, cfg)
	f.held = fillSite(t, siteOf(f.Cluster), format)
	for _, log := range f.held.logs() {
		f.Await(log, local.Online)
	}
	f.held.Ports = listenPorts(t, f.Cluster)
	return f
}

// keep writes the stopped cluster as a fixture.
func (f filledCluster) keep(t *testing.T, kind string) {
	t.Helper()
	fixture := newFixture(t, kind, f.held)
	for _, name := range f.Brokers() {
		keep(t, fixture, name, f.Process(name).Data)
	}
	if f.held.Tiered > 0 {
		keepStore(t, fixture, f.store)
	}
	dump, err := f.Postgres().Dump(within(t))
	must(t, err)
	dump = regexp.MustCompile(`(?m)^\\(un)?restrict .*\n`).ReplaceAll(dump, nil) // unknown to an older psql
	must(t, os.WriteFile(filepath.Join(fixture, "catalog.sql"), dump, 0o600))
	must(t, os.WriteFile(filepath.Join(fixture, identity.SecretFile), readFile(t, f.Certs(), identity.SecretFile), 0o600))
}
