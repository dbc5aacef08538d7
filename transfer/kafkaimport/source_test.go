// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"margay.dev/transfer/kafkaimport"
)

func (r *rig) recreate(topic string, values ...string) {
	noError(r.t, r.fake.DeleteTopic(topic))
	noError(r.t, r.fake.CreateTopic(topic, 1, nil))
	r.source.produce(topic, values...)
}

func (r *rig) problem(topic string) string {
	return got(r.importer().Status(r.t.Context(), only(topic)))(r.t).Topics[0].Problem
}

func TestRecreatedTopicStopsUntilItsCopyIsDeleted(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b")
		r.start("*")
		r.awaitEnd("t", 2)
		r.source.commit("g", "t", 1)
		r.recreate("t", "a", "b", "c")
		r.awaitReport("t: stopped: the source has deleted the topic and created it again")
		contains(r.t, r.problem("t"), "created it again")
		r.source.commit("g", "t", 2)
		contains(r.t, got(r.importer().Move(r.t.Context(), only("g"), false))(r.t), "created it again")
		same(r.t, r.target.end("t", 0), 2)
		r.source.produce("other", "x")
		r.awaitEnd("other", 1)

		r.target.deleteTopic("t")
		r.awaitEnd("t", 3)
	}, kfake.SeedTopics(1, "t", "other"))
}

// Without topic ids, a topic that is created again looks like one that an unclean election has truncated.
func TestTruncationStopsATopic(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b", "c")
		noError(r.t, r.copyOnce("t"))
		r.recreate("t", "a")
		contains(r.t, r.copyOnce("t", accepting), "has stopped")
		r.awaitReport("the source has truncated t/0: it ends at offset 1, and the copy at 3")

		r.source.produce("t", "x", "y", "z")
		contains(r.t, r.copyOnce("t", accepting), "has stopped")
		r.awaitReport("truncated or replaced t/0")
		contains(r.t, got(r.importer(impatient).Finish(r.t.Context(), only("t")))(r.t), "truncated or replaced t/0")
		same(r.t, brief(r.target.read("t", 0, 2)), "[0:a 1:b 2:c]")
		same(r.t, got(r.importer().Verify(r.t.Context(), only(), new(atomic.Int64)))(r.t), "[{t 0 3 1 false false offset 0 of t/0 has different records}]")
	}, kfake.SeedTopics(1, "t"), kfake.MaxVersions(kversion.V2_7_0()))
}

func TestLeaderEpochRevealsATruncation(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b")
		r.start("t")
		r.awaitEnd("t", 2)
		r.fake.ControlKey(kmsg.OffsetForLeaderEpoch.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
			response := request.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
			response.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{{EndOffset: 1}}}}
			return response, nil, true
		})
		noError(r.t, r.fake.MoveTopicPartition("t", 0, 1-r.fake.LeaderFor("t", 0)))
		r.awaitReport("t: stopped: the source has truncated t/0 at offset 1")
	}, kfake.SeedTopics(1, "t"))
}

func TestDeletedRecordsStopATopicUntilTheLossIsAccepted(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b")
		noError(r.t, r.fake.DeleteRecords("t", 0, 2))
		noError(r.t, r.copyOnce("t"))
		same(r.t, []int64{r.target.start("t", 0), r.target.end("t", 0)}, "[2 2]")
		r.source.produce("t", "c")
		noError(r.t, r.copyOnce("t"))

		r.source.produce("t", "d", "e", "f")
		noError(r.t, r.fake.DeleteRecords("t", 0, 5))
		contains(r.t, r.copyOnce("t"), "has stopped")
		contains(r.t, r.problem("t"), "deleted offsets 3 to 4 of t/0 before they were copied")
		contains(r.t, r.verify("t").Problem, "stopped: the source deleted offsets 3 to 4")
		same(r.t, brief(r.target.read("t", 0, 2)), "[2:c]")

		noError(r.t, r.copyOnce("t", accepting))
		r.awaitReport("accepted loss: the source deleted offsets 3 to 4")
		same(r.t, brief(r.target.read("t", 0, 5)), "[5:f]")
	}, kfake.SeedTopics(1, "t"))
}

