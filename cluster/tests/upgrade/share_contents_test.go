// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client/admin"
)

// This file covers what releases from 0.11.0 store about Kafka's share groups.

const (
	sharedQueue = "sharing"
	shareGroup  = "sharers"

	offsetReset = "share.auto.offset.reset"
)

// fillShareGroup leaves a share group that has a config, and has accepted a record. It returns the records that
// follow.
func fillShareGroup(t *testing.T, s site) []string {
	t.Helper()
	_, err := s.admin(t).EnsureQueue(within(t), admin.QueueSpec{Name: sharedQueue})
	must(t, err)
	k := kafkaClient(t, s)
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shareGroup,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: offsetReset, Value: new("earliest")}},
	}}}
	must(t, ask(t, "IncrementalAlterConfigs", func() (int16, error) {
		response, err := request.RequestWith(within(t), k)
		if err != nil {
			return 0, err
		}
		return response.Resources[0].ErrorCode, nil
	}))

	q := s.connect(t).Queue(sharedQueue)
	pushKeys(t, q, "accepted")
	acceptShared(t, s, 1)
	waiting := []string{"first", "second"}
	pushKeys(t, q, waiting...)
	return waiting
}

// acceptShared accepts at least n records as a member of the share group, and returns their values.
func acceptShared(t *testing.T, s site, n int) (values []string) {
	t.Helper()
	ctx := within(t)
	member := kafkaClient(t, s, kgo.ShareGroup(shareGroup), kgo.ConsumeTopics(sharedQueue))
	defer member.Close()
	for len(values) < n {
		for r := range member.PollFetches(ctx).RecordsAll() {
			values = append(values, string(r.Value))
			r.Ack(kgo.AckAccept)
		}
		must(t, ctx.Err())
	}
	must(t, member.FlushAcks(ctx))
	return values
}

// shareGroupHolds checks that the share group has its config, and resumes after the accepted record.
func shareGroupHolds(t *testing.T, s site, want []string) {
	t.Helper()
	if want == nil {
		return
	}
	if got := configOf(t, kafkaClient(t, s), kmsg.ConfigResourceTypeGroupConfig, shareGroup, offsetReset); got != "earliest" {
		t.Errorf("the share group has %s=%s, want earliest", offsetReset, got)
	}
	if got := acceptShared(t, s, len(want)); !slices.Equal(got, want) {
		t.Errorf("the share group gets %q, want %q", got, want)
	}
}
