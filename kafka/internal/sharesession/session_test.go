// SPDX-License-Identifier: Apache-2.0

package sharesession

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire"
)

var (
	first = Partition{Topic: [16]byte{1}}
	start = time.Unix(1000, 0)
	terms = Terms{Now: start, MayRenew: true, AckWait: func(LaneID) time.Duration { return time.Hour }}
)

func codeOf(e *errcode.Error) int16 {
	code, _ := e.Fields()
	return code
}

func claim(offset, handOut uint64) Claim {
	return Claim{Lane: 1, Offset: offset, HandOut: handOut, Attempt: 1, Expires: start.Add(30 * time.Second)}
}

// holding returns a session with claims on the offsets, which were delivered in this order.
func holding(t *testing.T, offsets ...uint64) *Session {
	t.Helper()
	s, refusal := Admit(nil, &Request{Group: "g", Member: "m", Fetch: true, Added: []Partition{first}})
	if refusal != nil {
		t.Fatal(refusal)
	}
	for i, offset := range offsets {
		s.Acquire(first, []Claim{claim(offset, uint64(101+i))})
	}
	return s
}

// describe lists each run as its operation, offset, delivery number and count.
func describe(settlements []Settlement) string {
	names := map[wire.SettleOp]string{wire.SettleAck: "ack", wire.SettleNack: "nack", wire.SettleReject: "reject", wire.SettleRelease: "release"}
	var parts []string
	for _, x := range settlements {
		for _, r := range x.Runs {
			parts = append(parts, fmt.Sprintf("%s %d#%d+%d", names[r.Op], r.Offset, r.HandOut, r.Count))
		}
	}
	return strings.Join(parts, ", ")
}

// acknowledge runs both steps with a shard on which the claims of some offsets have ended.
func acknowledge(s *Session, batches []Batch, terms Terms, gone ...uint64) ([]Settlement, *errcode.Error) {
	extensions, refusal := s.Check(first, batches, terms)
	if refusal != nil {
		return nil, refusal
	}
	var ended []uint64
	for _, x := range extensions {
		for _, token := range x.Tokens {
			if slices.Contains(gone, token.Offset) {
				ended = append(ended, token.Offset)
			}
		}
	}
	return s.Acknowledge(first, batches, ended, terms)
}

func expectHeld(t *testing.T, s *Session, want ...uint64) {
	t.Helper()
	var got []uint64
	for _, c := range s.claims[first] {
		got = append(got, c.Offset)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the session holds %v, want %v", got, want)
	}
}

func TestRefusedRequestChangesNothing(t *testing.T) {
	many := make([]Partition, MaxPartitions)
	for i := range many {
		many[i].Index = int32(i)
	}
	for name, c := range map[string]struct {
		Request
		want int16
	}{
		"later epoch":           {Request{Group: "g", Member: "m", Epoch: 3}, errcode.InvalidShareSessionEpoch},
		"repeated epoch":        {Request{Group: "g", Member: "m", Epoch: 1}, errcode.InvalidShareSessionEpoch},
		"negative epoch":        {Request{Group: "g", Member: "m", Epoch: -2}, errcode.InvalidShareSessionEpoch},
		"opened without fetch":  {Request{Group: "g", Member: "m"}, errcode.InvalidShareSessionEpoch},
		"opened with acks":      {Request{Group: "g", Member: "m", Fetch: true, Acknowledges: true}, errcode.InvalidRequest},
		"no member":             {Request{Group: "g", Fetch: true}, errcode.InvalidRequest},
		"other member":          {Request{Group: "g", Member: "x", Epoch: 2}, errcode.ShareSessionNotFound},
		"closed by other group": {Request{Group: "x", Member: "m", Epoch: EpochClose}, errcode.ShareSessionNotFound},
		"too many partitions":   {Request{Group: "g", Member: "m", Epoch: 2, Fetch: true, Added: many}, errcode.InvalidRequest},
	} {
		s := holding(t, 7)
		s.epoch = 2
		if _, refusal := Admit(s, &c.Request); codeOf(refusal) != c.want {
			t.Errorf("%s: got %v, want code %d", name, refusal, c.want)
		}
		if next, refusal := Admit(s, &Request{Group: "g", Member: "m", Epoch: 2}); next != s || len(s.partitions) != 1 {
			t.Errorf("%s: the next request got %v, with %d partitions", name, refusal, len(s.partitions))
		}
		expectHeld(t, s, 7)
	}
}

