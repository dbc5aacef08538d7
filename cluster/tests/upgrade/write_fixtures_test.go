// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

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
	trimSpool(t, filepath.Join(fixture, name, spoolFile))
}

// fillSite writes every kind of contents to an empty node or cluster.
func fillSite(t *testing.T, s site) held {
	t.Helper()
	h := fill(t, s.context, s.connect(t))
	h.Schedules = fillSchedules(t, s)
	h.Tiered = fillTiered(t, s)
	h.Kafka = fillKafka(t, s)
	h.Caches = caches(t, s.admin(t))
	h.Filters, h.Calls, h.Logins = fillFilters(t, s), fillCalls(t, s), fillLogins(t, s)
	h.Rules = fillRules(t, s)
	h.Shared = fillShareGroup(t, s)
	h.Provider = fillProvider(t, s)
	for _, log := range []string{"sessions", queueName} {
		_, err := s.control(t).CompactAndWait(within(t), control.DefaultTenant, control.DefaultNamespace, log, time.Minute)
		must(t, err)
	}
	return h
}

func TestWriteFixturesOfNode(t *testing.T) {
	needWriting(t)
	p, s := startKafkaNode(t, *released)
	h := fillSite(t, s)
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
	store, cfg := t.TempDir(), clusterConfig(t)
	cfg.Binary, cfg.Kafka = *released, local.KafkaDev
	cfg.Settings = []string{"shutdown.grace=30s", longSessionSetting, storeSetting(store)}
	c := cluster.Start(t, cfg)
	h := fillSite(t, siteOf(c))
	for _, log := range h.logs() {
		c.Await(log, local.Online)
	}
	h.Ports = listenPorts(t, c)
	step{command: "backup " + filepath.Join(newFixture(t, "backup", h), "data")}.run(t, *released, c.ContextFile(), "")
	c.Stop(c.Brokers()...)
	c.Stop(c.ControlPlanes()...)

	fixture := newFixture(t, "cluster", h)
	for _, name := range c.Brokers() {
		keep(t, fixture, name, c.Process(name).Data)
	}
	keepStore(t, fixture, store)
	dump, err := c.Postgres().Dump(within(t))
	must(t, err)
	dump = regexp.MustCompile(`(?m)^\\(un)?restrict .*\n`).ReplaceAll(dump, nil) // unknown to an older psql
	must(t, os.WriteFile(filepath.Join(fixture, "catalog.sql"), dump, 0o600))
	must(t, os.WriteFile(filepath.Join(fixture, identity.SecretFile), readFile(t, c.Certs(), identity.SecretFile), 0o600))
}
