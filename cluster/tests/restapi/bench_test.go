// SPDX-License-Identifier: Apache-2.0

package restapi

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/controlplane/postgrestest"
)

// BenchmarkCreateLog creates streams through REST, 64 at a time, on Postgres with fsync on. Each
// request waits until the one broker has applied it. Run it with -benchtime 10000x.
func BenchmarkCreateLog(b *testing.B) {
	cfg := cluster.Config{Brokers: 1, Store: local.Postgres}
	if os.Getenv(postgrestest.Env) != "" {
		cfg.PostgresURL = postgrestest.URL(b)
	}
	c := cluster.Start(b, cfg)
	if cfg.PostgresURL == "" {
		c.Stop("cp1", "postgres")
		c.Postgres().Fsync = true
		c.Start("postgres")
		c.Start("cp1")
	}
	cc := c.Context()
	api, err := admin.New(admin.Config{HTTP: cc.HTTP, CA: []byte(cc.CA), APIKey: cc.APIKey, Timeout: time.Minute})
	if err != nil {
		b.Fatal(err)
	}
	defer api.Close()
	var requests errgroup.Group
	requests.SetLimit(64)
	var started []time.Time
	for b.Loop() {
		spec := admin.StreamSpec{Name: fmt.Sprint("log-", len(started))}
		started = append(started, time.Now())
		requests.Go(func() error {
			_, err := api.CreateStream(b.Context(), spec)
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		b.Fatal(err)
	}
	for unit, part := range map[string][]time.Time{"logs/s": started, "last-tenth-logs/s": started[len(started)*9/10:]} {
		b.ReportMetric(float64(len(part))/time.Since(part[0]).Seconds(), unit)
	}
}
