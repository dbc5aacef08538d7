// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A list of the maximum length is parsed, and a longer one is refused.
func TestQueueFrameListsAreBounded(t *testing.T) {
	runs := make([]SettleRun, MaxSettleRuns+1)
	for i := range runs {
		runs[i] = SettleRun{Op: SettleReject, HandOut: uint64(i), Count: 1}
	}
	runs[0].Reason = string(make([]byte, MaxReason))
	tokens := make([]batch.SettledToken, MaxSettleTokens+1)
	failed := make([]SettleFailed, MaxSettleTokens+1)
	late := make([]ExtendFailed, MaxSettleTokens+1)
	for i := range failed {
		failed[i].Code, late[i].Code = code.NoLongerOwner, code.NoLongerOwner
	}
	infos := make([]GroupInfo, MaxGroupInfos+1)
	messages := make([]BrowsedMessage, MaxBrowse+1)
	for i := range infos {
		infos[i].ID, infos[i].Name, messages[i].State = 1, "w", MessageReady
	}
	long := make([]byte, batch.MaxHeaderBytes+1)
	browse := func(header, value int) *Browse {
		return &Browse{States: MessageRecord, Limit: 1, HasHeader: true, Header: string(long[:header]), HeaderValue: long[:value]}
	}
	seek := func(n int) *GroupCommand {
		return &GroupCommand{Op: GroupDiscard, Group: "w", Offsets: make([]uint64, n)}
	}
	reply := func(size int) *Settle {
		return &Settle{GroupID: 1, Runs: []SettleRun{{Op: SettleReply, Count: 1, Reply: string(make([]byte, size))}}}
	}
	errorReply := func(errorType string, size int) *Settle {
		return &Settle{GroupID: 1, Runs: []SettleRun{{Op: SettleErrorReply, Count: 1, Reason: errorType, Reply: string(make([]byte, size))}}}
	}
	longestType := strings.Repeat("t", batch.MaxErrorType)
	keep := func(d time.Duration) *Call {
		return &Call{CallSettings{KeepMs: uint32(d / time.Millisecond)}, Publish{Batch: batch.Batch("b")}}
	}
	filter := func(size int) *GroupCommand {
		settings := batch.GroupSettings{Filter: &batch.KeyFilter{Keys: []string{string(long[:size])}}}
		return &GroupCommand{Op: GroupUpdate, Group: "w", HasSettings: true, Settings: settings}
	}
	for _, c := range []struct {
		name       string
		most, over Frame
	}{
		{"runs", &Settle{GroupID: 1, Runs: runs[:MaxSettleRuns]}, &Settle{GroupID: 1, Runs: runs}},
		{
			"reason", &Settle{GroupID: 1, Runs: runs[:1]},
			&Settle{GroupID: 1, Runs: []SettleRun{{Op: SettleReject, Count: 1, Reason: string(make([]byte, MaxReason+1))}}},
		},
		{"unsettled", &Settled{Failed: failed[:MaxSettleTokens]}, &Settled{Failed: failed}},
		{"tokens", &Extend{GroupID: 1, Tokens: tokens[:MaxSettleTokens]}, &Extend{GroupID: 1, Tokens: tokens}},
		{"unextended", &Extended{Failed: late[:MaxSettleTokens]}, &Extended{Failed: late}},
		{"reply", reply(batch.MaxReply), reply(batch.MaxReply + 1)},
		{"error's message", errorReply("t", batch.MaxErrorMessage), errorReply("t", batch.MaxErrorMessage+1)},
		{"error's type", errorReply(longestType, 0), errorReply(longestType+"t", 0)},
		{"error without a type", errorReply("t", 0), errorReply("", 0)},
		{"error's type with a control character", errorReply("é t", 0), errorReply("t\n", 0)},
		{"time to keep a reply", keep(batch.MaxKeepReply), keep(batch.MaxKeepReply + time.Millisecond)},
		{"offsets", seek(MaxCommandOffsets), seek(MaxCommandOffsets + 1)},
		{"part of a filter", filter(batch.MaxKey), filter(batch.MaxKey + 1)},
		{"groups", &GroupInfos{Infos: infos[:MaxGroupInfos]}, &GroupInfos{Infos: infos}},
		{"messages", &Browsed{Messages: messages[:MaxBrowse]}, &Browsed{Messages: messages}},
		{"header", browse(batch.MaxHeaderBytes, 0), browse(batch.MaxHeaderBytes+1, 0)},
		{"header value", browse(0, batch.MaxHeaderBytes), browse(0, batch.MaxHeaderBytes+1)},
	} {
		for _, f := range []Frame{c.most, c.over} {
			raw := AppendFrame(nil, 0, f)
			h, err := ParseHeader([HeaderSize]byte(raw))
			if err != nil {
				t.Fatal(err)
			}
			err = ParseFrame(h, newFrame(f.Type()), raw[HeaderSize:])
			if f == c.most && err != nil || f == c.over && !errors.Is(err, ErrValue) {
				t.Errorf("%s, %d bytes: %v", c.name, h.Size, err)
			}
		}
	}
}

// Fields that an operation does not use are neither encoded nor counted by Size.
func TestSettleRunsEncodeOnlyTheirOperationsFields(t *testing.T) {
	for op, want := range map[SettleOp]SettleRun{
		SettleAck: {}, SettleNack: {AfterUs: 9, Reason: "why"}, SettleReject: {Reason: "why"}, SettleRelease: {},
		SettlePostpone: {AfterUs: 9},
	} {
		f := Settle{GroupID: 1, Runs: []SettleRun{{Op: op, HandOut: 3, Offset: 4, Count: 1, AfterUs: 9, Reason: "why"}}}
		body := f.Append(nil)
		if len(body) != f.Size() {
			t.Errorf("operation %d: Size says %d, Append wrote %d", op, f.Size(), len(body))
		}
		want.Op, want.HandOut, want.Offset, want.Count = op, 3, 4, 1
		if err := f.Parse(body); err != nil || f.Runs[0] != want {
			t.Errorf("operation %d came back as %+v, %v", op, f.Runs[0], err)
		}
	}
}

// A browsing client can distinguish a missing key from an empty one, and a tombstone from an empty
// value.
func TestBrowsedDistinguishesMissingFromEmpty(t *testing.T) {
	f := Browsed{Messages: []BrowsedMessage{
		{State: MessageReady}, {State: MessageReady, Key: []byte{}, Value: []byte{}}, {State: MessageReady, Value: []byte("v")},
	}}
	body := f.Append(nil)
	var back Browsed
	if err := back.Parse(body); err != nil {
		t.Fatal(err)
	}
	for i, m := range back.Messages {
		if w := f.Messages[i]; (m.Key == nil) != (w.Key == nil) || (m.Value == nil) != (w.Value == nil) {
			t.Errorf("message %d came back as %+v", i, m)
		}
	}
}
