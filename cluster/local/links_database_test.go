// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"os"
	"testing"
	"time"

	"margay.dev/cluster/internal/relay"
	"margay.dev/controlplane/pgserver"
)

func TestLinkToPostgresFollowsAFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two databases")
	}
	network, noLinks := relay.New()
	_, noPostgres := pgserver.BinDir()
	if err := errors.Join(noLinks, noPostgres); err != nil {
		t.Skip(err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := &Cluster{cfg: Config{Store: Postgres, Standby: true, ControlPlanes: 1}, network: network, planes: []*process{{name: "cp1"}}}
	c.brokerList.Store(new([]*process))
	defer c.Down()
	must(c.startDatabase(t.Context()))
	must(c.relayDatabases(t.Context()))
	stop, err := network.Serve("cp1", os.Getpid(), nil) // this process plays the control plane
	must(err)
	defer stop()

	const delay = 100 * time.Millisecond
	must(c.SetLink(Link{Delay: delay}, "cp1", Postgres))
	query := func() {
		t.Helper()
		start := time.Now()
		must(pgserver.Exec(t.Context(), c.cfg.PostgresURL, "SELECT 1"))
		if took := time.Since(start); took < 6*delay {
			t.Errorf("a handshake, a login and a query took %v", took)
		}
	}
	query()
	must(c.FailOver(t.Context()))
	query()
	if c.SetLink(Link{Delay: delay}, Clients, Postgres) == nil {
		t.Error("a link that no traffic crosses was accepted")
	}
}
