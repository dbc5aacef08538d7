// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/transfer/kafkaimport"
	"margay.dev/wire/control"
)

// sizeLimited are the configs of a topic that keeps 1 MiB in each partition.
func sizeLimited() map[string]string {
	return map[string]string{"retention.bytes": "1048576", "segment.bytes": "131072", "retention.ms": "-1"}
}

// produceBulky writes 25 transactions that take a tenth of a MiB in the source. They take 2.4 MiB in Margay, which
// does not compress keys.
func (s side) produceBulky(topic string) {
	ctx, key := s.t.Context(), bytes.Repeat([]byte("k"), 1000)
	producer := s.client(kgo.TransactionalID(topic))
	defer producer.Close()
	for range 25 {
		all := make([]*kgo.Record, 100)
		for i := range all {
			all[i] = &kgo.Record{Topic: topic, Key: key, Value: []byte("v")}
		}
		noError(s.t, producer.BeginTransaction())
		noError(s.t, producer.ProduceSync(ctx, all...).FirstErr())
		noError(s.t, producer.EndTransaction(ctx, kgo.TryCommit))
	}
}

func (s side) setConfig(topic, name, value string) {
	request := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	noError(s.t, kerr.ErrorForCode(got(request.RequestWith(s.t.Context(), s.admin))(s.t).Resources[0].ErrorCode))
}

func (s side) trim(topic string, offset int64) {
	request := &kmsg.DeleteRecordsRequest{TimeoutMillis: 5000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}},
	}}}
	noError(s.t, kerr.ErrorForCode(got(request.RequestWith(s.t.Context(), s.admin))(s.t).Topics[0].Partitions[0].ErrorCode))
}

// size returns the bytes of partition 0.
func (s side) size(topic string) int64 {
	request := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	return got(request.RequestWith(s.t.Context(), s.admin))(s.t).Dirs[0].Topics[0].Partitions[0].Size
}

// finish returns the problem of a topic's cut-over.
func (r *rig) finish(topic string, edits ...func(*kafkaimport.Config)) string {
	r.t.Helper()
	return got(r.importer(edits...).Finish(r.t.Context(), only(topic)))(r.t)[0].Problem
}

func TestSizeLimitDeletesNothingAtTheCutOver(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		for _, topic := range []string{"large", "forced", "chosen", "small"} {
			noError(r.t, r.fake.CreateTopic(topic, 1, sizeLimited()))
			if topic != "small" {
				r.source.produceBulky(topic)
			}
		}
		noError(r.t, r.copyOnceAs("chosen", choosing("retention.bytes", "1048576")))
		noError(r.t, r.copyOnce("*"))
		same(r.t, r.finish("large")+r.finish("small"), "")
		same(r.t, got(r.importer().Force(r.t.Context(), only("forced")))(r.t)[0].Problem, "")
		contains(r.t, r.problem("chosen"), "the chosen retention.bytes=1048576 would delete")
		contains(r.t, r.finish("chosen"), "--accept-loss chosen")
		time.Sleep(2 * time.Minute)
		same(r.t, []int64{r.target.start("large", 0), r.target.start("forced", 0), r.target.start("chosen", 0)}, "[0 0 0]")
		same(r.t, r.reported("large: gets retention.bytes=4194304 instead of 1048576"), true)
		same(r.t, r.target.config("small", "retention.bytes"), "1048576")

		same(r.t, r.finish("chosen", accepting), "")
		eventually(r.t, "the chosen limit to apply", func() bool { return r.target.start("chosen", 0) > 0 })
	})
}

func TestSizeLimitLeavesSpaceForNewRecords(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		configs := sizeLimited()
		configs["retention.bytes"] = "3145728" // the copy just fits
		noError(r.t, r.fake.CreateTopic("t", 1, configs))
		r.source.produceBulky("t")
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.finish("t"), "")
		for _, s := range []side{r.source, r.target} {
			producer := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
			for range 20 {
				noError(r.t, producer.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 100_000)}).FirstErr())
			}
		}
		r.fake.ApplyRetention()
		time.Sleep(2 * time.Minute)
		same(r.t, []int64{r.source.start("t", 0), r.target.start("t", 0)}, "[0 0]")
	})
}

