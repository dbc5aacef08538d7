// SPDX-License-Identifier: Apache-2.0

//go:build unix

package kafka

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// kcatMember is a member of the group "g" that reads the topic "t", and that a test can pause.
type kcatMember struct {
	tb      testing.TB
	process *os.Process
	seen    sync.Map // of the values
}

func (s *server) startKcatMember() *kcatMember {
	s.tb.Helper()
	cmd := s.kcat("-G", "g", "-u", "-q", "-E", "-X", "auto.offset.reset=earliest", "-X", "auto.commit.interval.ms=100",
		"-X", "session.timeout.ms=240000", "-X", "heartbeat.interval.ms=200", "-X", "reconnect.backoff.max.ms=200", "t")
	out, err := cmd.StdoutPipe()
	must(s.tb, err)
	must(s.tb, cmd.Start())
	m := &kcatMember{tb: s.tb, process: cmd.Process}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			m.seen.Store(lines.Text(), true)
		}
	})
	s.tb.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		reading.Wait()
		_ = cmd.Wait() // reports the kill
	})
	return m
}

func (m *kcatMember) signal(s syscall.Signal) {
	m.tb.Helper()
	must(m.tb, m.process.Signal(s))
}

// await waits until the member has printed the values from to to-1.
func (m *kcatMember) await(from, to int) {
	m.tb.Helper()
	for i := from; i < to; i++ {
		eventually(m.tb, fmt.Sprint("kcat prints ", i), func() bool {
			_, ok := m.seen.Load(strconv.Itoa(i))
			return ok
		})
	}
}

// appendValues produces the values from to to-1 to the topic "t", which has one partition.
func (s *server) appendValues(from, to int) {
	s.tb.Helper()
	var records []*kgo.Record
	for i := from; i < to; i++ {
		records = append(records, kgo.StringRecord(strconv.Itoa(i)))
	}
	c := s.franz(kgo.DefaultProduceTopic("t"))
	defer c.Close()
	must(s.tb, c.ProduceSync(within(s.tb), records...).FirstErr())
}

func (g *groupClient) awaitOffset(want int64) {
	g.tb.Helper()
	eventually(g.tb, fmt.Sprint("the group commits ", want), func() bool { return g.offsets()["t/0"] == want })
}

// joinAndAssign makes the client the only member, and assigns it partition 0 of the topic.
func (g *groupClient) joinAndAssign(topic string) {
	g.tb.Helper()
	g.assignment = (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0}}}}).AppendTo(nil)
	g.join(topic)
}

func (g *groupClient) heartbeat() int16 {
	g.tb.Helper()
	return ask[*kmsg.HeartbeatResponse](g, g.heartbeatRequest()).ErrorCode
}

func TestPausedMemberReadsAllOfATopicThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	s.createTopic("t", 1)
	s.appendValues(0, 20)
	m, g, raw := s.startKcatMember(), s.group("g"), s.group("raw")
	g.awaitOffset(20)
	raw.joinAndAssign("t")
	m.signal(syscall.SIGSTOP)

	must(t, s.control.Logs(control.PresetStream).Delete(within(t), "default", "default", "t", 0))
	s.createTopic("t", 1)
	s.appendValues(100, 150)
	// The next coordinator has only the stored history, and kcat's connections are gone.
	coordinator := g.coordinatorOf(c)
	c.Kill(coordinator)
	c.Start(coordinator)
	m.signal(syscall.SIGCONT)
	m.await(100, 150)
	g.awaitOffset(50)

	eventually(t, "the old position is refused", func() bool { return raw.commit("t", 0, 20) == kerr.UnknownMemberID.Code })
	raw.expectOffsets("")
}

func TestRestartKeepsTheMembersOfACompactedTopicAndRaisesItsEpoch(t *testing.T) {
	simulate(t, testRestartKeepsTheMembersOfACompactedTopicAndRaisesItsEpoch)
}

func testRestartKeepsTheMembersOfACompactedTopicAndRaisesItsEpoch(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 4, "cleanup.policy", "compact")
	g, before := s.group("g"), s.dial().leaderEpoch()
	g.joinAndAssign("t")
	expectCode(t, "commit", g.commit("t", 0, 0), nil)
	s.node.Stop()
	time.Sleep(time.Second) // two ticks of an epoch
	s.node.StartAgain()
	g.kgo = s.group("").kgo
	expectCode(t, "commit after the restart", g.commit("t", 0, 0), nil)
	expectCode(t, "heartbeat after the restart", g.heartbeat(), nil)
	eventually(t, "the epoch rises", func() bool { return s.dial().leaderEpoch() > before })
}

func TestPausedMemberResumesFromTheRestoredCommit(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.appendValues(0, 100)
	m, g, raw := s.startKcatMember(), s.group("g"), s.group("raw")
	g.awaitOffset(100)
	raw.join("t")
	dir := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", dir)
	s.appendValues(100, 130)
	g.awaitOffset(130)
	m.signal(syscall.SIGSTOP)

	s.node.Stop()
	must(t, os.RemoveAll(s.node.Dir()))
	operator.Run(t, s.context, 0, "restore", dir, "--data", s.node.Dir())
	s.node.StartAgain()
	raw.kgo = s.group("").kgo // the node has another id
	expectCode(t, "heartbeat in the old generation", raw.heartbeat(), kerr.UnknownMemberID)
	s.appendValues(200, 250)
	m.signal(syscall.SIGCONT)
	m.await(200, 250)
}

func TestForcedPromotionRemovesMembersAndRewindsTheirCommit(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	topic := c.Create(control.PresetStream, control.LogSpec{Name: "t", Shards: new(1), Replicas: new(1)})
	s.appendValues(0, 30)
	holder := c.Leader("t", 0)
	// The groups' shards keep their majority, and other brokers coordinate.
	g := s.group("g")
	for i := 0; g.coordinatorOf(c) == holder; i++ {
		g.name = fmt.Sprint("g", i)
	}
	g.joinAndAssign("t")
	expectCode(t, "commit", g.commit("t", 0, 30), nil)
	s.awaitGroupShards(func(d control.ShardDocument) bool { return len(d.Replicas) == 3 })

	coordinator := g.coordinatorOf(c)
	target := slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == coordinator || b == holder })[0]
	c.Kill(holder)
	eventually(t, "the shard restarts empty", func() bool {
		p, _ := s.control.PromoteShard(within(t), topic.Tenant, topic.Namespace, "t", 0, control.PromoteRequest{Node: target, Force: true})
		return p.Applied && strings.Contains(p.Loses, "all records")
	})
	c.Await("t", local.Online)
	s.appendValues(100, 150)
	eventually(t, "the member is removed", func() bool { return g.heartbeat() == kerr.UnknownMemberID.Code })
	g.joinAndAssign("t")
	r := ask[*kmsg.OffsetFetchResponse](g, g.fetchRequest("t"))
	if p := r.Topics[0].Partitions[0]; r.ErrorCode != 0 || p.Offset != 0 {
		t.Errorf("the group resumes at %+v, with code %d", p, r.ErrorCode)
	}
	g.expectOffsets("t/0:0")
}