// Offset 0 is also where a copy ends that has not begun, and to which the source's deleted records mean nothing.
func TestEmptyPartitionsAreOwedAllRecords(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		noError(r.t, r.copyOnce("t"))
		r.source.produce("t", "a", "b")
		same(r.t, got(r.importer().Status(r.t.Context(), only()))(r.t).Topics, "[{t 1 2 false }]")
		same(r.t, r.target.end("t", 0), 0) // the probe has stored nothing

		r.source.grow("t", 2)
		noError(r.t, r.source.client().ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Partition: 1}).FirstErr())
		same(r.t, got(r.importer().Status(r.t.Context(), only()))(r.t).Topics, "[{t 1 3 false }]")
		same(r.t, r.verify("t"), "{t 0 0 3 false false }")

		noError(r.t, r.fake.DeleteRecords("t", 0, 1))
		contains(r.t, r.copyOnce("t"), "has stopped")
		contains(r.t, r.problem("t"), "deleted offsets 0 to 0 of t/0 before they were copied")
	}, kfake.SeedTopics(1, "t"))
}

func TestRefusedRecordStopsATopicUntilTheLossIsAccepted(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		noError(r.t, r.fake.CreateTopic("t", 1, nil))
		r.source.produce("t", "a", "b")
		huge := &kgo.Record{Topic: "t", Headers: make([]kgo.RecordHeader, 70_000)}
		noError(r.t, r.source.admin.ProduceSync(r.t.Context(), huge).FirstErr())
		r.source.produce("t", "c")
		contains(r.t, r.copyOnce("t"), "has stopped")
		r.awaitReport("Margay refuses the record at offset 2 of t/0")
		const refused = "Margay refuses the record at offset 2 of t/0: 70000 headers"
		contains(r.t, r.problem("t"), refused)
		contains(r.t, r.verify("t").Problem, refused)
		contains(r.t, got(r.importer().Finish(r.t.Context(), only("t")))(r.t), refused)
		same(r.t, got(r.importer(accepting).Status(r.t.Context(), only()))(r.t).Topics, "[{t 1 2 false }]")
		same(r.t, r.target.end("t", 0), 2)

		noError(r.t, r.copyOnce("t", accepting))
		same(r.t, brief(r.target.read("t", 0, 3)), "[0:a 1:b 3:c]")
		same(r.t, got(r.importer().Verify(r.t.Context(), only(), new(atomic.Int64)))(r.t), "[{t 3 1 0 false false offset 2 of t/0 has a record only in the source}]")
	})
}

func TestFullDiskIsReported(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a")
		producer := r.source.client(kgo.TransactionalID("x")) // the copy will end in a long skip
		noError(r.t, producer.BeginTransaction())
		for range 2000 {
			producer.Produce(ctx, &kgo.Record{Topic: "t"}, nil)
		}
		noError(r.t, producer.Flush(ctx))
		noError(r.t, producer.EndTransaction(ctx, kgo.TryAbort))
		r.start("t")
		r.awaitEnd("t", 2002)
		time.Sleep(5 * time.Second)

		r.entry.Disk().SetCapacity(4 << 10)
		r.source.produce("t", "b") // the broker measures its disk after a write
		time.Sleep(5 * time.Second)
		began := time.Now()
		r.source.produce("t", "c")
		r.awaitReport("storage is full")
		contains(r.t, r.problem("t"), "Margay cannot store records in t/0: storage is full")
		contains(r.t, got(r.importer().Finish(ctx, only("t")))(r.t), "storage is full")
		if took := time.Since(began); took > 8*time.Second {
			r.t.Errorf("the three reports took %v", took)
		}
		r.entry.Disk().SetCapacity(0)
		r.awaitEnd("t", 2004)
		same(r.t, r.problem("t"), "")
	}, kfake.SeedTopics(1, "t"))
}

func TestCompactedTopics(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		noError(r.t, r.fake.CreateTopic("t", 1, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "1"}))
		r.source.produce("t", "a", "b", "a")
		noError(r.t, r.copyOnce("t"))
		noError(r.t, r.source.admin.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Key: []byte("b")}).FirstErr())
		r.source.produce("t", "c", "d")
		for range 2 { // the tombstone expires unread
			time.Sleep(time.Second)
			r.fake.Compact()
		}
		noError(r.t, r.copyOnce("t"))
		same(r.t, got(r.importer().Verify(r.t.Context(), only(), new(atomic.Int64)))(r.t), "[{t 3 1 0 false false offset 1 of t/0 has a record only in Margay}]")

		r.source.grow("t", 2)
		contains(r.t, r.copyOnce("t"), "has stopped")
		r.awaitReport("a compacted topic cannot grow")
	})
}

