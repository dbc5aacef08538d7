// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/token"
)

// sessionMember is a share consumer of franz-go that reports the result of each acknowledgement.
type sessionMember struct {
	*kgo.Client
	tb      testing.TB
	results chan error
}

func (s sessionSite) member(opts ...kgo.Opt) sessionMember {
	m := sessionMember{tb: s.tb, results: make(chan error, 100)}
	m.Client = s.franz(append(opts, kgo.ConsumeTopics("q"), kgo.ShareGroup("g"), kgo.FetchMaxWait(300*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { m.results <- results.Error() }))...)
	return m
}

func (m sessionMember) expect(want string) []*kgo.Record {
	m.tb.Helper()
	records, got := leasedBy(m.tb, m.Client, len(strings.Fields(want)))
	if got != want {
		m.tb.Fatalf("polled %q, want %q", got, want)
	}
	return records
}

func (m sessionMember) acknowledge(want *kerr.Error, status kgo.AckStatus, records ...*kgo.Record) {
	m.tb.Helper()
	m.MarkAcks(status, records...)
	must(m.tb, m.FlushAcks(within(m.tb)))
	if err := <-m.results; (want == nil && err != nil) || (want != nil && fmt.Sprint(err) != want.Error()) {
		m.tb.Fatalf("%v: got %v, want %v", status, err, want)
	}
}

// simulateSession runs a test that depends on which records share a response, or on the time.
func simulateSession(t *testing.T, cfg client.GroupConfig, test func(*testing.T, sessionSite)) {
	t.Helper()
	simulate(t, func(t *testing.T) {
		s := startSessionSite(t, cfg)
		needVirtualTime(t, s.server)
		test(t, s)
	})
}

func TestShareSessionRenewalKeepsARecord(t *testing.T) {
	simulateSession(t, client.GroupConfig{AckWait: 2 * time.Second}, func(t *testing.T, s sessionSite) {
		s.push("renewed", "late")
		m := s.member()
		records := m.expect("renewed:1 late:1")
		if left := time.Until(records[0].AcquisitionDeadline()); left < time.Second || left > 2*time.Second {
			t.Errorf("the lock lasts %v, want the group's ack wait", left)
		}
		m.PauseFetchTopics("q")
		for range 5 {
			time.Sleep(1100 * time.Millisecond)
			m.acknowledge(nil, kgo.AckRenew, records[0])
		}
		m.acknowledge(kerr.InvalidRecordState, kgo.AckAccept, records[1])
		m.acknowledge(nil, kgo.AckAccept, records[0])
		m.ResumeFetchTopics("q")
		m.expect("late:2")
		s.expectGroup("1 acked, 1 failed, 1 held, 0 dead")
	})
}

func TestShareSessionSortsWhatPriorityAndKeysSelect(t *testing.T) {
	simulateSession(t, client.GroupConfig{OrderByKey: true}, func(t *testing.T, s sessionSite) {
		s.pushRecord(client.Record{Value: []byte("low")})
		s.pushRecord(client.Record{Value: []byte("delayed")}, client.Delay(20*time.Second), client.Priority(9))
		s.pushRecord(client.Record{Value: []byte("middle"), Key: []byte("k"), Headers: []client.Header{{Key: "h", Value: []byte("1")}}}, client.Priority(5))
		s.pushRecord(client.Record{Value: []byte("next"), Key: []byte("k")}, client.Priority(5))
		s.pushRecord(client.Record{Value: []byte("high"), Headers: []client.Header{{Key: "h", Value: []byte("2")}}}, client.Priority(9))
		pushed := time.Now()
		m := s.member(kgo.ShareMaxRecords(2))
		records := m.expect("middle:1 high:1")
		if r := records[0]; r.Offset != 2 || string(r.Key) != "k" || len(r.Headers) != 1 || string(r.Headers[0].Value) != "1" {
			t.Errorf("got %+v", r)
		}
		time.Sleep(time.Second) // the next fetch precedes the accept of the key's first record
		m.expect("low:1")
		m.expect("next:1")
		m.expect("delayed:1")
		if waited := time.Since(pushed); waited < 19*time.Second || waited > 21*time.Second {
			t.Errorf("the delayed record arrived after %v", waited)
		}
	})
}

