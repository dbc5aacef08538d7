// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/wire/await"
)

const (
	eventsTopic = "Shop.Events"
	eventsLog   = "shop.events-698d094dceffed1d" // the native name of eventsTopic
	tableTopic  = "table"
	// staticGroup still has its member in the fixture. The other groups are empty.
	staticGroup = "static"
)

// heldKafka is what Kafka clients wrote to a fixture.
type heldKafka struct {
	// Records holds each topic's acknowledged records, including those that compaction has removed.
	Records map[string][]heldRecord `json:"records"`
	// Commits holds each group's offsets in the partitions of eventsTopic.
	Commits map[string]map[int32]int64 `json:"commits"`

	// Fixtures from 0.8 on have the other fields.
	Clients *heldClients        `json:"clients,omitempty"`
	Moved   map[string][]string `json:"moved,omitempty"` // as [held.Records], for the logs whose keys have moved
}

type heldRecord struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Time      int64  `json:"time"`    // in Unix milliseconds
	Content   string `json:"content"` // key, value and headers
}

func (r heldRecord) key() string {
	key, _, _ := strings.Cut(r.Content, " ")
	return key
}

func holdRecords(records []*kgo.Record) (all []heldRecord) {
	for _, r := range records {
		content := fmt.Sprintf("%s %s", r.Key, r.Value)
		if r.Value == nil {
			content += "(null)"
		}
		for _, h := range r.Headers {
			content += fmt.Sprintf(" %s=%s", h.Key, h.Value)
		}
		all = append(all, heldRecord{r.Partition, r.Offset, r.Timestamp.UnixMilli(), content})
	}
	slices.SortStableFunc(all, func(a, b heldRecord) int { return cmp.Compare(a.Partition, b.Partition) })
	return all
}

func kafkaClient(t *testing.T, s site, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	k, err := kgo.NewClient(append(slices.Concat(s.kafka, opts),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.ProducerLinger(0), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.RetryTimeout(await.Patience), kgo.RequestRetries(10_000), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
	must(t, err)
	t.Cleanup(k.Close)
	return k
}

func groupMember(t *testing.T, s site, group string) *kgo.Client {
	t.Helper()
	opts := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(eventsTopic), kgo.DisableAutoCommit()}
	if group == staticGroup {
		opts = append(opts, kgo.InstanceID("only"), kgo.SessionTimeout(30*time.Minute))
	}
	return kafkaClient(t, s, opts...)
}

// poll passes over the end of a group session, which follows if the coordinator moves during a join.
// The client joins again by itself.
func poll(ctx context.Context, t *testing.T, k *kgo.Client) kgo.Fetches {
	t.Helper()
	fetches := k.PollFetches(ctx)
	for _, failure := range fetches.Errors() {
		if _, rejoins := errors.AsType[*kgo.ErrGroupSession](failure.Err); !rejoins {
			t.Fatal(failure.Err)
		}
	}
	return fetches
}

// pollTo reads until it has the last of the wanted records in each partition, and closes k.
func pollTo(t *testing.T, k *kgo.Client, want []heldRecord) []heldRecord {
	t.Helper()
	defer k.Close()
	last := map[int32]int64{}
	for _, r := range want {
		last[r.Partition] = r.Offset
	}
	var records []*kgo.Record
	for ctx := within(t); len(last) > 0; {
		fetches := poll(ctx, t, k)
		for r := range fetches.RecordsAll() {
			records = append(records, r)
			if r.Offset >= last[r.Partition] {
				delete(last, r.Partition)
			}
		}
	}
	return holdRecords(records)
}

func createTopic(t *testing.T, k *kgo.Client, name string, partitions int32, configs map[string]string) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 3}
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(within(t), k)
	must(t, err)
	must(t, kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

// fillKafka writes a topic, a compacted topic, three groups, unfinished clients and moved keys.
func fillKafka(t *testing.T, s site) *heldKafka {
	t.Helper()
	k := kafkaClient(t, s, kgo.ProducerBatchCompression(kgo.NoCompression()))
	createTopic(t, k, eventsTopic, 2, nil)
	var events []*kgo.Record
	for i := range 30 {
		r := kgo.KeyStringRecord(fmt.Sprint("key-", i%7), fmt.Sprint("event-", i))
		r.Topic, r.Timestamp = eventsTopic, time.Date(2020, time.January, 1+i, 0, 0, 0, 0, time.UTC)
		r.Headers = []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}}
		events = append(events, r)
	}
	for batch := range slices.Chunk(events, 5) {
		must(t, k.ProduceSync(within(t), batch...).FirstErr())
	}
	h := &heldKafka{
		Records: map[string][]heldRecord{eventsTopic: holdRecords(events), tableTopic: fillTable(t, s, k)},
		Commits: map[string]map[int32]int64{},
	}
	for group, records := range map[string]int{"one-partition": 1, "both-partitions": 12, staticGroup: 20} {
		member := groupMember(t, s, group)
		await.True(t, "a member of "+group+" to join", func() bool { return poll(within(t), t, member).NumRecords() > 0 })
		await.True(t, "the member to commit", func() bool { return member.CommitRecords(within(t), events[:records]...) == nil })
		member.Close()
		h.Commits[group] = map[int32]int64{}
		for _, r := range events[:records] {
			h.Commits[group][r.Partition] = r.Offset + 1
		}
	}
	h.Clients, h.Moved = fillClients(t, s), fillKeys(t, s)
	return h
}

