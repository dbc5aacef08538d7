// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/transfer/kafkaimport"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkalogin"
	"margay.dev/wire/await"
	"margay.dev/wire/wait"
)

var eventually = await.Poll{Every: 300 * time.Millisecond, Limit: 90 * time.Second}.True

func got[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		noError(t, err)
		return v
	}
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// same compares the printed forms.
func same(t testing.TB, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got  %.3000s\nwant %.3000s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func contains(t testing.TB, got any, part string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), part) {
		t.Errorf("got %v, want %q in it", got, part)
	}
}

func only(patterns ...string) kafkaimport.Selection { return kafkaimport.Selection{Patterns: patterns} }

// rig is kfake as the source and Margay as the target, in virtual time.
type rig struct {
	t              *testing.T
	b              *bubble.Bubble
	fake           *kfake.Cluster
	entry          *bubble.Node
	brokers        map[string]*bubble.Node
	source, target side

	mu     sync.Mutex
	events []string
}

// simulate skips a test without the build tag synctests. franz-go would stop virtual time.
func simulate(t *testing.T, seed uint64, brokers int, test func(*rig), options ...kfake.Opt) {
	t.Helper()
	info, _ := debug.ReadBuildInfo()
	if !slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == "-tags" && strings.Contains(s.Value, "synctests") }) {
		t.Skip("needs -tags synctests")
	}
	bubble.Run(t, seed, func(t *testing.T, b *bubble.Bubble) {
		r := &rig{t: t, b: b}
		var seeds []string
		withKafka := func(c *node.Config) {
			host, _, _ := net.SplitHostPort(c.Listen)
			c.Kafka = &node.Kafka{Listen: host + ":9092", Advertise: host, Plaintext: true, InitialRebalanceDelay: new(time.Duration)}
			seeds = append(seeds, c.Kafka.Listen)
		}
		if brokers == 1 {
			r.entry = b.Start(withKafka)
		} else {
			r.entry, r.brokers = b.StartBrokers(withKafka)
		}
		b.Network.SetWeather(bubble.Weather{Delay: time.Millisecond, TCPDelay: time.Millisecond})
		login := kafkalogin.Login{Brokers: slices.Clone(seeds), SASL: plain.Auth{User: "default/default", Pass: r.entry.Context().APIKey}.AsMechanism()}
		r.target = newSide(t, remote.Endpoint{Login: login, Dial: b.Network.Dial})

		listen := func(network, address string) (net.Listener, error) {
			return b.Network.Listen(t.Context(), network, address)
		}
		r.fake = got(kfake.NewCluster(append(options, kfake.Ports(19091, 19092), kfake.ListenFn(listen))...))(t)
		t.Cleanup(r.fake.Close)
		r.source = newSide(t, remote.Endpoint{Brokers: r.fake.ListenAddrs(), Dial: b.Network.Dial})
		test(r)
	})
}

func (r *rig) config() kafkaimport.Config {
	return kafkaimport.Config{Source: r.source.Endpoint, Target: r.target.Endpoint, Patience: time.Minute, Report: func(e kafkaimport.Event) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.events = append(r.events, e.Topic+": "+e.Message)
		r.t.Logf("%s %s: %s", time.Now().Format("04:05.000"), e.Topic, e.Message)
	}}
}

// importer returns one for commands, which the test's end closes.
func (r *rig) importer(edits ...func(*kafkaimport.Config)) *kafkaimport.Importer {
	cfg := r.config()
	for _, edit := range edits {
		edit(&cfg)
	}
	im := got(kafkaimport.Open(cfg))(r.t)
	r.t.Cleanup(im.Close)
	return im
}

func impatient(c *kafkaimport.Config) { c.Patience = 2 * time.Second }
func accepting(c *kafkaimport.Config) { c.AcceptLoss = []string{"*"} }

func (r *rig) copyOnce(topic string, edits ...func(*kafkaimport.Config)) error {
	return r.importer(edits...).NewRun(kafkaimport.RunOptions{Topics: only(topic), Once: true}).Copy(r.t.Context())
}

func (r *rig) copyOnceAs(topic string, shape kafkaimport.Shape) error {
	return r.importer().NewRun(kafkaimport.RunOptions{Topics: only(topic), Shape: shape, Once: true}).Copy(r.t.Context())
}

func (r *rig) verify(topic string) kafkaimport.Verified {
	return got(r.importer().Verify(r.t.Context(), only(topic), new(atomic.Int64)))(r.t)[0]
}

func (r *rig) reported(part string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.events, func(e string) bool { return strings.Contains(e, part) })
}

func (r *rig) awaitReport(part string) {
	r.t.Helper()
	eventually(r.t, "the report "+part, func() bool { return r.reported(part) })
}

// links dials like an endpoint, and can break its connections.
type links struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	mu   sync.Mutex
	open []net.Conn
	dead bool
}

func (l *links) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := l.dial(ctx, network, address)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if l.dead {
		return nil, errors.Join(errors.New("the process is dead"), c.Close())
	}
	l.open = append(l.open, c)
	return c, nil
}

func (l *links) cut(permanently bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.open {
		c.Close()
	}
	l.open, l.dead = nil, l.dead || permanently
}

// process is a running `kafka-import run`.
type process struct {
	*links
	kill func() error // returns the run's result
}

