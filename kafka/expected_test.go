// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// The lists are the numbers of the codes after which the consumer of Kafka 3.9 retries, by the class
// that handles the response.
func TestPassingFaultsGetCodesThatTheJavaClientRetries(t *testing.T) {
	fetch := &kmsg.FetchResponse{Version: 15, Topics: []kmsg.FetchResponseTopic{{Partitions: make([]kmsg.FetchResponseTopicPartition, 1)}}}
	oldFetch := &kmsg.FetchResponse{Version: 5, Topics: fetch.Topics}
	list := &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Partitions: make([]kmsg.ListOffsetsResponseTopicPartition, 1)}}}
	ends := &kmsg.OffsetForLeaderEpochResponse{Topics: []kmsg.OffsetForLeaderEpochResponseTopic{{Partitions: make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, 1)}}}
	commit := &kmsg.OffsetCommitResponse{Topics: []kmsg.OffsetCommitResponseTopic{{Partitions: make([]kmsg.OffsetCommitResponseTopicPartition, 1)}}}
	join, sync, heartbeat := &kmsg.JoinGroupResponse{}, &kmsg.SyncGroupResponse{}, &kmsg.HeartbeatResponse{}
	for handler, c := range map[string]struct {
		response kmsg.Response
		code     *int16
		retried  []int16
	}{
		"FetchCollector":              {fetch, &fetch.Topics[0].Partitions[0].ErrorCode, []int16{3, 6, 9, 56, 74, 75, 78, 100, 103}},
		"Fetcher before version 6":    {oldFetch, &fetch.Topics[0].Partitions[0].ErrorCode, []int16{3, 6, 100}},
		"OffsetFetcherUtils":          {list, &list.Topics[0].Partitions[0].ErrorCode, []int16{3, 5, 6, 9, 56, 74, 75, 78}},
		"OffsetsForLeaderEpochUtils":  {ends, &ends.Topics[0].Partitions[0].ErrorCode, []int16{3, 5, 6, 9, 56, 74, 75, 78}},
		"OffsetCommitResponseHandler": {commit, &commit.Topics[0].Partitions[0].ErrorCode, []int16{3, 7, 14, 15, 16}},
		"JoinGroupResponseHandler":    {join, &join.ErrorCode, []int16{14, 15, 16}},
		"SyncGroupResponseHandler":    {sync, &sync.ErrorCode, []int16{15, 16}},
		"HeartbeatResponseHandler":    {heartbeat, &heartbeat.ErrorCode, []int16{15, 16}},
	} {
		for _, passing := range []int16{3, 5, 6, 7, 14, 15, 16, 56, 100} {
			*c.code = passing
			restrictCodes(c.response)
			if !slices.Contains(c.retried, *c.code) {
				t.Errorf("%s gets code %d for %d", handler, *c.code, passing)
			}
		}
	}

	// FetchCollector throws IllegalStateException on any code that it does not know.
	known := []int16{-1, 0, 1, 2, 3, 6, 9, 29, 56, 74, 75, 78, 100, 103, errcode.InvalidRequest}
	for code := int16(-1); code < 130; code++ {
		got := &fetch.Topics[0].Partitions[0].ErrorCode
		*got = code
		restrictCodes(fetch)
		if !slices.Contains(known, *got) || (*got == errcode.None) != (code == errcode.None) {
			t.Errorf("FetchCollector gets code %d for %d", *got, code)
		}
	}

	list.Topics[0].Partitions[0].ErrorCode = errcode.OffsetNotAvailable
	restrictCodes(list)
	if got := list.Topics[0].Partitions[0].ErrorCode; got != errcode.OffsetNotAvailable {
		t.Errorf("an end offset that waits for a transaction gets code %d", got)
	}

	heartbeat.ErrorCode = errcode.FencedInstanceID
	restrictCodes(heartbeat)
	if heartbeat.ErrorCode != errcode.FencedInstanceID {
		t.Errorf("a final error became %d", heartbeat.ErrorCode)
	}
}