func TestLostSource(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("deleted", "a")
		r.source.produce("lost", "a", "b")
		r.source.commit("g", "lost", 1)
		run := r.start("*")
		eventually(r.t, "the commit", func() bool { return r.reported("lost: created") && r.target.committed("g", "lost") == "at 1" })
		noError(r.t, r.fake.DeleteTopic("deleted"))
		r.awaitReport("deleted: stopped: the source does not have the topic")
		contains(r.t, got(r.importer().Finish(r.t.Context(), only("deleted")))(r.t), "finish --force")

		r.fake.Close()
		r.awaitReport("retrying")
		same(r.t, got(r.importer().Force(r.t.Context(), only("*")))(r.t), "[{deleted false } {lost false }]")
		r.awaitReport("lost: it has no retention")
		r.target.produce("lost", "c")
		same(r.t, brief(r.target.read("lost", 0, 2)), "[0:a 1:b 2:c]")
		same(r.t, brief(r.target.read("deleted", 0, 0)), "[0:a]")
		contains(r.t, run.kill(), "the import of deleted has stopped")
	}, kfake.SeedTopics(1, "deleted", "lost"))
}

func TestLagIsUnknownWithoutTheSource(t *testing.T) {
	for name, lose := range map[string]func(*rig){
		"down":    func(r *rig) { r.fake.Close() },
		"refuses": func(r *rig) { r.failRequests(kerr.SaslAuthenticationFailed) },
		"hangs":   func(r *rig) { r.failRequests(nil) },
		"hides the topic": func(r *rig) {
			noError(r.t, r.fake.DeleteTopic("t"))
			same(r.t, got(r.importer().Status(r.t.Context(), only()))(r.t).Topics[0].LagUnknown, true)
			same(r.t, r.verify("t").LagUnknown, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, 1, func(r *rig) {
				run := r.importer().NewRun(kafkaimport.RunOptions{Topics: only("t")})
				same(r.t, run.Progress().LagUnknown, true)
				ctx, cancel := context.WithCancel(r.t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer cancel()
				running.Go(func() { run.Copy(ctx) })
				time.Sleep(30 * time.Second)
				same(r.t, run.Progress().LagUnknown, false)
				lose(r)
				time.Sleep(11 * time.Second)
				same(r.t, run.Progress().LagUnknown, true)
				if status, err := r.importer(impatient).Status(ctx, only()); err == nil && !status.Topics[0].LagUnknown {
					r.t.Errorf("the status has a lag: %+v", status)
				}
			}, kfake.SeedTopics(1, "t"))
		})
	}
}

// failRequests makes the source close the connection of each request, or never respond if cause is nil.
func (r *rig) failRequests(cause error) {
	r.fake.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		r.fake.KeepControl()
		return nil, cause, true
	})
}

func TestCommitsAreNeverOverwrittenAfterAMove(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a", "b", "c", "d")
		r.source.commit("g", "t", 1)
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.target.committed("g", "t"), "at 1")
		r.source.produce("t", "e", "f")
		r.source.commit("g", "t", 5)
		contains(r.t, got(r.importer(impatient).Move(ctx, only("g"), false))(r.t), "offset 5 in t/0 has not been imported yet")

		r.start("t")
		r.awaitEnd("t", 6)
		contains(r.t, got(r.importer(impatient).Finish(ctx, only("t")))(r.t), "the offset of group g in t/0 has not been copied")
		r.source.commit("g", "elsewhere", 0)
		contains(r.t, got(r.importer().Move(ctx, only("g"), false))(r.t), "elsewhere, which is not being imported")
		same(r.t, got(r.importer().Move(ctx, only("g"), true))(r.t), "[{g 1 false }]")
		same(r.t, r.target.committed("g", "t"), "at 5")

		r.target.commit("g", "t", 6)
		time.Sleep(7 * time.Second)
		r.source.commit("g", "t", 4) // a forgotten consumer
		time.Sleep(7 * time.Second)
		same(r.t, r.target.committed("g", "t"), "at 6")
	}, kfake.SeedTopics(1, "t", "elsewhere"))
}

