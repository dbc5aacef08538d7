// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func sample() *frame {
	b := batch.BuildControl(batch.LogStart{})
	b.Assign(batch.Assigned{Sequence: 6, Generation: 4, AppendTime: 1})
	return &frame{
		Kind: replica.Append, Shard: control.ShardRef{Log: batch.LogID{1}, Shard: 2}, Round: 3, Generation: 4,
		Position: brokerapi.Position{Generation: 5, Length: 6}, Mark: 7, Start: 8, Received: 9, Sent: 10, FlushTo: 11, Written: 12, Lazy: true,
		Reason: replica.Gap, DiskFull: true, Batches: []batch.Batch{b},
	}
}

func TestFrameLayout(t *testing.T) {
	const want = "01000000000000000000000000000000" + "02000000" + "03000000" + "0400000000000000" + "0500000000000000" +
		"0600000000000000" + "0700000000000000" + "0800000000000000" + "0900000000000000" + "0a00000000000000" +
		"0b00000000000000" + "0c00000000000000" + "03" + "03"
	body := sample().Append(nil)
	if got := hex.EncodeToString(body[:fixedSize]); got != want || len(body) != sample().Size() {
		t.Errorf("encoded as %s, want %s", got, want)
	}
	got := &frame{Kind: replica.Append}
	if err := got.Parse(body); err != nil || !reflect.DeepEqual(got, sample()) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
}

func TestSupplyCarriesBatches(t *testing.T) {
	want, got := sample(), &frame{Kind: replica.Supply}
	want.Kind = replica.Supply
	if err := got.Parse(want.Append(nil)); err != nil || !reflect.DeepEqual(got, want) || got.Type() != 140 {
		t.Errorf("decoded as %+v, %v", got, err)
	}
}

func TestBadBatchesAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*frame){
		"damaged":          func(f *frame) { f.Batches[0][len(f.Batches[0])-1] ^= 1 },
		"wrong sequence":   func(f *frame) { f.Position.Length++ },
		"later generation": func(f *frame) { f.Generation-- },
		"in an ack":        func(f *frame) { f.Kind = replica.Ack },
		"in a fetch":       func(f *frame) { f.Kind = replica.Fetch },
	} {
		f := sample()
		spoil(f)
		if f.Parse(f.Append(nil)) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func sampleVote() *replica.Message {
	a := brokerapi.Assignment{Log: batch.LogID{1}, Shard: 2, Leader: "a", Generation: 3, Replication: &brokerapi.Replication{
		Members: []string{"a"}, Copies: []brokerapi.Copy{{Node: "a", Disk: "9f2c"}},
	}}
	return &replica.Message{Kind: replica.Vote, Shard: a.Ref(), Generation: 4, Election: &replica.Election{Assignment: a}}
}

func TestVoteCarriesItsAssignment(t *testing.T) {
	sent, got := frameOf(sampleVote()), &frame{Kind: replica.Vote}
	body := sent.Append(nil)
	if err := got.Parse(body); err != nil || !reflect.DeepEqual((*replica.Message)(got), sampleVote()) || sent.Size() != len(body) || sent.Type() != 142 {
		t.Errorf("decoded as %+v, %v", got, err)
	}
}

func TestBadElectionMessagesAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*replica.Message){
		"no election part": func(m *replica.Message) { m.Election = nil },
		"another shard":    func(m *replica.Message) { m.Shard.Shard++ },
		"no members":       func(m *replica.Message) { m.Election.Assignment.Replication.Members = nil },
		"in an ack":        func(m *replica.Message) { m.Kind = replica.Ack },
	} {
		m := sampleVote()
		spoil(m)
		if (&frame{Kind: m.Kind}).Parse(frameOf(m).Append(nil)) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzPeerFrame(f *testing.F) {
	f.Add(uint8(replica.Append), sample().Append(nil))
	f.Add(uint8(replica.Supply), sample().Append(nil))
	f.Add(uint8(replica.Ping), make([]byte, fixedSize))
	f.Add(uint8(replica.Vote), frameOf(sampleVote()).Append(nil))
	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		m := &frame{Kind: replica.Kind(kind)}
		if m.Parse(body) == nil && m.Election == nil && !bytes.Equal(m.Append(nil), body) {
			t.Errorf("%+v does not encode to its input", m)
		}
	})
}
