// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport"
)

func (r *rig) move(group string) kafkaimport.Moved {
	r.t.Helper()
	return got(r.importer(impatient).Move(r.t.Context(), only(group), false))(r.t)[0]
}

func TestSourceNoLongerCountsAfterAMove(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a", "b", "c", "d")
		r.source.commit("g", "t", 2)
		r.start("t")
		r.awaitEnd("t", 4)
		same(r.t, r.move("g"), "{g 1 false }")
		r.source.commit("g", "t", 4)
		time.Sleep(10 * time.Second)
		same(r.t, r.target.committed("g", "t"), "at 2")
		same(r.t, r.move("g"), "{g 0 true }")
		same(r.t, r.reported("group g has moved, and its offset in t/0 of the source has changed since"), true)
		same(r.t, got(r.importer().Move(ctx, only("*"), true))(r.t), "[{g 0 true }]")
		same(r.t, r.target.committed("g", "t"), "at 2")

		// A group that has gone back to the source can move again.
		r.source.commit("g", "t", 3)
		same(r.t, got(r.importer().Move(ctx, only("g"), true))(r.t), "[{g 1 false }]")
		same(r.t, r.target.committed("g", "t"), "at 3")

		r.source.commit("g", "t", 4)
		same(r.t, r.finish("t", impatient), "")
		same(r.t, r.target.committed("g", "t"), "at 3")
	}, kfake.SeedTopics(1, "t"))
}

func TestRepeatedMoveChangesNothing(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a", "b", "c", "d")
		r.source.commit("first", "t", 1)
		r.source.commit("second", "t", 2)
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.move("first"), "{first 1 false }")
		r.target.commit("first", "t", 3)
		same(r.t, got(r.importer().Move(ctx, only("*"), false))(r.t), "[{first 0 true } {second 1 false }]")
		same(r.t, got(r.importer().Move(ctx, only("first"), true))(r.t), "[{first 0 true }]")
		same(r.t, r.finish("t"), "")
		same(r.t, got(r.importer().Move(ctx, only("*"), false))(r.t), "[{first 0 true } {second 0 true }]")
		same(r.t, r.target.committed("first", "t"), "at 3")

		// The record of a move goes with its topic.
		r.target.deleteTopic("t")
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.target.committed("first", "t"), "at 1")
		same(r.t, r.move("first"), "{first 1 false }")
	}, kfake.SeedTopics(1, "t"))
}

func TestRepeatedCutOverChangesNothing(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("a", "x")
		noError(r.t, r.copyOnce("*"))
		same(r.t, r.finish("a"), "")
		r.target.produce("a", "y")
		r.target.setConfig("a", "retention.ms", "7200000")
		same(r.t, got(r.importer().Finish(ctx, only("a", "b")))(r.t), "[{a true } {b false }]")
		same(r.t, got(r.importer().Force(ctx, only("a", "c")))(r.t), "[{a true } {c false }]")
		same(r.t, got(r.importer().Finish(ctx, only("*")))(r.t), "[{a true } {b true } {c true }]")
		noError(r.t, r.copyOnce("*"))
		same(r.t, r.reported("not copied"), false)
		same(r.t, r.target.config("a", "retention.ms"), "7200000")
	}, kfake.SeedTopics(1, "a", "b", "c"))
}

func TestWritesAfterTheCutOverAreReported(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a")
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.finish("t"), "")
		r.target.produce("t", "b", "c", "d")
		same(r.t, r.verify("t").Problem, "")

		noError(r.t, r.source.admin.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: 1}, &kgo.Record{Topic: "t"}).FirstErr())
		const late = "the source has 2 offsets that were not copied before the cut-over"
		contains(r.t, got(r.importer().Status(ctx, only()))(r.t), late)
		contains(r.t, r.verify("t").Problem, late)
		contains(r.t, r.finish("t"), late)
		same(r.t, r.finish("t", accepting), "")
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.reported(late), true)

		r.recreate("t", "x") // as a forgotten producer does
		contains(r.t, r.verify("t").Problem, "the source has 1 offset that")
	}, kfake.SeedTopics(2, "t"))
}

// A manifest that was exported after a rehearsal has the record, and no records.
func TestRecordOfACutOverElsewhereIsNoCutOver(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b")
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.finish("t"), "")
		topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: 1, ReplicationFactor: -1}
		for _, name := range []string{importapi.FinishedSourceConfig, importapi.FinishedOffsetsConfig} {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(r.target.config("t", name))})
		}
		r.target.deleteTopic("t")
		request := &kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
		same(r.t, got(request.RequestWith(r.t.Context(), r.target.admin))(r.t).Topics[0].ErrorCode, 0)

		const missing = "Margay lacks 2 offsets of the recorded cut-over"
		contains(r.t, r.finish("t"), missing)
		contains(r.t, r.verify("t").Problem, missing)
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.reported(missing), true)
	}, kfake.SeedTopics(1, "t"))
}

// A stored import may have neither the record of a move nor that of its cut-over.
func TestImportWithoutRecordsInfersThem(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a", "b")
		r.source.commit("g", "t", 1)
		noError(r.t, r.copyOnce("t"))
		r.target.commit("g", "t", 2)
		contains(r.t, r.move("g").Problem, "it has moved already")

		end := kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: importapi.SourceConfig, Op: kmsg.IncrementalAlterConfigOpDelete}},
		}
		request := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{end}}
		same(r.t, got(request.RequestWith(ctx, r.target.admin))(r.t).Resources[0].ErrorCode, 0)
		_, err := r.importer().Finish(ctx, only("t"))
		contains(r.t, err, "not being imported")
	}, kfake.SeedTopics(1, "t"))
}

func TestMoveThatIsKilledBeforeItsRecordIsRepeated(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b", "c")
		noError(r.t, r.copyOnce("t"))
		r.source.commit("g", "t", 2)
		killed := r.delayCommit(func(ctx context.Context, im *kafkaimport.Importer) { im.Move(ctx, only("g"), false) })
		same(r.t, killed.arrive(r.t), 0)
		r.source.commit("g", "t", 3) // its consumers have resumed in the source
		same(r.t, r.move("g"), "{g 1 false }")
		same(r.t, r.target.committed("g", "t"), "at 3")
	}, kfake.SeedTopics(1, "t"))
}
