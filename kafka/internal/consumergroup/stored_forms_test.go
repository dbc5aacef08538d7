// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/group"
)

// This file tests the reader of stored bytes. It spells out the form of release 0.8.

func TestMembershipOfFormat3IsRead(t *testing.T) {
	subscription := kmsg.ConsumerMemberMetadata{
		Topics: []string{"matched", "t"},
		UserData: []byte(`{"instance_id":"i0","rebalance_timeout":1000000000,"regex":"m.*","matched":["matched"],` +
			`"epoch":4,"join_epoch":2,"held":[{"era":9,"revoking":[1]}]}`),
	}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 1}}}}
	stored := group.Membership{Generation: 5, ProtocolType: "consumer", Protocol: group.ReservedProtocol, Members: []group.Member{
		{
			ID: "m", ClientID: "c", Host: "h", SessionTimeout: session, RebalanceTimeout: session,
			Protocols:  []group.Protocol{{Name: group.ReservedProtocol, Metadata: subscription.AppendTo(nil)}},
			Assignment: assignment.AppendTo(nil),
		},
		{ID: "malformed"},
	}}
	want := group.Membership{Generation: 5, ProtocolType: "consumer", OfConsumers: true, Consumers: []group.Consumer{
		{
			ID: "m", ClientID: "c", Host: "h", SessionTimeout: session, Names: []string{"t"},
			InstanceID: "i0", RebalanceTimeout: time.Second, Regex: "m.*", Matched: []string{"matched"}, Epoch: 4, JoinEpoch: 2,
			Held: []group.HeldTopic{{Topic: "t", Era: 9, Partitions: []int32{0, 1}, Revoking: []int32{1}}},
		},
		{ID: "malformed", Status: Fenced},
	}}
	if got := FromFormat3(stored); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