// franz-go sends its next fetch before the application has accepted the records of the last one.
func TestShareSessionDeliversTheNextRecordOfAKeyPromptly(t *testing.T) {
	simulateSession(t, client.GroupConfig{OrderByKey: true}, func(t *testing.T, s sessionSite) {
		const n = 20
		for i := range n + 1 {
			s.pushRecord(client.Record{Key: []byte("k"), Value: fmt.Append(nil, i)})
		}
		m := s.member()
		record := m.expect("0:1")[0]
		began := time.Now()
		for i := range n {
			time.Sleep(time.Millisecond)
			record.Ack(kgo.AckAccept)
			record = m.expect(fmt.Sprint(i+1, ":1"))[0]
		}
		if each := time.Since(began) / n; each > 30*time.Millisecond {
			t.Errorf("each record took %v", each)
		}
	})
}

func TestShareSessionSettlesEachKindOfAcknowledgement(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSessionSite(t, client.GroupConfig{MaxAttempts: 10})
		s.push("a", "b", "c", "d", "e")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1 b:1 c:1 d:1 e:1", 5)
		const gap = 0
		m.expect("b:2 d:2", 5, rawAck(0, 3, kgo.AckAccept, kgo.AckRelease, kgo.AckReject, gap))
		s.expectGroup("1 acked, 3 failed, 3 held, 1 dead")

		m.close(rawAck(1, 1, kgo.AckAccept), rawAck(3, 3, kgo.AckRelease))
		m.expect("d:3 e:2", 5)
		m.epoch = 0 // a client replaces its session after an error of the protocol, not of a record
		m.expect("d:3 e:2", 5)
		s.expectGroup("2 acked, 5 failed, 2 held, 1 dead")
	})
}

func TestShareSessionDoesNotConfirmAnAcceptThatTheShardRefuses(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSessionSite(t, client.GroupConfig{AckWait: time.Hour})
		s.push("a")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1", 5)
		must(t, s.jobs.Group("g").Reset(within(t)))
		m.expect("ack:INVALID_RECORD_STATE", 0, rawAck(0, 0, kgo.AckAccept))
		m.expect("a:1", 5)
	})
}

func TestShareSessionSettlesNothingIfOneOffsetIsNotHeld(t *testing.T) {
	simulateSession(t, client.GroupConfig{AckWait: time.Hour}, func(_ *testing.T, s sessionSite) {
		s.push("a", "b", "c", "d")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1 b:1 c:1", 3)
		m.expect("ack:INVALID_RECORD_STATE", 0, rawAck(0, 3, kgo.AckAccept, kgo.AckReject, kgo.AckAccept, kgo.AckAccept))
		s.expectGroup("0 acked, 0 failed, 3 held, 0 dead")
		m.expect("", 0, rawAck(0, 0, kgo.AckAccept))

		// Clients do not repeat the acknowledgement. Its records neither wait for an hour nor lose an attempt.
		time.Sleep(6 * time.Second)
		m.expect("b:1 c:1 d:1", 5)
		s.expectGroup("1 acked, 0 failed, 3 held, 0 dead")
	})
}

// The session learns only from the shard that the first lock has expired.
func TestShareSessionSettlesNothingIfOneLockHasExpired(t *testing.T) {
	simulateSession(t, client.GroupConfig{AckWait: 4 * time.Second}, func(_ *testing.T, s sessionSite) {
		s.push("a", "b")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1", 1)
		time.Sleep(2500 * time.Millisecond)
		m.expect("b:1", 1)
		time.Sleep(2500 * time.Millisecond)
		m.expect("ack:INVALID_RECORD_STATE", 0, rawAck(0, 1, kgo.AckAccept))
		s.expectGroup("0 acked, 1 failed, 1 held, 0 dead")
		time.Sleep(2500 * time.Millisecond)
		m.expect("a:2 b:1", 2)
	})
}

func TestShareSessionCountsNoAttemptInReadOnlyMode(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		s.push("a", "b")
		m := s.member()
		records := m.expect("a:1 b:1")
		s.makeReadOnly()
		m.acknowledge(kerr.NotLeaderForPartition, kgo.AckAccept, records...)
		joining := s.dial().rawShare("joins", "q")
		p := joining.call(2, joining.request(5)).(*kmsg.ShareFetchResponse).Topics[0].Partitions[0]
		expectCode(t, "join", p.ErrorCode, kerr.NotLeaderForPartition)
		expectNewSite(t, "ShareFetch", p.ErrorMessage)
		if p.CurrentLeader.LeaderID != -1 {
			t.Errorf("the response names broker %d as the leader", p.CurrentLeader.LeaderID)
		}
		time.Sleep(40 * time.Second)
		must(t, s.control.LiftReadOnly(within(t)))
		m.acknowledge(nil, kgo.AckAccept, m.expect("a:1 b:1")...)
		s.expectGroup("2 acked, 0 failed, 0 held, 0 dead")
	})
}

