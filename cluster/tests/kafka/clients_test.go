// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	goplain "github.com/segmentio/kafka-go/sasl/plain"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// An exchange runs one client against a topic of three partitions that holds 30 records, which
// a native client and a producer with each codec have written.
// The client produces, with each codec that it has, the records CODEC-0 to CODEC-29, whose value is
// the key and the filler. It then reads the whole topic, and returns each record as KEY=VALUE.
type exchange func(t *testing.T, s *server, topic string) (codecs, read []string)

const (
	partitions = 3
	perCodec   = 30
)

// filler makes a record compressible, or clients would send it uncompressed.
var filler = strings.Repeat(".", 200)

func keysOf(codec string) (keys []string) {
	for i := range perCodec {
		keys = append(keys, fmt.Sprint(codec, "-", i))
	}
	return keys
}

// checkExchange creates the topic, and runs an exchange. configs holds names and values in turn.
func (s *server) checkExchange(t *testing.T, topic string, run exchange, configs ...string) {
	t.Helper()
	s.checkExchangeAfter(t, topic, func(own *server) { own.writeInEveryCodec(topic, keysOf("given")) }, run, configs...)
}

// checkExchangeAfter is like checkExchange, but give writes the records that the topic starts with.
func (s *server) checkExchangeAfter(t *testing.T, topic string, give func(*server), run exchange, configs ...string) {
	t.Helper()
	own := *s
	own.tb = t
	_, err := s.control.Logs(control.PresetStream).Create(within(t), "default", "default", control.LogSpec{Name: topic, Shards: new(partitions)})
	must(t, err)
	for pair := range slices.Chunk(configs, 2) {
		expectCode(t, "alter", own.dial().alter(topic, pair[0], pair[1]), nil)
	}
	give(&own)
	var want, stored []string
	for _, r := range own.stored(topic) {
		want = append(want, string(r.Key)+"="+string(r.Key)+filler)
	}
	if len(want) != perCodec {
		t.Fatalf("the topic starts with %d records", len(want))
	}
	codecs, read := run(t, &own, topic)
	for _, codec := range codecs {
		for _, key := range keysOf(codec) {
			want = append(want, key+"="+key+filler)
		}
	}
	for _, r := range own.stored(topic) {
		stored = append(stored, string(r.Key)+"="+string(r.Value))
	}
	slices.Sort(want)
	for who, got := range map[string][]string{"the Kafka client": read, "the native client": stored} {
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s read %d records that differ from the %d expected: %.300q", who, len(got), len(want), fmt.Sprint(got))
		}
	}
	t.Log("codecs:", codecs)
}

// writeInEveryCodec divides records among a native publisher and a Kafka producer with each codec.
func (s *server) writeInEveryCodec(topic string, keys []string) {
	s.tb.Helper()
	shares := slices.Collect(slices.Chunk(keys, len(keys)/(1+len(franzCodecs()))))
	p := s.connect().Publisher(topic)
	for _, key := range shares[0] {
		p.PublishAsync(within(s.tb), client.Record{Key: []byte(key), Value: []byte(key + filler)})
	}
	must(s.tb, p.Close(within(s.tb)))
	for i, codec := range franzCodecs() {
		var records []*kgo.Record
		for _, key := range shares[1+i] {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Key: []byte(key), Value: []byte(key + filler)})
		}
		c := s.franz(kgo.ProducerBatchCompression(codec), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		must(s.tb, c.ProduceSync(within(s.tb), records...).FirstErr())
		c.Close()
	}
}

func importedClients() map[string]exchange {
	return map[string]exchange{"franz-go": withFranz, "sarama": withSarama, "kafka-go": withKafkaGo, "kcat": withKcat}
}

func TestClientsExchangeRecordsWithThreeBrokers(t *testing.T) {
	t.Parallel()
	s, _ := startCluster(t, local.KafkaTLS)
	for name, run := range importedClients() {
		t.Run(name, func(t *testing.T) { s.checkExchange(t, name, run) })
	}
}

// allCodecs lists the codecs in the order of their numbers.
func allCodecs() []string { return []string{"none", "gzip", "snappy", "lz4", "zstd"} }

func franzCodecs() []kgo.CompressionCodec {
	return []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
}

const allRecords = 6 * perCodec

func withFranz(t *testing.T, s *server, topic string) (codecs, read []string) {
	t.Helper()
	for i, codec := range franzCodecs() {
		var records []*kgo.Record
		for _, key := range keysOf(allCodecs()[i]) {
			records = append(records, kgo.KeyStringRecord(key, key+filler))
		}
		must(t, s.franz(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec)).ProduceSync(within(t), records...).FirstErr())
	}
	for _, r := range s.fetch(topic, allRecords) {
		read = append(read, string(r.Key)+"="+string(r.Value))
	}
	return allCodecs(), read
}

func (s *server) saramaConfig() *sarama.Config {
	cfg := sarama.NewConfig()
	cfg.Net.TLS.Enable, cfg.Net.TLS.Config = s.secure, s.tls()
	cfg.Net.SASL.Enable, cfg.Net.SASL.User, cfg.Net.SASL.Password = s.secure, defaultUser, s.context.APIKey
	return cfg
}

