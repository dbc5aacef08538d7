// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/cluster/process"
	"margay.dev/internal/ports"
	"margay.dev/wire/control"
)

// The member of a fixture's consumer group sends no heartbeats, and must outlast a slow test.
const (
	longSession        = 30 * time.Minute
	longSessionSetting = "kafka.session_timeout=30m"
)

// site is a node or a cluster of any kind, as its clients see it.
type site struct {
	context  control.Context
	kafka    []kgo.Opt // the seeds and any login; nil without a listener
	listener []kgo.Opt // the seeds and TLS, for another login; nil in developer mode
	restored bool      // the data comes from a restore or a promotion, which skips offsets
	newest   bool      // this tree has created the site or raised its format version; otherwise that is the lowest
}

// leastSkip is less than any skip of a restore or a promotion, and more than a fixture has records.
const leastSkip = 1 << 20

// continuesAt reports whether a new record has the right offset in a shard whose stored records end at end.
func (s site) continuesAt(offset, end int64) bool {
	if s.restored {
		return offset > end+leastSkip
	}
	return offset == end
}

func siteOf(c *cluster.Cluster) site {
	s := site{context: c.Context()}
	if seeds := c.KafkaBrokers(); len(seeds) > 0 {
		s.kafka = []kgo.Opt{kgo.SeedBrokers(seeds...)}
	}
	return s
}

// secureSite returns a site whose Kafka listeners need TLS and a login. It logs in with the context's key.
func secureSite(cc control.Context, seeds ...string) site {
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	listener := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.DialTLSConfig(trust), kgo.AlwaysRetryEOF()}
	login := plain.Auth{User: "default/default", Pass: cc.APIKey}
	return site{context: cc, listener: listener, kafka: append(slices.Clip(listener), kgo.SASL(login.AsMechanism()))}
}

// setFlags returns the flags for settings of the form KEY=VALUE.
func setFlags(settings []string) (flags []string) {
	for _, setting := range settings {
		flags = append(flags, "--set", setting)
	}
	return flags
}

func freeAddress(t *testing.T) string {
	t.Helper()
	free, err := ports.Free(1)
	must(t, err)
	return ports.Address(free[0])
}

// startKafkaNode starts a single node with a Kafka listener. An empty binary means this tree's.
func startKafkaNode(t *testing.T, binary string, settings ...string) (*process.Process, site) {
	t.Helper()
	address := freeAddress(t)
	args := []string{"--kafka-dev", "--set", "kafka.listen=" + address, "--set", longSessionSetting}
	p := process.Start(t, process.Config{Binary: binary, Args: append(args, setFlags(settings)...)})
	return p, site{context: p.Context(), kafka: []kgo.Opt{kgo.SeedBrokers(address)}}
}

func (s site) connect(t *testing.T, opts ...client.Option) *client.Client {
	t.Helper()
	conn, err := client.Connect(within(t), "", append(opts, client.WithContext(s.context))...)
	must(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func (s site) admin(t *testing.T) *admin.Client {
	t.Helper()
	api, err := admin.FromContext(s.context)
	must(t, err)
	t.Cleanup(api.Close)
	return api
}

func (s site) control(t *testing.T) *control.Client {
	t.Helper()
	api, err := control.NewClient(s.context.Client())
	must(t, err)
	t.Cleanup(api.Close)
	return api
}
