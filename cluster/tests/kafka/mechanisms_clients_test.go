// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/xdg-go/scram"

	"margay.dev/cluster/local"
	"margay.dev/wire/token"
)

// TestClientsUseEachLogin runs an exchange in a group for each client and login, on joined nodes.
//
// In addition to the environment of TestOtherClients, a script gets KAFKA_MECHANISM, KAFKA_USER, and for a
// provider's token KAFKA_PROVIDER. KAFKA_KEY is the password or token, which KAFKA_TOKEN_URL returns to a client
// that has it as its secret. KAFKA_CERT replaces these by a file with a certificate and its key.
func TestClientsUseEachLogin(t *testing.T) {
	t.Parallel()
	site, _ := newLoginSite(t).onCluster(t, local.Joined, 3)
	for _, way := range allWays() {
		c := site.enroll(way, way, time.Hour, grant("*", token.Publish, token.Subscribe, token.Write, token.Manage))
		for name, run := range map[string]exchange{"franz-go": c.withFranzGroup, "sarama": c.withSaramaGroup} {
			t.Run(name+"/"+way, func(t *testing.T) { site.checkExchange(t, name+"-"+way, run) })
		}
		for _, name := range []string{"librdkafka", "kafkajs", "java"} {
			t.Run(name+"/"+way, func(t *testing.T) { site.checkExchange(t, name+"-"+way, site.scripted(t, name, c)) })
		}
	}
}

func (s *loginSite) scripted(t *testing.T, name string, c credential) exchange {
	dir := clientsDir(t)
	argv := map[string][]string{
		"librdkafka": {filepath.Join(dir, "python/bin/python"), "testdata/exchange.py", "confluent-kafka", "bare"},
		"kafkajs":    {"node", "testdata/exchange.cjs"},
		"java":       {"java", "-XX:TieredStopAtLevel=1", "-cp", javaClassPath(t, dir), "testdata/Exchange.java", "none"},
	}[name]
	return func(t *testing.T, server *server, topic string) (codecs, read []string) {
		cmd := server.script(dir, topic, argv...)
		cmd.Env = append(cmd.Env, "KAFKA_MECHANISM="+c.mechanism, "KAFKA_USER="+c.user, "KAFKA_KEY="+c.secret,
			"KAFKA_PROVIDER="+c.extensions["provider"], "KAFKA_TOKEN_URL="+s.issuer+"/token")
		if c.cert != nil {
			cmd.Env = append(cmd.Env, "KAFKA_CERT="+pemFile(t, c.cert))
		}
		return server.runExchange(cmd, topic)
	}
}

func (c credential) withFranzGroup(t *testing.T, s *server, topic string) (codecs, read []string) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(s.seeds...), kgo.DialTLSConfig(s.tlsAs(c)), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic), kgo.FetchMaxWait(100 * time.Millisecond),
	}
	if c.mechanism != "" {
		opts = append(opts, kgo.SASL(c.sasl()))
	}
	client, err := kgo.NewClient(opts...)
	must(t, err)
	defer client.Close()
	var records []*kgo.Record
	for _, key := range keysOf("none") {
		records = append(records, kgo.KeyStringRecord(key, key+filler))
	}
	must(t, client.ProduceSync(within(t), records...).FirstErr())
	for _, r := range poll(t, client, 2*perCodec) {
		read = append(read, string(r.Key)+"="+string(r.Value))
	}
	must(t, client.CommitUncommittedOffsets(within(t)))
	s.expectCommitted(topic, len(read))
	return []string{"none"}, read
}

// Token implements [sarama.AccessTokenProvider].
func (c credential) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: c.secret, Extensions: c.extensions}, nil
}

// saramaSCRAM implements [sarama.SCRAMClient].
type saramaSCRAM struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (s *saramaSCRAM) Begin(user, password, actAs string) error {
	client, err := s.hash.NewClient(user, password, actAs)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}

// saramaCollector is a group member that calls done once its channel is full.
type saramaCollector struct {
	records chan string
	done    func()
}

func (saramaCollector) Setup(sarama.ConsumerGroupSession) error { return nil }

func (saramaCollector) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c saramaCollector) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		s.MarkMessage(m, "")
		select {
		case c.records <- string(m.Key) + "=" + string(m.Value):
		case <-s.Context().Done():
		}
		if len(c.records) == cap(c.records) {
			c.done()
		}
	}
	return nil
}

func (c credential) withSaramaGroup(t *testing.T, s *server, topic string) (codecs, read []string) {
	cfg := s.saramaConfig()
	cfg.Producer.Return.Successes = true
	cfg.Consumer.Offsets.Initial, cfg.Consumer.MaxWaitTime = sarama.OffsetOldest, 100*time.Millisecond
	cfg.Net.TLS.Config = s.tlsAs(c)
	login := &cfg.Net.SASL
	login.Enable, login.Mechanism = c.mechanism != "", sarama.SASLMechanism(c.mechanism)
	login.User, login.Password, login.TokenProvider = c.user, c.secret, c
	hashes := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaSCRAM{hash: hashes[c.mechanism]} }

	producer, err := sarama.NewSyncProducer(s.seeds, cfg)
	must(t, err)
	defer producer.Close()
	var messages []*sarama.ProducerMessage
	for _, key := range keysOf("none") {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(key + filler)})
	}
	must(t, producer.SendMessages(messages))

	group, err := sarama.NewConsumerGroup(s.seeds, topic, cfg)
	must(t, err)
	defer group.Close()
	ctx, done := context.WithCancel(within(t))
	defer done()
	member := saramaCollector{make(chan string, 2*perCodec), done}
	for ctx.Err() == nil {
		must(t, group.Consume(ctx, []string{topic}, member))
	}
	for len(member.records) > 0 {
		read = append(read, <-member.records)
	}
	s.expectCommitted(topic, len(read))
	return []string{"none"}, read
}
