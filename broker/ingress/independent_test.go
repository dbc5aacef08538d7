// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/ingress"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// withIDs returns a batch with a record for each "KEY ID".
func withIDs(t *testing.T, producer, sequence uint64, records ...string) batch.Batch {
	t.Helper()
	b := batch.NewBuilder(batch.Limits{})
	b.ShareIDs()
	for _, x := range records {
		key, id, _ := strings.Cut(x, " ")
		if err := b.Add(batch.Record{Key: []byte(key), Value: []byte("v"), Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}}}); err != nil {
			t.Fatal(err)
		}
	}
	built, err := b.Build(producer, sequence, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	return built
}

// recordsByResult returns the counts of published records that are not zero.
func (f *front) recordsByResult() map[string]float64 {
	f.t.Helper()
	families, err := f.rig.Registry.Gather()
	if err != nil {
		f.t.Fatal(err)
	}
	counts := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			switch n := m.GetCounter().GetValue(); {
			case n == 0:
			case family.GetName() == "margay_publish_records_total":
				counts[m.GetLabel()[0].GetValue()] = n
			case family.GetName() == "margay_publish_user_records_total":
				counts["user"] = n
			}
		}
	}
	return counts
}

func TestIndependentBatchIsForwardedAndCountedByRecord(t *testing.T) {
	leader := start(t, nil)
	f, _ := startFollower(t, leader)
	c, _ := f.client()
	l := f.lane(c)
	publish := &wire.Publish{
		Log: f.log.ID, Independent: true, Passable: true, Conditions: []wire.Condition{{Record: 2}},
		Batch: withIDs(t, 7, 1, "a x", "a x", "a y", "b x"),
	}
	var first, retry, refused wire.Published
	f.want(l, publish, &first)
	want := []wire.Loser{
		{Record: 1, Fate: batch.FateDuplicate, Generation: first.Generation, AppendTime: first.AppendTime},
		{Record: 2, Fate: batch.FateConflict, Value: 1},
	}
	if first.Count != 2 || !first.Reached.Has(wire.ReachedCommitted) || !slices.Equal(first.Losers, want) {
		t.Fatalf("the response is %+v", first)
	}
	if f.want(l, publish, &retry); retry.Count != 2 || !retry.Reached.Has(wire.ReachedDuplicate) || !slices.Equal(retry.Losers, want) {
		t.Fatalf("the response to the retry is %+v", retry)
	}
	publish.Previous, publish.Attempt, publish.Batch = 1, 1, withIDs(t, 7, 2, "a x", "b x", "a y")
	if f.want(l, publish, &refused); len(refused.Losers) != 3 || refused.Refusal == nil || !wire.Fenced(refused.Refusal.Err()) {
		t.Fatalf("the response without a winner is %+v", refused)
	}
	counts := map[string]float64{"stored": 2, "user": 2, "duplicate": 1 + 3 + 2, "fatal": 3}
	if got := leader.recordsByResult(); !maps.Equal(got, counts) {
		t.Errorf("the records are counted as %v, want %v", got, counts)
	}
}

// A loser's offset or version concerns only a key that the token may write.
func TestIndependentBatchRevealsNothingOfADeniedKey(t *testing.T) {
	f := start(t, func(c *ingress.Config) {
		c.Verifier = verifyFunc(func(tok string) (*token.Claims, error) {
			claims, err := anybody{}.Verify(tok)
			if tok == "limited" {
				claims.Grants = []token.Grant{{Actions: []token.Action{token.Publish}, Resource: "*", Keys: []string{"own"}}}
			}
			return claims, err
		})
	})
	c, ctl := f.client()
	l := f.lane(c)
	f.want(l, &wire.Publish{Log: f.log.ID, Batch: withIDs(t, 0, 0, "other x")}, &wire.Published{})
	f.want(ctl, &wire.Auth{Token: "limited"}, &wire.AuthOk{})
	for probe := range uint32(2) {
		publish := &wire.Publish{Log: f.log.ID, Independent: true, Probe: probe, Batch: withIDs(t, 0, 0, "own y", "other x")}
		if e := f.wantRefusal(l, publish, code.PermissionDenied); e.Details.Index != 1 {
			t.Errorf("the refusal has the details %+v", e.Details)
		}
	}
	var ack wire.Published
	f.want(l, &wire.Publish{Log: f.log.ID, Independent: true, Batch: withIDs(t, 0, 0, "own y", "own x")}, &ack)
	if ack.Count != 2 {
		t.Errorf("another key's id got %+v", ack)
	}
}

func TestOnlyAnIndependentPublishMayShareIDs(t *testing.T) {
	f := start(t, nil)
	c, _ := f.client()
	l, b := f.lane(c), withIDs(t, 0, 0, "a x", "b y")
	f.wantRefusal(l, &wire.Publish{Log: f.log.ID, Batch: b}, code.BadRequest)
	f.wantRefusal(l, &wire.Call{KeepMs: 1000, Publish: wire.Publish{Log: f.log.ID, Independent: true, Batch: b}}, code.BadRequest)
	if _, err := ingress.ShardImport(&wire.Import{Log: f.log.ID, Batch: b}, batch.Limits{}, time.Now); code.From(err).Code != code.BadRequest {
		t.Errorf("an import got %v", err)
	}
}