func TestEpochWrapsToOne(t *testing.T) {
	s := holding(t)
	s.epoch = math.MaxInt32
	for _, epoch := range []int32{math.MaxInt32, 1, 2} {
		if next, refusal := Admit(s, &Request{Group: "g", Member: "m", Epoch: epoch}); next != s {
			t.Fatalf("epoch %d: %v", epoch, refusal)
		}
	}
}

func TestAcknowledgementsBecomeSettlements(t *testing.T) {
	all := []uint64{0, 1, 2, 5, 6}
	for name, c := range map[string]struct {
		batches []Batch
		closing bool
		gone    []uint64
		want    string
		code    int16
		held    []uint64
	}{
		"only the named offsets": {batches: []Batch{{1, 1, []int8{Accept}}}, want: "ack 1#102+1", held: []uint64{0, 2, 5, 6}},
		"a type for each offset": {
			batches: []Batch{{0, 2, []int8{Accept, Release, Reject}}, {5, 6, []int8{Gap, Renew}}},
			want:    "ack 0#101+1, nack 1#102+1, reject 2#103+1, nack 5#105+1", held: []uint64{6},
		},
		"closing": {
			batches: []Batch{{0, 2, []int8{Accept, Release, Reject}}, {5, 5, []int8{Gap}}}, closing: true,
			want: "ack 0#101+1, reject 2#103+1", held: []uint64{1, 5, 6},
		},
		"offsets without a claim":     {batches: []Batch{{0, math.MaxInt64, []int8{Accept}}}, code: errcode.InvalidRecordState, held: all},
		"a later one without a claim": {batches: []Batch{{0, 2, []int8{Reject}}, {4, 4, []int8{Accept}}}, code: errcode.InvalidRecordState, held: all},
		"a claim that the shard has ended": {
			batches: []Batch{{0, 2, []int8{Accept}}}, gone: []uint64{1}, code: errcode.InvalidRecordState, held: []uint64{0, 2, 5, 6},
		},
		"a renewal that comes too late": {
			batches: []Batch{{1, 1, []int8{Renew}}}, gone: []uint64{1}, code: errcode.InvalidRecordState, held: []uint64{0, 2, 5, 6},
		},
		"overlap":         {batches: []Batch{{0, 1, []int8{Accept}}, {1, 2, []int8{Accept}}}, code: errcode.InvalidRequest, held: all},
		"backwards":       {batches: []Batch{{2, 1, []int8{Accept}}}, code: errcode.InvalidRequest, held: all},
		"negative":        {batches: []Batch{{-1, 1, []int8{Accept}}}, code: errcode.InvalidRequest, held: all},
		"no type":         {batches: []Batch{{0, 0, nil}}, code: errcode.InvalidRequest, held: all},
		"too few types":   {batches: []Batch{{0, 2, []int8{Accept, Accept}}}, code: errcode.InvalidRequest, held: all},
		"a later bad one": {batches: []Batch{{0, 0, []int8{Accept}}, {1, 1, []int8{5}}}, code: errcode.InvalidRequest, held: all},
	} {
		t.Run(name, func(t *testing.T) {
			s, terms := holding(t, 0, 1, 2, 6, 5), terms
			terms.Closing = c.closing
			settlements, refusal := acknowledge(s, c.batches, terms, c.gone...)
			if got := describe(settlements); got != c.want || codeOf(refusal) != c.code {
				t.Errorf("got %q and %v, want %q and code %d", got, refusal, c.want, c.code)
			}
			expectHeld(t, s, c.held...)
		})
	}
}

func TestOnlyRenewedClaimsOutlastTheirTime(t *testing.T) {
	s, renewal := holding(t, 0, 1), []Batch{{1, 1, []int8{Renew}}}
	if _, refusal := acknowledge(s, renewal, Terms{}); codeOf(refusal) != errcode.InvalidRequest {
		t.Errorf("without IsRenewAck: got %v", refusal)
	}
	if _, refusal := acknowledge(s, renewal, terms); refusal != nil {
		t.Fatal(refusal)
	}
	s.Expire(start.Add(time.Minute))
	expectHeld(t, s, 1)
}