func withSarama(t *testing.T, s *server, topic string) (codecs, read []string) {
	t.Helper()
	for i, codec := range allCodecs() {
		cfg := s.saramaConfig()
		cfg.Producer.Compression, cfg.Producer.Return.Successes = sarama.CompressionCodec(i), true
		if i%2 == 0 {
			cfg.Producer.Idempotent, cfg.Producer.RequiredAcks, cfg.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
		}
		p, err := sarama.NewSyncProducer(s.seeds, cfg)
		must(t, err)
		var messages []*sarama.ProducerMessage
		for _, key := range keysOf(codec) {
			messages = append(messages, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(key + filler)})
		}
		must(t, p.SendMessages(messages))
		must(t, p.Close())
	}
	c, err := sarama.NewClient(s.seeds, s.saramaConfig())
	must(t, err)
	defer func() { must(t, c.Close()) }()
	consumer, err := sarama.NewConsumerFromClient(c)
	must(t, err)
	for partition := range int32(partitions) {
		end, err := c.GetOffset(topic, partition, sarama.OffsetNewest)
		must(t, err)
		pc, err := consumer.ConsumePartition(topic, partition, sarama.OffsetOldest)
		must(t, err)
		for range end {
			select {
			case m := <-pc.Messages():
				read = append(read, string(m.Key)+"="+string(m.Value))
			case <-time.After(patience):
				t.Fatalf("only %d records arrived", len(read))
			}
		}
		must(t, pc.Close())
	}
	return allCodecs(), read
}

func withKafkaGo(t *testing.T, s *server, topic string) (codecs, read []string) {
	t.Helper()
	// Each call has its own deadline, because together they take hundreds of round trips.
	transport := &kafkago.Transport{}
	if s.secure {
		transport.TLS = s.tls()
		transport.SASL = goplain.Mechanism{Username: defaultUser, Password: s.context.APIKey}
	}
	defer transport.CloseIdleConnections()
	for i, codec := range allCodecs() {
		w := kafkago.Writer{
			Addr: kafkago.TCP(s.seeds...), Topic: topic, Transport: transport, Compression: kafkago.Compression(i),
			RequiredAcks: kafkago.RequireAll, BatchTimeout: time.Millisecond,
		}
		var messages []kafkago.Message
		for _, key := range keysOf(codec) {
			messages = append(messages, kafkago.Message{Key: []byte(key), Value: []byte(key + filler)})
		}
		must(t, w.WriteMessages(within(t), messages...))
		must(t, w.Close())
	}
	for range 2 { // the second member resumes at the commits of the first
		r := kafkago.NewReader(kafkago.ReaderConfig{
			Brokers: s.seeds, Topic: topic, GroupID: topic, MaxWait: 100 * time.Millisecond, SessionTimeout: patience,
			Dialer: &kafkago.Dialer{TLS: transport.TLS, SASLMechanism: transport.SASL},
		})
		var messages []kafkago.Message
		for range allRecords / 2 {
			m, err := r.FetchMessage(within(t))
			must(t, err)
			read, messages = append(read, string(m.Key)+"="+string(m.Value)), append(messages, m)
		}
		must(t, r.CommitMessages(within(t), messages...))
		must(t, r.Close())
	}
	s.expectCommitted(topic, allRecords)
	return allCodecs(), read
}

// expectCommitted checks the sum of a group's offsets.
func (s *server) expectCommitted(group string, want int) {
	s.tb.Helper()
	offsets, sum := s.group(group).offsets(), 0
	for _, offset := range offsets {
		sum += int(offset)
	}
	if sum != want {
		s.tb.Errorf("group %s has committed %v, want %d records", group, offsets, want)
	}
}

func (s *server) caFile() string {
	s.tb.Helper()
	path := filepath.Join(s.tb.TempDir(), "ca.crt")
	must(s.tb, os.WriteFile(path, []byte(s.context.CA), 0o600))
	return path
}

// output runs a command and returns the words that it prints.
func output(tb testing.TB, cmd *exec.Cmd) []string {
	tb.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		tb.Fatalf("%s: %v\n%s", cmd.Path, err, stderr.Bytes())
	}
	return strings.Fields(string(out))
}

// kcat returns a command that is logged in. Without kcat, it skips the test, except in CI.
func (s *server) kcat(args ...string) *exec.Cmd {
	s.tb.Helper()
	if _, err := exec.LookPath("kcat"); err != nil && os.Getenv("CI") != "true" {
		s.tb.Skip(err)
	}
	args = append(args, "-b", strings.Join(s.seeds, ","))
	if s.secure {
		args = append(args, "-X", "security.protocol=SASL_SSL", "-X", "sasl.mechanism=PLAIN", "-X", "ssl.ca.location="+s.caFile(),
			"-X", "sasl.username="+defaultUser, "-X", "sasl.password="+s.context.APIKey)
	}
	return exec.CommandContext(within(s.tb), "kcat", args...)
}

func withKcat(t *testing.T, s *server, topic string) (codecs, read []string) {
	t.Helper()
	for i, codec := range allCodecs() {
		var input strings.Builder
		for _, key := range keysOf(codec) {
			fmt.Fprintf(&input, "%s=%s%s\n", key, key, filler)
		}
		cmd := s.kcat("-P", "-t", topic, "-K=", "-X", "compression.codec="+codec, "-X", fmt.Sprint("enable.idempotence=", i == 0))
		cmd.Stdin = strings.NewReader(input.String())
		output(t, cmd)
	}
	return allCodecs(), output(t, s.kcat("-C", "-t", topic, "-K=", "-e"))
}
