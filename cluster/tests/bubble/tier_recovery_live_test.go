// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"net"
	"net/netip"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// exclusiveDialer separates its broker from the control plane while only names another host.
type exclusiveDialer struct {
	brokerDialer
	only *atomic.Pointer[netip.Addr]
}

func (d exclusiveDialer) excluded() bool {
	only := d.only.Load()
	return only != nil && *only != d.host
}

func (d exclusiveDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.isNative(address) {
		return d.brokerDialer.DialContext(ctx, network, address)
	}
	if d.excluded() {
		return nil, net.ErrClosed
	}
	conn, err := d.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return exclusiveConn{conn, d}, nil
}

type exclusiveConn struct {
	net.Conn
	dialer exclusiveDialer
}

func (c exclusiveConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.dialer.excluded() {
		return 0, net.ErrClosed
	}
	return n, err
}

// clusterWithHole returns a replicated stream of 60 records, and an object that would fill its hole.
func clusterWithHole(t *testing.T, b *Bubble, edits ...func(*node.Config)) (a *archive, x *brokers, object string) {
	a = newArchive(t, b)
	x = startBrokers(t, b, append(edits, a.mount)...)
	a.use(x.Node)
	a.claim()
	a.create(control.LogSpec{Replicas: new(3)})
	a.write(0, 60)
	object = a.objects()[2]
	must(0, a.fs.Rename(object, storeDir+"/aside"))(t)
	must(0, a.client.AcceptLoss(t.Context(), "s", must(a.client.LostObjects(t.Context(), "s"))(t)))(t)
	must(0, a.fs.Rename(storeDir+"/aside", object))(t)
	return a, x, object
}

func TestRecoveryKeepsTheRecordsOfAnUnreportedLeader(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		var only atomic.Pointer[netip.Addr]
		a, x, object := clusterWithHole(t, b, func(cfg *node.Config) {
			cfg.Cluster.Dialer = exclusiveDialer{brokerDialer{b.Network, netip.MustParseAddrPort(cfg.Listen).Addr()}, &only}
		})
		// While it prepares the seed, the leader is left with the control plane, and the others with the clients.
		leader := x.leader().host()
		a.onRead(&faultfs.Rule{Max: 1, Hook: func(faultfs.Call) {
			only.Store(&leader)
			b.Network.CutOff(leader)
		}}, object)
		var first sync.WaitGroup
		first.Go(func() { t.Log(a.try(control.RecoverRequest{})) }) // the partition may fail it
		waitUntil(t, "the network is split", func() bool { return only.Load() != nil })
		a.write(60, 62)
		only.Store(nil)
		b.Network.Heal()
		first.Wait()

		x.awaitThreeCopies()
		must(a.try(control.RecoverRequest{}))(t)
		x.awaitThreeCopies()
		a.wantRecords(0, 62)
	})
}

func TestAbandonedRecoveryRestoresTheCopies(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, x, _ := clusterWithHole(t, b)
		ctx, interrupt := context.WithCancel(t.Context())
		var command sync.WaitGroup
		command.Go(func() { t.Log(a.api.RecoverStream(ctx, control.RecoverRequest{ID: a.id})) })
		for end := time.Now().Add(patience); len(x.shard().Replicas) == 3 && time.Now().Before(end); {
			time.Sleep(5 * time.Millisecond)
		}
		interrupt()
		command.Wait()

		time.Sleep(30 * time.Second)
		if s := x.shard(); len(s.Replicas) != 1 {
			t.Fatalf("the shard does not wait for the recovery: %+v", s)
		}
		for name, n := range x.nodes {
			if n != x.leader() && len(n.files("lost", ".seg")) == 0 {
				t.Errorf("%s has deleted its copy", name)
			}
		}
		x.awaitThreeCopies()
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		a.wantRecords(0, 60)
	})
}

func TestRecoveryOfALiveShardWithAFollowerDown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, x, _ := clusterWithHole(t, b)
		x.leader().Kill()
		time.Sleep(15 * time.Second)
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		a.wantRecords(0, 60)
	})
}

func TestRecoveryOfSeveralLiveShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, ctx := newArchive(t, b), t.Context()
		x := a.startCluster()
		a.create(control.LogSpec{Shards: new(4), Replicas: new(3)})
		p := a.client.Publisher("s")
		for i := range 200 {
			publish(t, p, keyRecord(strconv.Itoa(i), string(segmentedValue(i))))
		}
		a.settle()
		var hidden []string // the second object of each shard
		seen := map[string]int{}
		for _, o := range a.objects() {
			seen[path.Dir(o)]++
			if seen[path.Dir(o)] == 2 {
				hidden = append(hidden, o)
			}
		}
		for _, o := range hidden {
			must(0, a.fs.Rename(o, o+".aside"))(t)
		}
		must(0, a.client.AcceptLoss(ctx, "s", must(a.client.LostObjects(ctx, "s"))(t)))(t)
		for _, o := range hidden {
			must(0, a.fs.Rename(o+".aside", o))(t)
		}
		for _, s := range must(a.try(control.RecoverRequest{}))(t).Shards {
			if s.State != control.RecoveryDone {
				t.Errorf("got %+v", s)
			}
		}
		x.awaitThreeCopies()
	})
}
