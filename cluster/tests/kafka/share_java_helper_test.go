// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/wait"
)

// javaConfig holds the settings of a [javaMember].
type javaConfig struct {
	group       string
	topics      []string
	maxRecords  int  // max.poll.records
	recordLimit bool // share.acquire.mode=record_limit
	// dial replaces the server's network, unless it is nil.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// javaMember copies the requests of the Java 4 share consumer, with a [rawShare] for each broker:
//
//   - A poll without buffered records fetches from every broker at once, and returns after the first response
//     with records. The others stay in a buffer, where their locks run.
//   - With recordLimit, it fetches from one broker at a time, in turn.
//   - A poll accepts the records of the previous one, unless they have another status. The acknowledgements
//     travel with the next ShareFetch.
//   - A close acknowledges only the records that have a status, in the closing request.
//
// One goroutine at a time may use it. The brokers must need no login, and must not fail.
type javaMember struct {
	javaConfig
	tb testing.TB
	id string

	coordinator    *socket
	assigned       atomic.Pointer[[]javaPartition]
	stopHeartbeats func()

	sessions  map[string]*javaSession // by the broker's address
	responses chan javaResponse
	inFlight  int // requests without a response
	turn      int // with recordLimit, counts the fetches
	buffer    []*javaRecord
	polled    []*javaRecord
	ackErrors int // partitions whose acknowledgements were refused
}

type javaPartition struct {
	topic  [16]byte
	index  int32
	leader string // the broker's address
}

type javaSession struct {
	rawShare
	partitions []javaPartition
	acks       []*javaRecord // not sent yet
	pending    *kmsg.ShareFetchRequest
}

type javaResponse struct {
	leader string
	body   kmsg.Response
	err    error
}

type javaRecord struct {
	javaPartition
	offset     int64
	value      string
	deliveries int16
	status     kgo.AckStatus // set by the application; zero for none
}

// javaMember joins a share group. The member crashes at the end of the test, unless it has ended before.
func (s *server) javaMember(cfg javaConfig) *javaMember {
	s.tb.Helper()
	if cfg.dial == nil {
		cfg.dial = s.dialContext
	}
	const maxBrokers = 16
	m := &javaMember{javaConfig: cfg, tb: s.tb, id: rand.Text(), sessions: map[string]*javaSession{}, responses: make(chan javaResponse, maxBrokers)}
	seed := m.connect(s.seeds[0])
	defer seed.Close()
	eventually(s.tb, "the member has joined", func() bool {
		found := seed.call(3, &kmsg.FindCoordinatorRequest{CoordinatorKey: cfg.group}).(*kmsg.FindCoordinatorResponse)
		if found.ErrorCode != 0 {
			return false
		}
		m.coordinator = m.connect(fmt.Sprint(found.Host, ":", found.Port))
		_, err := m.heartbeat(0, cfg.topics)
		return err == nil
	})
	m.stopHeartbeats = m.startHeartbeats()
	s.tb.Cleanup(m.crash)
	return m
}

func (m *javaMember) connect(address string) *socket {
	m.tb.Helper()
	c, err := m.dial(within(m.tb), "tcp", address)
	must(m.tb, err)
	m.tb.Cleanup(func() { _ = c.Close() })
	return &socket{m.tb, c}
}

// try is like [socket.call], but any goroutine may call it.
func (c *socket) try(version int16, r kmsg.Request) (kmsg.Response, error) {
	r.SetVersion(version)
	_ = c.SetDeadline(time.Now().Add(patience)) // a failure shows in the write
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, r, 7)); err != nil {
		return nil, err
	}
	b, err := c.frame()
	if err != nil {
		return nil, err
	}
	const flexibleHeader = 5
	response := r.ResponseKind()
	return response, response.ReadFrom(b[flexibleHeader:])
}

func (m *javaMember) startHeartbeats() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var beating sync.WaitGroup
	beating.Go(func() {
		for pause := time.Duration(0); wait.Sleep(ctx, pause); {
			next, _ := m.heartbeat(1, m.topics) // a lasting failure shows as a lack of records
			pause = max(next, 100*time.Millisecond)
		}
	})
	return func() {
		cancel()
		beating.Wait()
	}
}

