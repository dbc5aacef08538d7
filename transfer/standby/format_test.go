// SPDX-License-Identifier: Apache-2.0

package standby_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/cluster/margaytest"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/promote"
	"margay.dev/wire/control"
)

// cutConn fails its writes while cut is set.
type cutConn struct {
	net.Conn
	cut *atomic.Bool
}

func (c cutConn) Write(b []byte) (int, error) {
	if c.cut.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func TestBatchesOfANewFormatWaitForTheCatalog(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, _ *bubble.Bubble) {
		held := margaytest.Start(t, margaytest.With(func(c *node.Config) { c.MaxFormat = control.FormatMinimum }))
		held.Stop()
		n := margaytest.Start(t, margaytest.With(func(c *node.Config) { c.Dir = held.Dir() }))
		p := newPair(t, siteOf(t, n))
		var cut atomic.Bool // the standby reaches the broker, but not the control plane
		rest := new(n.Context()).Client()
		rest.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := n.Network().DialContext(ctx, network, address)
			return cutConn{conn, &cut}, err
		}
		p.options.Source.REST = got(control.NewClient(rest))(t)
		t.Cleanup(p.options.Source.REST.Close)
		wantPromotedAt := func(want control.Format) {
			t.Helper()
			dir := t.TempDir()
			got(promote.Drill(t.Context(), p.fsys, p.dir, dir, promote.Options{Force: true}))(t)
			if version := got(storage.ReadFormat(vfs.OS(), dir))(t); control.Format(version) != want {
				t.Errorf("the promotion has format version %d, want %d", version, want)
			}
		}
		log := p.create(control.PresetStream)
		p.write(p.primary, log, 5, 0)
		p.start()
		p.awaitCurrent()
		time.Sleep(control.StandbyReportInterval)
		before := len(p.stored())

		cut.Store(true)
		got(n.Control().RaiseFormat(t.Context(), control.FormatSharedIDs))(t)
		p.write(p.primary, log, 5, 0)
		time.Sleep(3 * time.Second)
		if copied := len(p.stored()) - before; copied > 0 {
			t.Errorf("the standby has copied %d records of a version that its catalog lacks", copied)
		}
		wantPromotedAt(control.FormatMinimum)

		cut.Store(false)
		p.awaitCurrent()
		if copied := len(p.stored()) - before; copied != 5 {
			t.Errorf("the standby has copied %d of the 5 later records", copied)
		}
		wantPromotedAt(control.FormatSharedIDs)
	})
}
