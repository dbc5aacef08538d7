// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func plainMessage(user, key string) []byte { return []byte("\x00" + user + "\x00" + key) }

func (c *socket) startLogin(user, key string) *kmsg.SASLAuthenticateRequest {
	c.tb.Helper()
	c.call(1, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	r := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: plainMessage(user, key)}
	c.send(2, r)
	return r
}

func (c *socket) login(user, key string) int16 {
	c.tb.Helper()
	return c.receive(c.startLogin(user, key)).(*kmsg.SASLAuthenticateResponse).ErrorCode
}

func (s *server) newKey(name string, grants ...token.Grant) string {
	s.tb.Helper()
	key, err := s.control.Tenancy().Keys("default").Create(within(s.tb), control.APIKeySpec{Name: name, Grants: grants})
	must(s.tb, err)
	return key.Secret
}

func grant(resource string, actions ...token.Action) token.Grant {
	return token.Grant{Actions: actions, Resource: defaultUser + "/" + resource}
}

func TestLoginNeedsValidUserAndKey(t *testing.T) { simulate(t, testLoginNeedsValidUserAndKey) }

func testLoginNeedsValidUserAndKey(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	key := s.newKey("app", grant("*", token.Publish))
	for name, c := range map[string][2]string{
		"wrong key": {defaultUser, key[:len(key)-4] + "0000"}, "password": {defaultUser, "secret"}, "no namespace": {"default", key},
		"other namespace": {"default/other", key}, "other tenant": {"acme/default", key},
	} {
		socket := s.dial()
		expectCode(t, name, socket.login(c[0], c[1]), kerr.SaslAuthenticationFailed)
		socket.expectClosed()
	}
	expectCode(t, "valid key", s.dial().login(defaultUser, key), nil)

	scram := s.dial().call(1, &kmsg.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-256"}).(*kmsg.SASLHandshakeResponse)
	expectCode(t, "SCRAM", scram.ErrorCode, kerr.UnsupportedSaslMechanism)
	for _, r := range []kmsg.Request{&kmsg.MetadataRequest{}, produceRequest("t", nil)} {
		anonymous := s.dial()
		anonymous.send(9, r)
		anonymous.expectClosed()
	}
	large := s.dial()
	_, err := large.Write(binary.BigEndian.AppendUint32(nil, 64<<10+1))
	must(t, err)
	large.expectClosed()

	old := s.dial()
	old.call(0, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	bare := plainMessage(defaultUser, key)
	_, err = old.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(bare))), bare...))
	must(t, err)
	if response, err := old.frame(); err != nil || len(response) > 0 {
		t.Errorf("bare token: %q, %v", response, err)
	}
	missing := old.call(1, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}).(*kmsg.MetadataResponse)
	expectCode(t, "creation on use outside developer mode", missing.Topics[0].ErrorCode, kerr.UnknownTopicOrPartition)
}

func TestPlaintextListenerNeedsALoginAndWarns(t *testing.T) {
	simulate(t, testPlaintextListenerNeedsALoginAndWarns)
}

func testPlaintextListenerNeedsALoginAndWarns(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	file, err := os.Create(log)
	must(t, err)
	t.Cleanup(func() { _ = file.Close() })
	s := startNode(t, local.KafkaTLS, func(c *node.Config) {
		c.Kafka.Plaintext = true
		c.Logger = slog.New(slog.NewTextHandler(file, nil))
	})
	s.secure = false

	anonymous := s.dial()
	anonymous.send(9, &kmsg.MetadataRequest{})
	anonymous.expectClosed()
	expectCode(t, "wrong key", s.dial().login(defaultUser, "secret"), kerr.SaslAuthenticationFailed)

	c := s.franz(kgo.SASL(plain.Auth{User: defaultUser, Pass: s.context.APIKey}.AsMechanism()))
	_, err = createRequest("orders", 1).RequestWith(within(t), c)
	must(t, err)
	must(t, c.ProduceSync(within(t), &kgo.Record{Topic: "orders", Value: []byte("placed")}).FirstErr())

	text, err := os.ReadFile(log)
	must(t, err)
	if !strings.Contains(string(text), `level=WARN msg="the Kafka listener has no TLS`) {
		t.Errorf("no warning in the log:\n%s", text)
	}
}

func TestGrantsAndRevocationApply(t *testing.T) { simulate(t, testGrantsAndRevocationApply) }

func testGrantsAndRevocationApply(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	for _, name := range []string{"in", "out", "keyed", "secret"} {
		s.createTopic(name, 1)
	}
	keyed := grant("keyed", token.Publish, token.Subscribe)
	keyed.Keys = []string{"mine"}
	key := s.newKey("app", grant("in", token.Subscribe), grant("out", token.Publish), keyed)
	c := s.dial()
	expectCode(t, "login", c.login(defaultUser, key), nil)
	var listed []string
	for _, topic := range c.call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics {
		listed = append(listed, *topic.Topic)
	}
	if !slices.Equal(listed, []string{"in", "keyed", "out"}) {
		t.Errorf("listed %v", listed)
	}
	data := batchOf(noProducer, "x")
	expectCode(t, "produce to out", c.produce("out", data).ErrorCode, nil)
	expectCode(t, "fetch from in", c.fetch("in", 0, 0).ErrorCode, nil)
	for _, topic := range []string{"keyed", "secret", "missing"} {
		expectCode(t, "produce to "+topic, c.produce(topic, data).ErrorCode, kerr.TopicAuthorizationFailed)
		expectCode(t, "fetch from "+topic, c.fetch(topic, 0, 0).ErrorCode, kerr.TopicAuthorizationFailed)
	}
	expectCode(t, "produce to in", c.produce("in", data).ErrorCode, kerr.TopicAuthorizationFailed)
	expectCode(t, "fetch from out", c.fetch("out", 0, 0).ErrorCode, kerr.TopicAuthorizationFailed)
	expectCode(t, "create", c.call(7, createRequest("new", 1)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, kerr.TopicAuthorizationFailed)
	deleted := c.call(5, &kmsg.DeleteTopicsRequest{TopicNames: []string{"out"}}).(*kmsg.DeleteTopicsResponse)
	expectCode(t, "delete", deleted.Topics[0].ErrorCode, kerr.TopicAuthorizationFailed)

	// A refused batch does not block the connection's later ones.
	p := s.franzAs(defaultUser, key, kgo.DefaultProduceTopic("keyed"), kgo.DisableIdempotentWrite())
	if err := p.ProduceSync(within(t), kgo.KeyStringRecord("theirs", "x")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("another key: %v", err)
	}
	must(t, p.ProduceSync(within(t), kgo.KeyStringRecord("mine", "x")).FirstErr())

	must(t, s.control.Tenancy().Keys("default").Delete(within(t), "app", 0))
	c.expectClosed()
	expectCode(t, "revoked key", s.dial().login(defaultUser, key), kerr.SaslAuthenticationFailed)
}

// Clients take a disconnect at their first request for a wrong configuration, and do not retry.
func TestDeveloperModeServesWithoutTheControlPlane(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaDev)
	log := c.Create(control.PresetStream, control.LogSpec{Name: "t"})
	c.Converge(log)
	s.seeds = []string{c.Process(c.Leader("t", 0)).Kafka}
	c.Kill(c.ControlPlanes()...)
	expectCode(t, "metadata", s.dial().call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics[0].ErrorCode, nil)
	must(t, s.franz().ProduceSync(within(t), &kgo.Record{Topic: "t"}).FirstErr())
}