func TestPlanEstimatesTheSizeInMargay(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produceBulky("keys")
		producer := r.source.client(kgo.TransactionalID("x"))
		for i := range 100 {
			noError(r.t, producer.BeginTransaction())
			for j := range 10 {
				value := fmt.Appendf(nil, `{"order":%d,"status":"accepted","currency":"EUR","warehouse":"north-east","carrier":"parcel","gift":false}`, i*10+j)
				producer.Produce(ctx, &kgo.Record{Topic: "transactions", Value: value}, nil)
			}
			noError(r.t, producer.Flush(ctx))
			noError(r.t, producer.EndTransaction(ctx, kgo.TryCommit))
		}
		plans := got(r.importer().Plan(ctx, kafkaimport.RunOptions{Topics: only("*")}))(r.t)
		noError(r.t, r.copyOnce("*"))
		time.Sleep(5 * time.Second)
		for _, plan := range plans {
			size := r.target.size(plan.Topic)
			if ratio := float64(size) / float64(plan.DiskBytes); ratio < 0.8 || ratio > 1.2 {
				r.t.Errorf("%s takes %d bytes, and the plan has %d", plan.Topic, size, plan.DiskBytes)
			}
		}
		if copied, source := r.target.size("transactions"), r.source.size("transactions"); copied > 2*source {
			r.t.Errorf("short transactions take %d bytes in the source, and %d in Margay", source, copied)
		}
	}, kfake.SeedTopics(1, "keys", "transactions"))
}

func TestTrimmedCopyIsALoss(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b", "c")
		r.source.commit("before", "t", 1)
		r.source.commit("after", "t", 2)
		noError(r.t, r.copyOnce("t"))
		r.target.trim("t", 2)
		const loss = "Margay has deleted offsets 0 to 1 of t/0, which the source has"
		contains(r.t, r.problem("t"), loss)
		contains(r.t, r.verify("t").Problem, loss)
		contains(r.t, r.move("before").Problem, "Margay has deleted offsets 1 to 1 of t/0")
		same(r.t, r.move("after").Problem, "")
		same(r.t, got(r.importer().Move(r.t.Context(), only("before"), true))(r.t)[0].Problem, "")
		contains(r.t, r.finish("t"), loss)
		same(r.t, r.finish("t", accepting), "")
	}, kfake.SeedTopics(1, "t"))
}

func TestUnreadableGroupsHideNoProblemOfATopic(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b")
		noError(r.t, r.copyOnce("t"))
		r.fake.ControlKey(kmsg.ListGroups.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			r.fake.KeepControl()
			return nil, kerr.CoordinatorNotAvailable, true
		})
		_, err := r.importer(impatient).Status(r.t.Context(), only())
		contains(r.t, err, "groups")
		r.target.trim("t", 1)
		contains(r.t, r.problem("t"), "Margay has deleted offsets")
		same(r.t, r.reported("the groups are left out"), true)
	}, kfake.SeedTopics(1, "t"))
}

func TestCutOverRevivesNoKey(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		noError(r.t, r.fake.CreateTopic("t", 1, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "1"}))
		r.source.produce("t", "a", "b", "c", "d", "e", "f")
		noError(r.t, r.copyOnce("t"))
		noError(r.t, r.source.admin.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Key: []byte("b")}).FirstErr())
		r.source.produce("t", "g", "h")
		for range 2 { // the tombstone expires unread
			time.Sleep(time.Second)
			r.fake.Compact()
		}
		noError(r.t, r.copyOnce("t"))
		contains(r.t, r.finish("t"), "offset 1 of t/0 has a record only in Margay")
		same(r.t, r.finish("t", accepting), "")
		same(r.t, r.reported("accepted loss: "), true)
	})
}

func TestStatusNamesWhatWillStopTheCutOver(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		for _, topic := range []string{"full", "changed"} {
			noError(r.t, r.fake.CreateTopic(topic, 1, map[string]string{"cleanup.policy": "compact"}))
			r.source.produce(topic, "a")
		}
		noError(r.t, r.copyOnce("*"))
		limitKeys := func(n int64) {
			caches := r.entry.API().Logs(control.PresetCache)
			got(caches.Update(r.t.Context(), control.DefaultTenant, control.DefaultNamespace, "full", 0, control.LogPatch{MaxKeys: &n}))(r.t)
			time.Sleep(time.Second)
		}
		limitKeys(2)
		r.source.produce("full", "a", "b", "c")
		r.start("full")
		r.awaitReport("max_keys")
		contains(r.t, r.problem("full"), "max_keys")
		contains(r.t, r.finish("full"), "max_keys")
		limitKeys(3)
		r.awaitEnd("full", 4)
		same(r.t, r.problem("full"), "")

		r.source.setConfig("changed", "cleanup.policy", "delete")
		contains(r.t, r.problem("changed"), "must keep compact")
		contains(r.t, r.finish("changed"), "must keep compact")
		r.target.setConfig("changed", "margay.import.cleanup.policy", "compact") // the remedy
		same(r.t, r.problem("changed")+r.finish("changed"), "")
	})
}
