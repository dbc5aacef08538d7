// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport"
)

func choosing(name, value string) kafkaimport.Shape {
	return kafkaimport.Shape{Configs: map[string]string{name: value}}
}

func TestCompactedTopicWithNullKeysIsImportedUncompacted(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		noError(r.t, r.source.admin.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte("keyless")}).FirstErr())
		r.source.produce("t", "a", "a")
		compact := kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: new("compact")}},
		}
		got((&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{compact}}).RequestWith(ctx, r.source.admin))(r.t)
		contains(r.t, r.copyOnce("t"), "has stopped")
		contains(r.t, r.problem("t"), "needs a key; to keep it, delete the topic in Margay, and import it with --topic-config cleanup.policy=delete")
		contains(r.t, r.verify("t").Problem, "stopped: Margay refuses the record at offset 0")

		r.target.deleteTopic("t")
		noError(r.t, r.copyOnceAs("t", choosing("cleanup.policy", "delete")))
		r.fake.Compact()
		r.source.grow("t", 2)
		noError(r.t, r.copyOnce("t"))
		same(r.t, r.verify("t").Problem, "")
		same(r.t, got(r.importer().Finish(ctx, only("t")))(r.t), "[{t false }]")
		same(r.t, []string{r.target.config("t", "cleanup.policy"), r.target.config("t", "retention.ms")}, "[delete -1]")
		same(r.t, brief(r.target.read("t", 0, 2)), "[0:keyless 1:a 2:a]")
	}, kfake.SeedTopics(1, "t"))
}

func TestChosenRetentionAppliesAtTheCutOver(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		contains(r.t, r.copyOnceAs("t", choosing("retention.ms", "soon")), "has stopped")
		noError(r.t, r.copyOnceAs("*", choosing("retention.ms", "7200000")))
		same(r.t, r.target.config("t", "retention.ms"), "-1")
		same(r.t, r.reported("is not applied"), false)

		other := choosing("retention.ms", "5000")
		other.Replicas = 3
		noError(r.t, r.copyOnceAs("t", other))
		r.awaitReport("t: --topic-config retention.ms=5000 is not applied")
		r.awaitReport("t: 1 replica instead of 3")

		same(r.t, got(r.importer().Finish(ctx, only("t")))(r.t), "[{t false }]")
		r.fake.Close()
		same(r.t, got(r.importer().Force(ctx, only("lost")))(r.t), "[{lost false }]")
		for _, topic := range []string{"t", "lost"} {
			same(r.t, r.target.config(topic, "retention.ms"), "7200000")
			same(r.t, r.target.config(topic, importapi.ChosenPrefix+"retention.ms"), "")
		}
	}, kfake.SeedTopics(1, "t", "lost"))
}

func TestLogAppendTimeKeepsItsType(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		noError(r.t, r.fake.CreateTopic("t", 1, map[string]string{"message.timestamp.type": "LogAppendTime"}))
		// kfake ignores the config, and keeps the type that a batch arrives with.
		r.fake.ControlKey(kmsg.Produce.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
			batch := request.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records
			batch[22] |= 0x08
			for _, at := range []int{27, 35} { // it then sets both timestamps, but not the checksum
				binary.BigEndian.PutUint64(batch[at:], uint64(time.Now().UnixMilli()))
			}
			binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
			return nil, nil, false
		})
		for _, value := range []string{"a", "b", "c"} {
			r.source.produce("t", value)
			time.Sleep(time.Minute)
		}
		noError(r.t, r.copyOnce("t"))
		source := r.source.read("t", 0, 2)
		for i, record := range r.target.read("t", 0, 2) {
			same(r.t, fmt.Sprint(describe(record), record.Attrs.TimestampType()), fmt.Sprint(describe(source[i]), 1))
		}
	})
}