func TestRefusedAcknowledgementReleasesItsClaimsBeforeTheyExpire(t *testing.T) {
	s := holding(t, 0, 1, 2, 3, 4)
	expectReleases := func(after time.Duration, want string) {
		t.Helper()
		if got := describe(s.Expire(start.Add(after))[first]); got != want {
			t.Errorf("after %v: got %q, want %q", after, got, want)
		}
	}
	s.claims[first][0].Expires = start.Add(2 * time.Second)
	refused := []Batch{{0, 3, []int8{Accept, Reject, Accept, Renew}}, {9, 9, []int8{Accept}}}
	if _, refusal := acknowledge(s, refused, terms); codeOf(refusal) != errcode.InvalidRecordState {
		t.Fatalf("got %v", refusal)
	}
	if _, refusal := acknowledge(s, []Batch{{2, 2, []int8{Renew}}}, terms); refusal != nil {
		t.Fatal(refusal)
	}
	expectReleases(900*time.Millisecond, "")
	expectReleases(1100*time.Millisecond, "release 0#101+1")
	expectReleases(6*time.Second, "release 1#102+1")
	expectHeld(t, s, 2, 3, 4)
	expectReleases(time.Minute, "") // these expire in the shard, which counts the attempt
}

func TestRedeliveryReplacesItsClaim(t *testing.T) {
	s, again := holding(t, 0, 1, 2), claim(1, 102)
	again.Origin = Origin{Lane: 2, Generation: 9}
	s.Acquire(first, []Claim{again})
	if byLane, total := s.Held(); total != 3 || byLane[1] != 2 || byLane[2] != 1 {
		t.Errorf("the lanes hold %v, and %d in all", byLane, total)
	}
	settlements, _ := acknowledge(s, []Batch{{0, 2, []int8{Accept}}}, terms)
	if len(settlements) != 2 || settlements[1].Origin != again.Origin || describe(settlements[1:]) != "ack 1#102+1" {
		t.Errorf("got %+v, want a settlement for each origin", settlements)
	}
}

func TestResponseAcquiresExactlyItsRecordsInOrder(t *testing.T) {
	arrived := []Claim{claim(8, 1), claim(3, 2), claim(4, 3), claim(1, 4), claim(5, 5), claim(8, 6)}
	arrived[4].Attempt, arrived[5].Attempt = 2, 70_000
	var sorted []Claim
	for _, i := range Order(arrived) {
		sorted = append(sorted, arrived[i])
	}
	want := []Acquired{{1, 1, 1}, {3, 4, 1}, {5, 5, 2}, {8, 8, math.MaxInt16}}
	if got := holding(t).Acquire(first, sorted); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestResponsesHalveAsAttemptsRunOut(t *testing.T) {
	const all = Unthrottled
	for maxAttempts, want := range map[uint32][]int{
		1:  {all},
		2:  {all, Isolated, Isolated}, // an update may lower the limit
		3:  {all, all, Isolated},
		5:  {all, all, all, 250, Isolated},
		10: {all, all, all, all, all, 250, 125, 62, 31, Isolated},
		0:  {all, all, all, all, all, 250, 125, 62, 31, 15, 7, 3, 1, 1},
	} {
		var got []int
		for i := range want {
			got = append(got, ResponseLimit(uint32(i+1), maxAttempts, 500))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d attempts: got %v, want %v", maxAttempts, got, want)
		}
	}
}

func TestCloseTakesALastAttemptOnlyFromAnIsolatedClaim(t *testing.T) {
	for name, c := range map[string]struct {
		attempt, maxAttempts uint32
		isolated, counts     bool
	}{
		"attempts remain":      {attempt: 2, maxAttempts: 3, counts: true},
		"no limit":             {attempt: 7, counts: true},
		"last and alone":       {attempt: 3, maxAttempts: 3, isolated: true, counts: true},
		"last and in company":  {attempt: 3, maxAttempts: 3},
		"limit lowered":        {attempt: 3, maxAttempts: 2},
		"one attempt":          {attempt: 1, maxAttempts: 1},
		"limit lowered to one": {attempt: 3, maxAttempts: 1, isolated: true},
	} {
		s, held := holding(t), claim(0, 1)
		held.Attempt, held.Isolated = c.attempt, c.isolated
		s.Acquire(first, []Claim{held})
		got := describe(s.Close(func(LaneID) uint32 { return c.maxAttempts })[first])
		if counts := got == "nack 0#1+1"; counts != c.counts {
			t.Errorf("%s: the close settles %q", name, got)
		}
	}
}

func TestEveryLaneGetsAShare(t *testing.T) {
	for limit, want := range map[int][]int{1: {1, 1, 1}, 500: {167, 167, 166}} {
		if got := []int{Share(limit, 0, 3), Share(limit, 1, 3), Share(limit, 2, 3)}; !slices.Equal(got, want) {
			t.Errorf("limit %d: got %v, want %v", limit, got, want)
		}
	}
}
