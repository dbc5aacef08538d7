// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// segmentFlush is how long a batch stays in flight.
const segmentFlush = 500 * time.Millisecond

// changingSite starts a node with the topic t, whose batches are acknowledged after segmentFlush.
func changingSite(t *testing.T) *loginSite {
	t.Helper()
	s := &loginSite{ca: issue(t, certificateOf("clients", 24*time.Hour), nil)}
	disk := faultfs.Wrap(vfs.OS())
	disk.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(call faultfs.Call) {
		if strings.HasSuffix(call.Name, ".seg") {
			time.Sleep(segmentFlush)
		}
	}})
	s.onNode(t, margaytest.With(func(cfg *node.Config) { cfg.FS = disk }))
	needVirtualTime(t, s.server)
	created := s.asAdmin().call(7, createRequest("t", 1)).(*kmsg.CreateTopicsResponse)
	expectCode(t, "create", created.Topics[0].ErrorCode, nil)
	return s
}

// withIssuer runs a test in virtual time, with an issuer outside the bubble.
func withIssuer(t *testing.T, test func(*testing.T, *loginSite)) {
	t.Helper()
	signer := issue(t, certificateOf("issuer", time.Hour), nil)
	provider := &oidctest.Server{
		PublicKeys: []oidctest.PublicKey{{PublicKey: signer.Leaf.PublicKey, KeyID: "k", Algorithm: "ES256"}},
		Algorithms: []string{"ES256"},
	}
	web := httptest.NewUnstartedServer(provider)
	web.Config.SetKeepAlivesEnabled(false) // an open socket would stop virtual time
	issuer := "http://" + web.Listener.Addr().String()
	provider.SetIssuer(issuer)
	web.Start()
	t.Cleanup(web.Close)
	scenario.Run(t, func(t *testing.T) { test(t, &loginSite{server: changingSite(t).server, ca: signer, issuer: issuer}) })
}

// loggedIn returns a connection on the simulated network that has logged in with SASL.
func (s *loginSite) loggedIn(c credential) *socket {
	s.tb.Helper()
	conn := s.dial()
	_, err := conn.authenticate(c)
	must(s.tb, err)
	return conn
}

func (s *loginSite) asAdmin() *socket {
	s.tb.Helper()
	return s.loggedIn(credential{mechanism: "PLAIN", user: defaultUser, secret: s.context.APIKey})
}

func (s *loginSite) setRole(name string, grants ...token.Grant) {
	s.tb.Helper()
	_, err := s.control.Tenancy().Roles("default").Replace(within(s.tb), name, 0, control.RoleSpec{Name: name, Grants: grants})
	must(s.tb, err)
}

func (s *loginSite) block(provider string, users ...string) {
	s.tb.Helper()
	providers := s.control.Tenancy().Providers("default")
	p, err := providers.Get(within(s.tb), provider)
	must(s.tb, err)
	p.Blocked = append(p.Blocked, users...)
	_, err = providers.Replace(within(s.tb), provider, 0, p.ProviderSpec)
	must(s.tb, err)
}

func (c *socket) expectStored(r *kmsg.ProduceRequest) {
	c.tb.Helper()
	expectCode(c.tb, "produce", c.receive(r).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, nil)
}

func TestAddedGrantAppliesOnReconnecting(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *loginSite) {
		for _, way := range []string{"PLAIN", bySCRAM256, byProvider} {
			name := strings.ToLower(way)
			c := s.enroll(way, name, time.Hour, grant("t", token.Subscribe))
			if way == "PLAIN" {
				c.mechanism, c.user = way, defaultUser
			}
			data := batchOf(noProducer, "x")
			expectCode(t, way+" before", s.loggedIn(c).produce("t", data).ErrorCode, kerr.TopicAuthorizationFailed)
			s.setRole(name, useOfT())
			expectCode(t, way+" after", s.loggedIn(c).produce("t", data).ErrorCode, nil)
		}
	})
}

// The producer is like sarama's default: not idempotent, and with several requests in flight.
func TestEntitledConnectionOutlastsRevocations(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *loginSite) {
		const changes, perChange = 15, 10
		c := s.enroll(byProvider, "app", time.Hour, useOfT())
		producer, consumer := s.loggedIn(c), s.loggedIn(c)
		for i := range changes {
			var sending sync.WaitGroup
			sending.Go(func() {
				for j := range perChange {
					r := produceRequest("t", batchOf(noProducer, fmt.Sprint(i*perChange+j)))
					_, _ = producer.Write(kmsg.NewRequestFormatter().AppendRequest(nil, r, 7)) // a failure shows in the response
					time.Sleep(time.Millisecond)
				}
			})
			if i%2 == 0 {
				s.block("app", fmt.Sprint("other", i))
			} else {
				s.setRole("app", useOfT(), grant("unused", token.Manage))
				s.setRole("app", useOfT())
			}
			sending.Wait()
			for range perChange {
				producer.expectStored(produceRequest("t", nil))
			}
			expectCode(t, "fetch", consumer.fetch("t", 0, 0).ErrorCode, nil)
		}
		stored := s.stored("t")
		for i, r := range stored {
			if string(r.Value) != fmt.Sprint(i) {
				t.Fatalf("record %d is %s", i, r.Value)
			}
		}
		if len(stored) != changes*perChange {
			t.Errorf("%d records are stored, want %d", len(stored), changes*perChange)
		}
	})
}

