// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"errors"
	"testing"
	"time"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

func startImporting(t *testing.T, edit func(*ingress.Config)) *front {
	t.Helper()
	return startWith(t, hosttest.Log(func(l *control.Log) { l.ImportSource = "cluster/topic" }), edit)
}

// importOne returns the request for a record without a producer.
func (f *front) importOne(end, first uint64) *wire.Import {
	f.t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(batch.Record{Value: []byte("v")}); err != nil {
		f.t.Fatal(err)
	}
	b, _ := builder.Build(0, 0, batch.None)
	return &wire.Import{Log: f.log.ID, End: end, First: first, Batch: b}
}

func (f *front) wantImportError(l *session.Lane, request *wire.Import, want code.Code) {
	f.t.Helper()
	var refusal wire.Error
	f.want(l, request, &refusal)
	if !errors.Is(refusal.Err(), want) {
		f.t.Errorf("got %v, want %v", refusal.Err(), want)
	}
}

// publisher verifies tokens that cannot manage a log.
type publisher struct{}

func (publisher) Verify(string) (*token.Claims, error) {
	return &token.Claims{
		Subject: "test", Tenant: "default", ExpiresAt: time.Now().Add(time.Hour),
		Grants: []token.Grant{{Actions: []token.Action{token.Publish, token.Write}, Resource: "*"}},
	}, nil
}

func TestImportNeedsTheManageGrant(t *testing.T) {
	f := startImporting(t, func(c *ingress.Config) { c.Verifier = publisher{} })
	_, l := f.client()
	f.wantImportError(l, f.importOne(0, 5), code.PermissionDenied)
}

func TestImportRefusesAProducersBatch(t *testing.T) {
	f := startImporting(t, nil)
	_, l := f.client()
	f.wantImportError(l, &wire.Import{Log: f.log.ID, Batch: keyedBatch(t, 9, "k", "v")}, code.BadRequest)
}

func TestKafkaListenerGetsRecordsAroundSkipsInOneFrame(t *testing.T) {
	f := startImporting(t, nil)
	c := f.dial()
	control := f.lane(c)
	hello := &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features | wire.FeatureKafkaProducers}
	f.want(control, hello, &wire.HelloOk{})
	f.want(control, &wire.Auth{Token: "good"}, &wire.AuthOk{})
	for end := uint64(0); end < 9; end += 3 {
		f.want(control, f.importOne(end, end+2), &wire.Published{})
	}
	f.want(control, &wire.Import{Log: f.log.ID, End: 9, First: 11}, &wire.Published{})

	l := f.lane(c)
	f.want(l, &wire.Subscribe{Log: f.log.ID, Shards: []wire.Start{{Kind: wire.StartOffset, At: 1}}}, &wire.Subscribed{})
	var d wire.Deliver
	f.next(l, &d)
	rest := []byte(d.Batch)
	for _, offset := range []uint64{2, 5, 8} {
		b, err := batch.CheckStored(rest)
		if err != nil || !b.HasOffsets() || b.BaseOffset() != offset {
			t.Fatalf("the frame lacks the record %d: %v", offset, err)
		}
		rest = rest[len(b):]
	}
	var at wire.Progress
	if f.next(l, &at); at.Next != 11 || len(rest) > 0 {
		t.Errorf("the position is %d, and the frame has %d more bytes", at.Next, len(rest))
	}
}