// heartbeat stores the assignment with its leaders, and returns the time until the next heartbeat.
func (m *javaMember) heartbeat(epoch int32, topics []string) (time.Duration, error) {
	response, err := m.coordinator.try(1, &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: epoch, SubscribedTopicNames: topics})
	if err != nil {
		return 0, err
	}
	beat := response.(*kmsg.ShareGroupHeartbeatResponse)
	if beat.Assignment == nil {
		return 0, kerr.ErrorForCode(beat.ErrorCode)
	}
	if response, err = m.coordinator.try(12, &kmsg.MetadataRequest{}); err != nil {
		return 0, err
	}
	metadata := response.(*kmsg.MetadataResponse)
	addresses := map[int32]string{}
	for _, b := range metadata.Brokers {
		addresses[b.NodeID] = fmt.Sprint(b.Host, ":", b.Port)
	}
	var assigned []javaPartition
	for _, a := range beat.Assignment.TopicPartitions {
		i := slices.IndexFunc(metadata.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.TopicID == a.TopicID })
		for _, p := range metadata.Topics[i].Partitions {
			if slices.Contains(a.Partitions, p.Partition) && addresses[p.Leader] != "" {
				assigned = append(assigned, javaPartition{a.TopicID, p.Partition, addresses[p.Leader]})
			}
		}
	}
	m.assigned.Store(&assigned)
	return time.Duration(beat.HeartbeatIntervalMillis) * time.Millisecond, nil
}

// poll returns at most maxRecords, or none after the timeout.
func (m *javaMember) poll(timeout time.Duration) []*javaRecord {
	m.tb.Helper()
	for _, r := range m.polled {
		if r.status == 0 {
			r.status = kgo.AckAccept
		}
	}
	m.queueAcknowledgements()
	for len(m.responses) > 0 {
		m.receive(<-m.responses)
	}
	m.sendFetches()
	for deadline := time.Now().Add(timeout); len(m.buffer) == 0 && time.Now().Before(deadline); {
		m.sendFetches()
		select {
		case r := <-m.responses:
			m.receive(r)
		case <-time.After(100 * time.Millisecond): // the assignment may have changed
		}
	}
	n := min(len(m.buffer), m.maxRecords)
	m.polled, m.buffer = m.buffer[:n], m.buffer[n:]
	return m.polled
}

func (m *javaMember) queueAcknowledgements() {
	for _, r := range m.polled {
		if r.status != 0 {
			m.sessions[r.leader].acks = append(m.sessions[r.leader].acks, r)
		}
	}
	m.polled = nil
}

// sendFetches sends a request to each broker that has none, if it is to deliver or to get acknowledgements.
func (m *javaMember) sendFetches() {
	assigned := map[string][]javaPartition{}
	for _, p := range *m.assigned.Load() {
		assigned[p.leader] = append(assigned[p.leader], p)
	}
	for _, leader := range m.brokersToFetchFrom(slices.Sorted(maps.Keys(assigned))) {
		if m.sessions[leader] == nil {
			m.sessions[leader] = &javaSession{socket: m.connect(leader), member: m.id}
		}
		if m.sessions[leader].pending == nil {
			m.send(leader, assigned[leader], m.maxRecords)
		}
	}
	for leader, s := range m.sessions {
		if s.pending == nil && len(s.acks) > 0 {
			m.send(leader, assigned[leader], 0)
		}
	}
}

func (m *javaMember) brokersToFetchFrom(leaders []string) []string {
	if len(m.buffer) > 0 || len(leaders) == 0 {
		return nil
	}
	if !m.recordLimit {
		return leaders
	}
	for _, s := range m.sessions {
		if s.pending != nil && s.pending.MaxRecords > 0 {
			return nil
		}
	}
	m.turn++
	return []string{leaders[m.turn%len(leaders)]}
}

