// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// dialBroker connects to one broker of a cluster, and does not log in.
func (s *server) dialBroker(c *cluster.Cluster, broker string) *socket {
	s.tb.Helper()
	one := *s
	one.seeds = []string{c.Process(broker).Kafka}
	return one.dial()
}

// awaitSavedCatalog waits until each broker's saved catalog has a text.
func awaitSavedCatalog(t *testing.T, c *cluster.Cluster, text string) {
	t.Helper()
	for _, broker := range c.Brokers() {
		eventually(t, broker+" has saved the catalog", func() bool {
			saved, _ := os.ReadFile(filepath.Join(c.Process(broker).Data, "catalog.snapshot")) // it may not exist yet
			return bytes.Contains(saved, []byte(text))
		})
	}
}

func TestLoginsWorkWhileTheControlPlaneIsDown(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaTLS)
	keys, roles := s.control.Tenancy().Keys("default"), s.control.Tenancy().Roles("default")
	create := func(spec control.APIKeySpec) string {
		key, err := keys.Create(within(t), spec)
		must(t, err)
		return key.Secret
	}
	role := control.RoleSpec{Name: "app", Grants: []token.Grant{grant("t", token.Publish, token.Subscribe), grant("taken", token.Subscribe)}}
	_, err := roles.Create(within(t), role)
	must(t, err)
	unused := create(control.APIKeySpec{Name: "unused", Roles: []string{"app"}})
	revoked := create(control.APIKeySpec{Name: "revoked", Roles: []string{"app"}})
	expired := create(control.APIKeySpec{Name: "expired", Roles: []string{"app"}, ExpiresIn: new(control.Duration(time.Millisecond))})
	must(t, keys.Delete(within(t), "revoked", 0))
	role.Grants = role.Grants[:1]
	_, err = roles.Replace(within(t), "app", 0, role)
	must(t, err)
	c.Create(control.PresetStream, control.LogSpec{Name: "taken"})
	c.Converge(c.Create(control.PresetStream, control.LogSpec{Name: "t"}))
	awaitSavedCatalog(t, c, `"Name":"t"`)
	leader := c.Leader("t", 0)

	expectLogins := func(broker string) {
		t.Helper()
		socket := s.dialBroker(c, broker)
		expectCode(t, "login", socket.login(defaultUser, unused), nil)
		expectCode(t, "grant that was removed", socket.fetch("taken", 0, 0).ErrorCode, kerr.TopicAuthorizationFailed)
		expectCode(t, "expired key", s.dialBroker(c, broker).login(defaultUser, expired), kerr.SaslAuthenticationFailed)
		// The broker cannot tell these from a key that is too new for it, so the client may retry.
		for _, key := range []string{revoked, unused[:len(unused)-4] + "0000"} {
			socket := s.dialBroker(c, broker)
			socket.startLogin(defaultUser, key)
			socket.expectClosed()
		}
	}
	produce := func() {
		t.Helper()
		producer := s.franzAs(defaultUser, unused)
		defer producer.Close()
		must(t, producer.ProduceSync(within(t), &kgo.Record{Topic: "t"}).FirstErr())
	}

	c.Freeze(c.ControlPlanes()...)
	expectCode(t, "login while the control plane hangs", s.dialBroker(c, leader).login(defaultUser, unused), nil)
	c.Kill(c.ControlPlanes()...)
	c.Kill(leader)
	for _, broker := range c.Brokers() {
		if broker != leader {
			expectLogins(broker)
			c.Kill(broker)
		}
	}
	c.Start(c.Brokers()...)
	for _, broker := range c.Brokers() {
		expectLogins(broker)
		saved, err := os.ReadFile(filepath.Join(c.Process(broker).Data, "keys.snapshot"))
		if err != nil || bytes.Contains(saved, []byte(unused[len(unused)-20:])) {
			t.Errorf("the saved keys of %s are missing or hold a secret: %v", broker, err)
		}
	}
	produce()
	c.Kill(leader)
	produce()

	// A connection from the outage stays open after it, until its key is revoked.
	c.Start(leader)
	open := s.dialBroker(c, leader)
	expectCode(t, "login", open.login(defaultUser, unused), nil)
	c.Start(c.ControlPlanes()...)
	open.call(9, &kmsg.MetadataRequest{})
	eventually(t, "the key is revoked", func() bool { return keys.Delete(within(t), "unused", 0) == nil })
	open.expectClosed()
}

func TestLoginsEndWithTheTokenGrace(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Brokers: 1, Kafka: local.KafkaTLS, Settings: []string{"cluster.token_grace=1s", "shutdown.grace=30s"}})
	s := &server{tb: t, seeds: c.KafkaBrokers(), secure: true, context: c.Context(), control: c.Control()}
	key := s.newKey("app", grant("*", token.Publish))
	c.Kill(c.ControlPlanes()...)
	eventually(t, "the broker refuses the key", func() bool {
		socket := s.dial()
		defer socket.Close()
		socket.startLogin(defaultUser, key)
		_, err := socket.frame()
		return err != nil
	})
}
