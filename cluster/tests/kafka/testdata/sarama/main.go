// SPDX-License-Identifier: Apache-2.0

// Command sarama runs sarama 1.45 for TestOtherClients, which describes the environment and the
// output. This release ignores the versions that a broker advertises, and sends those of the Kafka
// release in its configuration.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"

	"github.com/IBM/sarama"
)

const perCodec = 30

var (
	brokers = strings.Split(os.Getenv("KAFKA_BROKERS"), ",")
	topic   = os.Getenv("KAFKA_TOPIC")
	key     = os.Getenv("KAFKA_KEY")
)

func main() {
	fmt.Println("version:1.45")
	codecs := []string{"none", "gzip", "snappy", "lz4", "zstd"}
	for i, codec := range codecs {
		fmt.Println("codec:" + codec)
		produce(sarama.CompressionCodec(i), codec)
	}
	records := (len(codecs) + 1) * perCodec
	consume(records / 2)
	consume(records / 2)
	administer(records)
}

func must(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func config() *sarama.Config {
	cfg := sarama.NewConfig()
	cfg.Version = sarama.V3_6_0_0
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	if key == "" {
		return cfg
	}
	ca, err := os.ReadFile(os.Getenv("KAFKA_CA"))
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	cfg.Net.TLS.Enable, cfg.Net.TLS.Config = true, &tls.Config{RootCAs: roots}
	cfg.Net.SASL.Enable, cfg.Net.SASL.User, cfg.Net.SASL.Password = true, "default/default", key
	return cfg
}

func produce(codec sarama.CompressionCodec, name string) {
	cfg := config()
	cfg.Producer.Compression, cfg.Producer.Return.Successes = codec, true
	if codec%2 == 0 {
		cfg.Producer.Idempotent, cfg.Producer.RequiredAcks, cfg.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	}
	p, err := sarama.NewSyncProducer(brokers, cfg)
	must(err)
	var messages []*sarama.ProducerMessage
	for i := range perCodec {
		k := fmt.Sprint(name, "-", i)
		messages = append(messages, &sarama.ProducerMessage{
			Topic: topic, Key: sarama.StringEncoder(k), Value: sarama.StringEncoder(k + strings.Repeat(".", 200)),
		})
	}
	if key == "" && codec == sarama.CompressionNone {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic + "-new", Value: sarama.StringEncoder("x")})
	}
	must(p.SendMessages(messages))
	must(p.Close())
}

// member prints and marks a number of records, and then ends its session.
type member struct {
	done func()

	mu   sync.Mutex
	left int
}

func (*member) Setup(sarama.ConsumerGroupSession) error { return nil }

func (*member) Cleanup(s sarama.ConsumerGroupSession) error {
	s.Commit()
	return nil
}

func (m *member) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		m.mu.Lock()
		if m.left > 0 {
			fmt.Printf("%s=%s\n", message.Key, message.Value)
			s.MarkMessage(message, "")
			m.left--
		}
		if m.left == 0 {
			m.done()
		}
		m.mu.Unlock()
	}
	return nil
}

func consume(records int) {
	group, err := sarama.NewConsumerGroup(brokers, topic, config())
	must(err)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	m := &member{done: cancel, left: records}
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{topic}, m); !errors.Is(err, context.Canceled) {
			must(err)
		}
	}
	must(group.Close())
}

// administer sends the admin requests, whose versions also depend on the configured release.
func administer(committed int) {
	admin, err := sarama.NewClusterAdmin(brokers, config())
	must(err)
	name := topic + "-admin"
	must(admin.CreateTopic(name, &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: -1}, false))
	retention := "3600000"
	must(admin.AlterConfig(sarama.TopicResource, name, map[string]*string{"retention.ms": &retention}, false))
	topics, err := admin.ListTopics()
	must(err)
	if got := topics[name].ConfigEntries["retention.ms"]; got == nil || *got != retention || topics[name].NumPartitions != 2 {
		log.Panicf("topic %s is listed as %+v", name, topics[name])
	}
	must(admin.DeleteTopic(name))

	listed, err := admin.ListConsumerGroups()
	must(err)
	described, err := admin.DescribeConsumerGroups([]string{topic})
	must(err)
	if listed[topic] != "consumer" || described[0].State != "Empty" {
		log.Panicf("the group is listed in %v, and described as %+v", listed, described[0])
	}
	offsets, err := admin.ListConsumerGroupOffsets(topic, nil)
	must(err)
	for _, block := range offsets.Blocks[topic] {
		committed -= int(block.Offset)
	}
	if committed != 0 {
		log.Panicf("the group's offsets lack %d records", committed)
	}
	must(admin.Close())
}
