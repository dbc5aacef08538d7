// SPDX-License-Identifier: Apache-2.0

package standby_test

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file has the primaries that a standby follows in virtual time, and their accidents.

func got[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		noError(t, err)
		return v
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var eventually = await.Poll{Every: 200 * time.Millisecond, Limit: 5 * time.Minute}.True

// site is a node or a cluster, as its users reach it.
type site struct {
	t       *testing.T
	connect func() *client.Client
	control func() *control.Client
	dialer  node.Dialer
	ca      string
}

func siteOf(t *testing.T, n *margaytest.Node) site {
	return site{t, func() *client.Client { return n.Connect() }, n.Control, n.Network(), n.Context().CA}
}

func (s site) source() *copies.Client {
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM([]byte(s.ca))
	return &copies.Client{REST: s.control(), TLS: trust, Timeout: 5 * time.Second, Wait: time.Minute, Connect: s.dialer.DialQUIC}
}

type logInfo struct{ ID, Name, Preset string }

// logs returns the site's logs, in order of preset and name.
func (s site) logs() (all []logInfo) {
	api := s.control()
	defer api.Close()
	for _, preset := range []string{control.PresetCache, control.PresetQueue, control.PresetStream} {
		for _, d := range got(api.Logs(preset).List(s.t.Context(), "default", "default", "", 100))(s.t).Items {
			all = append(all, logInfo{d.ID, d.Name, preset})
		}
	}
	return all
}

// harm damages a shard's files, and reports whether they had enough segments for that.
type harm func(t *testing.T, fsys vfs.FS, dir string) bool

func flipBitIn(pick func(segments int) int) harm {
	return func(t *testing.T, fsys vfs.FS, dir string) bool {
		bases := got(shardcopy.Segments(fsys, dir))(t)
		if len(bases) < 3 {
			return false
		}
		name := filepath.Join(dir, segment.Name(bases[pick(len(bases))]))
		f := got(fsys.OpenFile(name))(t)
		defer f.Close()
		data := got(disk.ReadFile(fsys, name))(t)
		found := tokenPattern.FindIndex(data)
		if found == nil {
			return false
		}
		got(f.WriteAt([]byte{data[found[0]] ^ 1}, int64(found[0])))(t)
		return true
	}
}

func removeOldestSegment(t *testing.T, fsys vfs.FS, dir string) bool {
	bases := got(shardcopy.Segments(fsys, dir))(t)
	if len(bases) < 3 {
		return false
	}
	noError(t, fsys.Remove(filepath.Join(dir, segment.Name(bases[0]))))
	return true
}

func harmAndRepair(t *testing.T, fsys vfs.FS, dataDir string, log logInfo, h harm) {
	if dir := filepath.Join(dataDir, "shards", log.ID, "0"); h(t, fsys, dir) {
		got(inspect.RepairWithoutStore(fsys, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)))(t)
	}
}

// singleNode is a primary on the real file system, because its catalog must be rolled back too.
type singleNode struct {
	site
	*margaytest.Node
}

func startSingleNode(t *testing.T) singleNode {
	n := margaytest.Start(t)
	return singleNode{siteOf(t, n), n}
}

func (p singleNode) repair(log logInfo, h harm) {
	p.Stop()
	harmAndRepair(p.t, vfs.OS(), p.Dir(), log, h)
	p.StartAgain()
}

// snapshot copies the node's directory, and returns the function that starts the node on that copy.
func (p singleNode) snapshot() (rollBack func()) {
	saved := p.t.TempDir()
	p.Stop()
	noError(p.t, os.CopyFS(saved, os.DirFS(p.Dir())))
	p.StartAgain()
	return func() {
		p.Stop()
		noError(p.t, os.RemoveAll(p.Dir()))
		noError(p.t, os.CopyFS(p.Dir(), os.DirFS(saved)))
		p.StartAgain()
	}
}

// backUp takes a backup, and returns the function that replaces the node by it.
func (p singleNode) backUp() (restore func()) {
	t := p.t
	b := got(backup.Take(t.Context(), p.source(), disk.OS(), t.TempDir(), backup.Options{}, new(backup.Progress)))(t)
	return func() {
		p.Stop()
		noError(t, os.RemoveAll(p.Dir()))
		noError(t, b.Restore(t.Context(), backup.Target{Dir: p.Dir()}, new(backup.Progress), new(backup.Progress)))
		p.StartAgain()
	}
}

// threeBrokers is a primary whose logs have three copies.
type threeBrokers struct {
	site
	brokers map[string]*bubble.Node
}

func startThreeBrokers(t *testing.T, b *bubble.Bubble) threeBrokers {
	entry, brokers := b.StartBrokers()
	connect := func() *client.Client { return entry.Connect() }
	return threeBrokers{site{t, connect, entry.API, b.Network.Dialer(b.Network.NewHost()), entry.Context().CA}, brokers}
}

// force stops a broker, calls meanwhile, and then makes its copies those of all shards.
func (p threeBrokers) force(name string, meanwhile func(stopped *bubble.Node)) {
	ctx, api, chosen := p.t.Context(), p.control(), p.brokers[name]
	defer api.Close()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(p.brokers)), func(other string) bool { return other == name })
	p.awaitOnline()
	chosen.Stop()
	meanwhile(chosen)
	for _, other := range others {
		p.brokers[other].Kill()
	}
	chosen.Boot()
	for _, log := range p.logs() {
		eventually(p.t, "the forced promotion of "+log.Name, func() bool {
			_, err := api.PromoteShard(ctx, "default", "default", log.Name, 0, control.PromoteRequest{Node: name, Force: true})
			return err == nil
		})
	}
	time.Sleep(3 * time.Second)
	for _, other := range others {
		p.brokers[other].Boot()
	}
	p.awaitOnline()
}

func (p threeBrokers) awaitOnline() {
	api := p.control()
	defer api.Close()
	time.Sleep(2 * time.Second) // for the next heartbeats
	for _, log := range p.logs() {
		eventually(p.t, "three copies of "+log.Name, func() bool {
			shard := got(api.Shards(p.t.Context(), "default", "default", log.Name))(p.t)[0]
			return shard.State == control.ShardOnline && len(shard.Replicas) == 3
		})
	}
}