func TestCutOverWaitsForMembersProducersAndTransactions(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		finish := func() any { return got(r.importer(impatient).Finish(ctx, only("t")))(r.t) }
		r.source.produce("t", "a")
		r.start("t")
		r.awaitEnd("t", 1)
		for _, protocol := range [][]kgo.Opt{nil, {kgo.ServerSideBalancer()}} {
			name := fmt.Sprint("g", len(protocol))
			member := r.source.client(append(protocol, kgo.ConsumerGroup(name), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())...)
			noError(r.t, member.PollFetches(ctx).Err())
			contains(r.t, finish(), "group "+name+" has members in the source")
			contains(r.t, got(r.importer(impatient).Move(ctx, only(name), false))(r.t), "1 member in the source")
			member.Close()
		}

		producer := r.source.client(kgo.TransactionalID("x"))
		noError(r.t, producer.BeginTransaction())
		noError(r.t, producer.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
		contains(r.t, finish(), "a transaction is open in t/0")
		noError(r.t, producer.EndTransaction(ctx, kgo.TryAbort))
		r.awaitEnd("t", 3)

		var writing sync.WaitGroup
		writing.Go(func() {
			time.Sleep(8300 * time.Millisecond)
			r.source.produce("t", "b")
		})
		if problem := fmt.Sprint(finish()); !strings.Contains(problem, "still changes") && !strings.Contains(problem, "behind") {
			r.t.Errorf("a write during the rest: %s", problem)
		}
		writing.Wait()
		same(r.t, finish(), "[{t false }]")
		same(r.t, brief(r.target.read("t", 0, 3)), "[0:a 3:b]")
	}, kfake.SeedTopics(1, "t"))
}

func TestSourceIsOnlyRead(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		noError(r.t, r.fake.CreateTopic("t", 1, map[string]string{"unclean.leader.election.enable": "true", "max.message.bytes": "5000"}))
		r.source.produce("t", "a", "b")
		r.source.commit("g", "t", 1)
		r.fake.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
			switch kmsg.Key(request.Key()) {
			case kmsg.ApiVersions, kmsg.Fetch, kmsg.ListOffsets, kmsg.FindCoordinator, kmsg.OffsetFetch, kmsg.ListGroups,
				kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.DescribeConfigs, kmsg.DescribeLogDirs:
			default:
				if m, ok := request.(*kmsg.MetadataRequest); !ok || m.AllowAutoTopicCreation {
					r.t.Errorf("the source got %T %+v", request, request)
				}
			}
			return nil, nil, false
		})
		contains(r.t, r.copyOnce("misspelled"), `no topic of the source matches "misspelled"`)
		plan := got(r.importer().Plan(ctx, kafkaimport.RunOptions{Topics: only("*")}))(r.t)[0]
		same(r.t, []any{plan.Action, plan.Offsets, plan.Bytes > 100, plan.Groups, plan.Configs["max.message.bytes"]}, "[create 2 true [g] 5000]")
		contains(r.t, plan.Refused, "unclean.leader.election.enable true")
		same(r.t, r.target.end("t", 0), -1)

		noError(r.t, r.copyOnce("t"))
		r.awaitReport("t: unclean.leader.election.enable=true is not copied")
		same(r.t, r.target.config("t", "max.message.bytes"), "5000")
		same(r.t, got(r.importer().Status(ctx, only()))(r.t), "{[{t 1 0 false }] [{g [t] 0 0 0 false }] []}")
		same(r.t, got(r.importer().Move(ctx, only("*"), false))(r.t), "[{g 1 false }]")
		same(r.t, got(r.importer().Finish(ctx, only("t")))(r.t), "[{t false }]")

		swapped := func(c *kafkaimport.Config) { c.Target = c.Source }
		contains(r.t, r.copyOnce("t", swapped), "the same cluster")
	}, kfake.AllowAutoTopicCreation())
}

func TestRateLimitAndTwoImporters(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		producer := r.source.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		for i := range 40 {
			record := &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: bytes.Repeat([]byte{byte(i)}, 10_000)}
			noError(r.t, producer.ProduceSync(r.t.Context(), record).FirstErr())
		}
		limited := func(c *kafkaimport.Config) { c.BytesPerSecond = 40_000 }
		ctx, cancel := context.WithTimeout(r.t.Context(), 4*time.Second)
		defer cancel()
		run := r.importer(limited).NewRun(kafkaimport.RunOptions{Topics: only("t")})
		noError(r.t, run.Copy(ctx))
		if p := run.Progress(); p.Records < 8 || p.Records > 20 || p.Lag != 40-p.Records {
			r.t.Errorf("after 4 s at 4 records per second: %+v", p)
		}

		var both sync.WaitGroup
		for range 2 {
			run := r.importer(limited).NewRun(kafkaimport.RunOptions{Topics: only("t"), Once: true})
			both.Go(func() { same(r.t, run.Copy(r.t.Context()), nil) })
		}
		both.Wait()
		same(r.t, got(r.importer().Verify(r.t.Context(), only(), new(atomic.Int64)))(r.t), "[{t 40 0 0 false false }]")
	}, kfake.SeedTopics(2, "t"))
}