func TestWaitingFetchFollowsAChangedRole(t *testing.T) {
	scenario.Run(t, testWaitingFetchFollowsAChangedRole)
}

func testWaitingFetchFollowsAChangedRole(t *testing.T) {
	s := changingSite(t)
	admin := s.asAdmin()
	conn := s.loggedIn(s.enroll(bySCRAM256, "app", time.Hour, useOfT(), grant("unused", token.Manage)))
	fetchAfter := func(offset int64, grants token.Grant) kmsg.FetchResponseTopicPartition {
		poll := fetchRequest("t", offset, 20*time.Second)
		conn.send(12, poll)
		time.Sleep(time.Second)
		s.setRole("app", grants)
		admin.produce("t", batchOf(noProducer, "x"))
		return conn.receive(poll).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	}
	if kept := fetchAfter(0, useOfT()); kept.ErrorCode != 0 || len(kept.RecordBatches) == 0 {
		t.Errorf("with the grant: code %d and %d bytes", kept.ErrorCode, len(kept.RecordBatches))
	}
	if lost := fetchAfter(1, grant("t", token.Publish)); lost.ErrorCode == 0 || len(lost.RecordBatches) > 0 {
		t.Errorf("without the grant: code %d and %d bytes", lost.ErrorCode, len(lost.RecordBatches))
	}
	expectCode(t, "the next fetch", conn.fetch("t", 0, 0).ErrorCode, kerr.TopicAuthorizationFailed)
}

func TestConnectionGetsItsResponsesBeforeItEnds(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *loginSite) {
		endings := []struct {
			way string
			end func(name string)
		}{
			{bySCRAM256, func(name string) { must(t, s.revoke(bySCRAM256, name)) }},
			{bySCRAM512, func(name string) {
				s.setRole(name, token.Grant{Actions: useOfT().Actions, Resource: "default/other/t"})
			}},
			{byToken, func(name string) { s.setRole(name, grant("t", token.Publish)) }},
			{byProvider, func(name string) { s.block(name, name) }},
		}
		for i, ending := range endings {
			conn := s.loggedIn(s.enroll(ending.way, ending.way, time.Hour, useOfT()))
			inFlight := produceRequest("t", batchOf(noProducer, "before"))
			conn.send(9, inFlight)
			time.Sleep(segmentFlush / 10)
			ending.end(ending.way)
			conn.send(9, produceRequest("t", batchOf(noProducer, "after")))
			conn.expectStored(inFlight)
			conn.expectClosed()
			if stored := s.stored("t"); len(stored) != i+1 {
				t.Fatalf("%s: %d records are stored, want %d", ending.way, len(stored), i+1)
			}
		}
	})
}

func TestIdleClientRenewsAnExpiredToken(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *loginSite) {
		key := s.enroll(bySCRAM256, "key", time.Hour, useOfT()).secret
		s.enroll(byProvider, "sso", time.Hour, useOfT())
		grace := map[string]time.Duration{byToken: 5 * time.Second} // the broker's time to re-authenticate
		for way, next := range map[string]func() credential{
			byProvider: func() credential { return s.idToken("sso", time.Minute) },
			byToken: func() credential {
				issued, err := s.controlAs(key).Exchange(within(t))
				must(t, err)
				return credential{mechanism: "OAUTHBEARER", secret: issued.Token, expires: issued.ExpiresAt}
			},
		} {
			first := next()
			// Kafka closes a connection after ten idle minutes.
			time.Sleep(time.Until(first.expires.Add(-time.Minute)))
			renews, forgets, repeats := s.loggedIn(first), s.loggedIn(first), s.loggedIn(first)
			expectCode(t, way, renews.produce("t", batchOf(noProducer, "x")).ErrorCode, nil)
			expectCode(t, way, renews.fetch("t", 0, 0).ErrorCode, nil)
			// Requests that were queued in time get a few more seconds. A new one must not.
			justLate := s.loggedIn(first)
			time.Sleep(time.Minute + grace[way] + time.Second)
			if _, err := justLate.tryCall(&kmsg.MetadataRequest{Version: 1}); err == nil {
				t.Errorf("%s: a request is served a second after its token has run out", way)
			}
			time.Sleep(time.Minute)

			if _, err := renews.authenticate(next()); err != nil {
				t.Fatalf("%s: renew: %v", way, err)
			}
			expectCode(t, way+" renewed", renews.produce("t", batchOf(noProducer, "x")).ErrorCode, nil)
			expectCode(t, way+" renewed", renews.fetch("t", 0, 0).ErrorCode, nil)
			if _, err := forgets.tryCall(&kmsg.MetadataRequest{Version: 1}); err == nil {
				t.Errorf("%s: a request with an expired token is served", way)
			}
			if _, err := repeats.authenticate(first); err == nil {
				t.Errorf("%s: the expired token is accepted again", way)
			}
			repeats.expectClosed()
		}
	})
}

func TestQueuedRequestsDoNotOutliveTheirToken(t *testing.T) {
	withIssuer(t, func(_ *testing.T, s *loginSite) {
		conn := s.loggedIn(s.enroll(byProvider, "sso", 5*time.Second, useOfT()))
		poll := fetchRequest("t", 0, 20*time.Second)
		poll.Topics = nil // so that it needs no grant, and waits to the end
		conn.send(12, poll)
		conn.send(1, &kmsg.MetadataRequest{})
		conn.receive(poll)
		conn.expectClosed()
	})
}