func TestShareSessionCountsNoAttemptAtAShutdown(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(_ *testing.T, s sessionSite) {
		s.push("a")
		s.dial().rawShare("before", "q").expect("a:1", 5)
		s.node.Restart()
		s.dial().rawShare("after", "q").expect("a:1", 5)
	})
}

func TestShareSessionHoldsOnlyWhatItsFetchesAskFor(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		other := s.withSessionQueue("other", client.GroupConfig{})
		m := s.dial().rawShare("m", "q", "other")
		m.expect("", 1)
		s.push("a", "b")
		other.push("x", "y")
		s.expectGroup("0 acked, 0 failed, 0 held, 0 dead")

		// Each topic has credit for one record, and the topics alternate in keeping it.
		got := m.exchange(m.request(1)) + " " + m.exchange(m.request(1))
		if got != "a:1 x:1" && got != "x:1 a:1" {
			t.Fatalf("got %q, want one record of each topic", got)
		}
		s.expectGroup("0 acked, 0 failed, 1 held, 0 dead")
		other.expectGroup("0 acked, 0 failed, 1 held, 0 dead")

		forget := m.request(5)
		forget.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: m.topics[0], Partitions: []int32{0}}}
		if got := m.exchange(forget); got != "y:1" {
			t.Fatalf("without the first topic: got %q", got)
		}
		m.expect("", 0, rawAck(0, 0, kgo.AckAccept))
		s.expectGroup("1 acked, 0 failed, 0 held, 0 dead")

		s.push(strings.Repeat("c", 5000), strings.Repeat("d", 5000), "e")
		for _, want := range []string{"b:1", "cccccccc:1", "dddddddd:1", "e:1"} {
			r := m.request(10)
			r.MaxBytes, r.MaxWaitMillis = 1000, 0
			if got := m.exchange(r); got != want {
				t.Fatalf("with a limit of bytes: got %q, want %q", got, want)
			}
		}
		s.expectGroup("1 acked, 0 failed, 4 held, 0 dead")
	})
}

func TestShareSessionGivesTheCreditOfIdleTopicsToTheOthers(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		topics := []string{"q"}
		for i := range 19 {
			topics = append(topics, fmt.Sprint("idle", i))
			s.withSessionQueue(topics[i+1], client.GroupConfig{})
		}
		s.pushNumbers("q", 1500)
		m := s.javaMember(javaConfig{group: "g", topics: topics, maxRecords: 500})
		for range 3 {
			if got := len(m.poll(patience)); got != 500 {
				t.Errorf("polled %d records, want 500", got)
			}
		}
	})
}

func TestShareSessionAcceptsDeletedRecords(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		s.pushNumbers("q", 30)
		m := s.dial().rawShare("m", "q")
		if got := len(strings.Fields(m.exchange(m.request(30)))); got != 30 {
			t.Fatalf("got %d records, want 30", got)
		}
		expectCode(t, "delete records", s.dial().deleteRecords("q", 10).ErrorCode, nil)
		m.expect("", 0, rawAck(0, 0, kgo.AckAccept)) // one record needs no extension
		m.expect("", 0, rawAck(1, 29, kgo.AckAccept))
		s.expectGroup("20 acked, 0 failed, 0 held, 0 dead")
	})
}

func TestShareSessionResumesBelowItsLimitOfClaims(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		const limit = 10_000
		backlog := make([]*kgo.Record, limit+5)
		for i := range backlog {
			backlog[i] = &kgo.Record{Topic: "q", Value: []byte("v")}
		}
		must(t, s.franz(kgo.ProducerBatchCompression(kgo.NoCompression())).ProduceSync(within(t), backlog...).FirstErr())
		m := s.dial().rawShare("m", "q")
		if got := len(strings.Fields(m.exchange(m.request(2 * limit)))); got != limit {
			t.Fatalf("got %d records, want %d", got, limit)
		}
		m.expect("", 10)
		var alternating []rawShareAck // more runs than one settlement may have
		for offset := int64(0); offset < limit; offset += 2 {
			alternating = append(alternating, rawAck(offset, offset, kgo.AckAccept))
		}
		m.expect("v:1 v:1 v:1 v:1 v:1", 10, alternating...)
		s.expectGroup("5000 acked, 0 failed, 5005 held, 0 dead")
	})
}