func (r *rig) start(patterns ...string) process {
	l := &links{dial: r.b.Network.Dial}
	cfg := r.config()
	cfg.Source.Dial, cfg.Target.Dial = l.Dial, l.Dial
	im := got(kafkaimport.Open(cfg))(r.t)
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() {
		for { // as a supervisor would, because a run that begins during a failover may fail
			err := im.NewRun(kafkaimport.RunOptions{Topics: only(patterns...)}).Copy(ctx)
			if kafkaimport.Refused(err) {
				result <- err
				return
			}
			if !wait.Sleep(ctx, time.Second) {
				result <- nil
				return
			}
		}
	}()
	kill := sync.OnceValue(func() error {
		l.cut(true) // requests in flight may still be applied
		cancel()
		defer im.Close()
		return <-result
	})
	r.t.Cleanup(func() { kill() })
	return process{l, kill}
}

// side is a cluster as applications use it.
type side struct {
	t *testing.T
	remote.Endpoint
	admin *kgo.Client
}

func newSide(t *testing.T, e remote.Endpoint) side {
	s := side{t: t, Endpoint: e}
	s.admin = s.client()
	return s
}

func (s side) client(options ...kgo.Opt) *kgo.Client {
	options = append([]kgo.Opt{
		kgo.SeedBrokers(s.Brokers...), kgo.Dialer(s.Dial), kgo.MetadataMinAge(100 * time.Millisecond), kgo.DisableClientMetrics(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(300 * time.Millisecond),
		// Margay would send zstd to franz-go, whose decoder has a finalizer that cannot run in a bubble.
		kgo.SoftwareNameAndVersion("test", "1"),
	}, options...)
	if s.SASL != nil {
		options = append(options, kgo.SASL(s.SASL))
	}
	c := got(kgo.NewClient(options...))(s.t)
	s.t.Cleanup(c.Close)
	return c
}

// produce writes each value in a batch of its own to partition 0, with the value as its key.
func (s side) produce(topic string, values ...string) {
	s.t.Helper()
	c := s.client() // a new one, because the topic may be
	defer c.Close()
	for _, v := range values {
		noError(s.t, c.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Key: []byte(v), Value: []byte(v)}).FirstErr())
	}
}

func (s side) offset(topic string, partition int32, timestamp int64) int64 {
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: timestamp}}}}
	response, err := request.RequestWith(s.t.Context(), s.admin)
	if err != nil || response.Topics[0].Partitions[0].ErrorCode != 0 {
		return -1
	}
	return response.Topics[0].Partitions[0].Offset
}

func (s side) start(topic string, partition int32) int64 { return s.offset(topic, partition, -2) }
func (s side) end(topic string, partition int32) int64   { return s.offset(topic, partition, -1) }

// read returns a partition's records up to the one at the offset last.
func (s side) read(topic string, partition int32, last int64) (all []*kgo.Record) {
	s.t.Helper()
	c := s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for len(all) == 0 || all[len(all)-1].Offset < last {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			s.t.Fatalf("read %s/%d up to %d: %v, after %v", topic, partition, last, err, brief(all))
		}
		all = append(all, fetches.Records()...)
	}
	return all
}

func brief(all []*kgo.Record) (texts []string) {
	for _, r := range all {
		texts = append(texts, fmt.Sprintf("%d:%s", r.Offset, r.Value))
	}
	return texts
}

// commit sets a group's offset in partition 0.
func (s side) commit(group, topic string, offset int64) {
	s.t.Helper()
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, TopicID: s.topicID(topic),
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1, Metadata: new(fmt.Sprint("at ", offset))}},
	}}
	noError(s.t, kerr.ErrorForCode(got(request.RequestWith(s.t.Context(), s.admin))(s.t).Topics[0].Partitions[0].ErrorCode))
}

func (s side) topicID(topic string) [16]byte {
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	return got(request.RequestWith(s.t.Context(), s.admin))(s.t).Topics[0].TopicID
}

// committed returns the metadata of a group's commit in partition 0, or "".
func (s side) committed(group, topic string) string {
	request := &kmsg.OffsetFetchRequest{Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	for _, t := range got(request.RequestWith(s.t.Context(), s.admin))(s.t).Topics {
		if p := t.Partitions[0]; p.Offset >= 0 {
			same(s.t, *p.Metadata, fmt.Sprint("at ", p.Offset))
			return *p.Metadata
		}
	}
	return ""
}

func (s side) config(topic, name string) string {
	request := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}}
	for _, c := range got(request.RequestWith(s.t.Context(), s.admin))(s.t).Resources[0].Configs {
		if c.Name == name {
			return *c.Value
		}
	}
	return ""
}

func (s side) grow(topic string, partitions int32) {
	request := &kmsg.CreatePartitionsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: partitions}}}
	noError(s.t, kerr.ErrorForCode(got(request.RequestWith(s.t.Context(), s.admin))(s.t).Topics[0].ErrorCode))
}

func (s side) deleteTopic(topic string) {
	request := &kmsg.DeleteTopicsRequest{TimeoutMillis: 5000, TopicNames: []string{topic}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}}
	noError(s.t, kerr.ErrorForCode(got(request.RequestWith(s.t.Context(), s.admin))(s.t).Topics[0].ErrorCode))
}

func (r *rig) awaitEnd(topic string, end int64) {
	r.t.Helper()
	eventually(r.t, fmt.Sprint("the copy of ", topic, " to end at ", end), func() bool { return r.target.end(topic, 0) == end })
}