// fillTable leaves a compacted topic whose cold keys and tombstones have been relocated.
func fillTable(t *testing.T, s site, k *kgo.Client) (all []heldRecord) {
	t.Helper()
	createTopic(t, k, tableTopic, 1, map[string]string{
		"cleanup.policy": "compact", "segment.bytes": "4096", "delete.retention.ms": fmt.Sprint(century.Milliseconds()),
	})
	// tableHolds expects the tombstone of this expiry
	conn := s.connect(t)
	_, err := conn.Cache(tableTopic).Put(within(t), "expired", []byte("x"), client.TTL(time.Millisecond))
	must(t, err)
	await.True(t, "the key to expire", func() bool {
		offsets, err := conn.Offsets(within(t), tableTopic)
		return err == nil && offsets[0].Latest == 2
	})
	put := func(key string, value []byte) {
		r := &kgo.Record{Topic: tableTopic, Key: []byte(key), Value: value}
		must(t, k.ProduceSync(within(t), r).FirstErr())
		all = append(all, holdRecords([]*kgo.Record{r})...)
	}
	for i := range 5 {
		put("hot", fmt.Append(nil, i))
		put(fmt.Sprint("cold-", i), fmt.Append(nil, i))
	}
	put("cold-2", nil)
	cold := len(all)
	await.True(t, "compaction to pass the cold keys", func() bool {
		for range 10 {
			put("hot", []byte(strings.Repeat("x", 500)))
		}
		return !slices.Contains(pollTo(t, kafkaClient(t, s, kgo.ConsumeTopics(tableTopic)), all), all[cold])
	})
	return all
}

// seekingHolds checks that a consumer can start at a producer's timestamp.
func seekingHolds(t *testing.T, s site, events []heldRecord) {
	t.Helper()
	since := time.Date(2020, time.January, 15, 0, 0, 0, 0, time.UTC).UnixMilli()
	later := slices.DeleteFunc(slices.Clone(events), func(r heldRecord) bool { return r.Time < since })
	seeker := kafkaClient(t, s, kgo.ConsumeTopics(eventsTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AfterMilli(since)))
	if got := pollTo(t, seeker, later); !slices.Equal(got, later) {
		t.Errorf("a consumer that seeks to time %d gets %v, want %v", since, got, later)
	}
}

// kafkaHolds checks every record and offset, and that groups and producers continue from there.
func kafkaHolds(t *testing.T, s site, want *heldKafka) {
	t.Helper()
	if want == nil {
		return
	}
	if want.Clients != nil {
		startRetention(t, s) // brokers apply it within seconds, during the other checks
		clientsContinue(t, s, want.Clients)
		movedKeysHold(t, s, want.Moved)
	}
	events := want.Records[eventsTopic]
	if got := pollTo(t, kafkaClient(t, s, kgo.ConsumeTopics(eventsTopic)), events); !slices.Equal(got, events) {
		t.Errorf("%s holds %v, want %v", eventsTopic, got, events)
	}
	seekingHolds(t, s, events)
	tableHolds(t, s, want.Records[tableTopic])

	k := kafkaClient(t, s)
	for group, commits := range want.Commits {
		if got := committedOffsets(t, k, group); !maps.Equal(got, commits) {
			t.Errorf("group %s has committed %v, want %v", group, got, commits)
		}
		left := slices.DeleteFunc(slices.Clone(events), func(r heldRecord) bool { return r.Offset < commits[r.Partition] })
		if got := pollTo(t, groupMember(t, s, group), left); !slices.Equal(got, left) {
			t.Errorf("group %s resumed with %v, want %v", group, got, left)
		}
	}
	for topic, records := range want.Records {
		last := records[len(records)-1]
		r, err := k.ProduceSync(within(t), &kgo.Record{Topic: topic, Key: []byte(last.key()), Value: []byte("new")}).First()
		if err != nil || r.Partition != last.Partition || !s.continuesAt(r.Offset, last.Offset+1) {
			t.Errorf("%s: the record after %+v is at %d/%d: %v", topic, last, r.Partition, r.Offset, err)
		}
	}
	if want.Clients != nil {
		onlyKafkasRecordsExpire(t, s)
	}
}

// tableHolds allows any older value of a key to be missing, because compaction continues.
func tableHolds(t *testing.T, s site, written []heldRecord) {
	t.Helper()
	got := pollTo(t, kafkaClient(t, s, kgo.ConsumeTopics(tableTopic)), written)
	switch {
	case written[0].Offset == 0: // no native key has expired
	case got[0].key() == "expired" && got[0].Offset == 1:
		got = got[1:]
	default:
		t.Errorf("%s begins with %.40v, want the tombstone of the expired key", tableTopic, got[0])
	}
	newest := map[string]heldRecord{}
	for _, r := range written {
		newest[r.key()] = r
	}
	want := slices.DeleteFunc(slices.Clone(written), func(r heldRecord) bool {
		return r != newest[r.key()] && !slices.Contains(got, r)
	})
	if !slices.Equal(got, want) || len(got) == len(written) {
		t.Errorf("%s holds %.40v, want %.40v of its %d records", tableTopic, got, want, len(written))
	}
}

func committedOffsets(t *testing.T, k *kgo.Client, group string) map[int32]int64 {
	t.Helper()
	var response *kmsg.OffsetFetchResponse
	await.True(t, "the offsets of group "+group, func() bool {
		var err error // franz-go does not retry while the coordinator is elected
		response, err = (&kmsg.OffsetFetchRequest{Group: group}).RequestWith(t.Context(), k)
		return err == nil && response.ErrorCode == 0
	})
	offsets := map[int32]int64{}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			if topic.Topic != eventsTopic || p.ErrorCode != 0 {
				t.Errorf("group %s has %+v in topic %s", group, p, topic.Topic)
			}
			offsets[p.Partition] = p.Offset
		}
	}
	return offsets
}