func TestShareSessionFollowsChangesOfItsGroup(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		g, m := s.jobs.Group("g"), s.dial().rawShare("m", "q")
		s.push("a")
		m.expect("a:1", 5)
		must(t, g.Update(within(t), client.GroupConfig{AckWait: 3 * time.Second}))
		time.Sleep(6 * time.Second)
		s.push("b")
		m.expect("b:1", 5)
		m.expect("", 0, rawAck(0, 0, kgo.AckAccept)) // its lock is as long as the member was told
		time.Sleep(4 * time.Second)
		m.expect("b:2", 5)

		must(t, g.Delete(within(t)))
		m.expect("ack:INVALID_RECORD_STATE UNKNOWN_SERVER_ERROR", 5, rawAck(1, 1, kgo.AckAccept))
		if _, err := g.Info(within(t)); err == nil {
			t.Error("the session has created the group again")
		}
	})
}

func TestShareSessionOfAFormerMemberDoesNotBlockAdministration(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		s.push("a", "b")
		g := s.shareGroup("g")
		m := s.javaMember(javaConfig{group: "g", topics: []string{"q"}, maxRecords: 1})
		if len(m.poll(patience)) != 1 {
			t.Fatal("the member got no record")
		}
		expectCode(t, "seek with a member", g.seek("q", 0, 1), kerr.NonEmptyGroup)
		m.unsubscribe()
		g.expectListed("g:share:Empty")
		expectCode(t, "seek", g.seek("q", 0, 1), nil)
		g.expectOffsets("q/0:1+1")
		expectCode(t, "delete", g.delete(), nil)
	})
}

func TestShareSessionAnswersARepeatedPartitionOnce(t *testing.T) {
	simulateSession(t, client.GroupConfig{}, func(t *testing.T, s sessionSite) {
		s.push("a", "b")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1", 1)
		r := m.request(1, rawAck(0, 0, kgo.AckAccept))
		r.Topics = append(m.request(1).Topics, r.Topics...)
		topics := m.call(1, r).(*kmsg.ShareFetchResponse).Topics
		if len(topics) != 1 || len(topics[0].Partitions) != 1 || len(topics[0].Partitions[0].AcquiredRecords) != 1 {
			t.Errorf("got %+v", topics)
		}
		s.expectGroup("1 acked, 0 failed, 1 held, 0 dead")
	})
}

func TestShareSessionLastsAsLongAsItsGrant(t *testing.T) {
	simulate(t, func(t *testing.T) {
		site := startNode(t, local.KafkaTLS)
		needVirtualTime(t, site)
		s := site.withSessionQueue("q", client.GroupConfig{AckWait: time.Hour})
		s.withSessionQueue("other", client.GroupConfig{})
		s.push("a", "b")
		admin := s.dial()
		expectCode(t, "login", admin.login(defaultUser, s.context.APIKey), nil)
		topics := admin.rawShare("admin", "q").topics // some of the keys cannot look it up
		as := func(name string, grants ...token.Grant) *rawShare {
			c := s.dial()
			expectCode(t, "login", c.login(defaultUser, s.newKey(name, grants...)), nil)
			return &rawShare{socket: c, topics: topics, member: name}
		}
		someKeys := grant("q", token.Consume)
		someKeys.Keys = []string{"a/#"}
		as("reader", grant("q", token.Subscribe)).expect("GROUP_AUTHORIZATION_FAILED", 1)
		as("elsewhere", grant("q", token.Subscribe), grant("other", token.Consume)).expect("TOPIC_AUTHORIZATION_FAILED", 1)
		as("some-keys", someKeys, grant("other", token.Consume)).expect("TOPIC_AUTHORIZATION_FAILED", 1)

		m := as("worker", grant("q", token.Consume))
		m.expect("a:1 b:1", 2)
		for range 4 { // longer than a token lasts
			time.Sleep(5 * time.Minute)
			m.expect("", 1)
		}
		m.expect("", 0, rawAck(0, 0, kgo.AckAccept))
		must(t, site.control.Tenancy().Keys("default").Delete(within(t), "worker", 0))
		m.expectClosed()
		s.expectGroup("1 acked, 0 failed, 0 held, 0 dead")
	})
}