func (m *javaMember) send(leader string, partitions []javaPartition, maxRecords int) {
	s := m.sessions[leader]
	r := kmsg.NewPtrShareFetchRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &m.group, &s.member, s.epoch
	r.MaxRecords, r.BatchSize, r.MaxBytes, r.MaxWaitMillis = int32(maxRecords), int32(maxRecords), 50<<20, 500
	if m.recordLimit {
		r.ShareAcquireMode = 1
	}
	acks := s.takeAcknowledgements()
	for _, p := range partitions {
		if !slices.Contains(s.partitions, p) && acks[p] == nil {
			acks[p] = []rawShareAck{} // this adds the partition to the session
		}
	}
	for p, batches := range acks {
		r.Topics = append(r.Topics, kmsg.ShareFetchRequestTopic{
			TopicID: p.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: p.index, AcknowledgementBatches: batches}},
		})
	}
	for _, p := range slices.AppendSeq(slices.Clone(s.partitions), maps.Keys(acks)) {
		if !slices.Contains(partitions, p) {
			r.ForgottenTopicsData = append(r.ForgottenTopicsData, kmsg.ShareFetchRequestForgottenTopicsData{TopicID: p.topic, Partitions: []int32{p.index}})
		}
	}
	s.partitions, s.pending = partitions, r
	s.epoch++
	m.inFlight++
	go func() {
		body, err := s.try(2, r)
		m.responses <- javaResponse{leader, body, err}
	}()
}

func (s *javaSession) takeAcknowledgements() map[javaPartition][]rawShareAck {
	slices.SortStableFunc(s.acks, func(a, b *javaRecord) int { return int(a.offset - b.offset) })
	batches := map[javaPartition][]rawShareAck{}
	for _, r := range s.acks {
		batches[r.javaPartition] = append(batches[r.javaPartition], rawAck(r.offset, r.offset, r.status))
	}
	s.acks = nil
	return batches
}

// receive buffers the records of a response.
func (m *javaMember) receive(r javaResponse) {
	m.tb.Helper()
	m.inFlight--
	m.sessions[r.leader].pending = nil
	must(m.tb, r.err)
	response := r.body.(*kmsg.ShareFetchResponse)
	must(m.tb, kerr.ErrorForCode(response.ErrorCode))
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.AcknowledgeErrorCode != 0 {
				m.ackErrors++
			}
			values := recordValues(m.tb, p.Records)
			for _, a := range p.AcquiredRecords {
				for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
					m.buffer = append(m.buffer, &javaRecord{
						javaPartition: javaPartition{t.TopicID, p.Partition, r.leader}, offset: offset, value: values[offset], deliveries: a.DeliveryCount,
					})
				}
			}
		}
	}
}

// close ends the sessions and leaves the group, as the end of a try-with-resources block does.
func (m *javaMember) close() {
	m.tb.Helper()
	m.queueAcknowledgements()
	m.unsubscribe()
	for _, s := range m.sessions {
		r := &kmsg.ShareAcknowledgeRequest{GroupID: &m.group, MemberID: &s.member, ShareSessionEpoch: -1}
		for p, batches := range s.takeAcknowledgements() {
			part := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.index}
			for _, b := range batches {
				part.AcknowledgementBatches = append(part.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
			}
			r.Topics = append(r.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: p.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{part}})
		}
		expectCode(m.tb, "close", s.call(2, r).(*kmsg.ShareAcknowledgeResponse).ErrorCode, nil)
	}
	m.crash()
}

// unsubscribe leaves the group. The sessions and their connections stay open.
func (m *javaMember) unsubscribe() {
	m.tb.Helper()
	for m.inFlight > 0 {
		m.receive(<-m.responses)
	}
	m.stopHeartbeats()
	_, err := m.heartbeat(-1, nil)
	must(m.tb, err)
}

// crash closes the connections without a word.
func (m *javaMember) crash() {
	_ = m.coordinator.Close()
	m.stopHeartbeats()
	for _, s := range m.sessions {
		_ = s.Close()
	}
	for ; m.inFlight > 0; m.inFlight-- {
		<-m.responses
	}
}
