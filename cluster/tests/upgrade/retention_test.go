// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/process"
	"margay.dev/internal/ports"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func setTopicConfig(t *testing.T, k *kgo.Client, topic, name, value string) {
	t.Helper()
	r := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	response, err := r.RequestWith(within(t), k)
	must(t, err)
	must(t, kerr.ErrorForCode(response.Resources[0].ErrorCode))
}

// The release marked none of these records, and told them apart by their timestamps.
func TestReleasedBinaryTopicRetentionFollowsStoredFacts(t *testing.T) {
	if needReleasedFormat(t, control.FormatTransactions) >= control.FormatFields {
		t.Skip("the release stores the origin of every record")
	}
	free, err := ports.Free(1)
	must(t, err)
	address := ports.Address(free[0])
	kafka := func(opts ...kgo.Opt) *kgo.Client {
		k, err := kgo.NewClient(append(opts, kgo.SeedBrokers(address))...)
		must(t, err)
		t.Cleanup(k.Close)
		return k
	}
	produce := func(key string, opts ...kgo.Opt) {
		must(t, kafka(opts...).ProduceSync(within(t), &kgo.Record{Topic: "t", Key: []byte(key), Value: []byte("v")}).FirstErr())
	}
	args := []string{"--kafka-dev", "--set", "kafka.listen=" + address}
	old := process.Start(t, process.Config{Binary: *released, Args: args})
	createTopic(t, kafka(), "t", 1, map[string]string{"cleanup.policy": "compact,delete"})
	produce("not-idempotent", kgo.DisableIdempotentWrite())
	produce("idempotent")
	old.Stop()

	p := process.Start(t, process.Config{Data: old.Data(), Args: args})
	p.Must(nil, "put", "t", "native", "v")
	cache := p.Connect().Cache("t")
	awaitKeys := func(want ...string) {
		t.Helper()
		await.True(t, fmt.Sprint("only the keys ", want, " to remain"), func() bool {
			var keys []string
			for e, err := range cache.List(within(t)) {
				must(t, err)
				keys = append(keys, e.Key)
			}
			return slices.Equal(keys, want)
		})
	}
	reported := func() bool { return strings.Contains(p.Command(nil, "status").Stdout, control.KafkaExpireUnknown) }
	setTopicConfig(t, kafka(), "t", "retention.ms", "1000")
	await.True(t, "the status to report the record of unknown origin", reported)
	awaitKeys("native", "not-idempotent")
	setTopicConfig(t, kafka(), "t", control.KafkaExpireUnknown, "true")
	awaitKeys("native")
	await.True(t, "the report to end", func() bool { return !reported() })
}
