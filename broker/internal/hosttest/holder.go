// SPDX-License-Identifier: Apache-2.0

package hosttest

import (
	"testing"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// KeepNewest makes a log keep the newest record of each key, in small segments.
func KeepNewest(l *control.Log) {
	l.Keep, l.MaxKeys, l.SegmentBytes = control.KeepNewest, 1000, 16<<10
}

// Holder publishes to a shard and reads it by key.
type Holder struct {
	T           *testing.T
	Shard       *host.Shard
	Answers     *Answers
	Correlation uint64 // number of the last request
}

// Hold returns a holder for the first shard of a log, once that is open.
func Hold(t *testing.T, r *Rig, l control.Log) *Holder {
	t.Helper()
	return &Holder{T: t, Shard: r.Shard(l.ID, 0), Answers: NewAnswers()}
}

// Put publishes one value.
func (h *Holder) Put(key, val string, edit ...func(*host.Request)) (shard.Ack, *code.Error) {
	h.T.Helper()
	return h.Send(batch.Record{Key: []byte(key), Value: []byte(val), Timestamp: 1}, edit...)
}

// Send publishes one record and returns the response.
func (h *Holder) Send(rec batch.Record, edit ...func(*host.Request)) (shard.Ack, *code.Error) {
	h.T.Helper()
	h.Correlation++
	r := RequestOf(h.T, h.Answers, h.Correlation, rec)
	for _, f := range edit {
		f(r)
	}
	return Ask(h.T, h.Shard, h.Answers, r)
}

// Keys waits for the key index and returns it.
func (h *Holder) Keys() *keyindex.Index {
	h.T.Helper()
	var x *keyindex.Index
	Eventually(h.T, "the key index", func() bool {
		var err *code.Error
		x, err = h.Shard.Keys(Within(h.T))
		return err == nil
	})
	return x
}

// Want fails the test unless a key's stored value is as given.
func (h *Holder) Want(key, want string) {
	h.T.Helper()
	Eventually(h.T, "a read that does not race with compaction", func() bool {
		e, ok := h.Keys().Get([]byte(key))
		if !ok {
			h.T.Fatalf("key %s is not in the index", key)
		}
		stored, err := h.Shard.Read(nil, e.Sequence, 1)
		if err != nil || len(stored) == 0 { // the index is updated before Read sees the batch
			return false
		}
		r, err := shard.FindRecord(batch.Batch(stored), e.Offset)
		if err != nil || string(r.Value) != want {
			h.T.Fatalf("%s holds %.20q, %v; want %.20q", key, r.Value, err, want)
		}
		return true
	})
}

// Ask submits a request and returns its response.
func Ask(t *testing.T, s *host.Shard, a *Answers, r *host.Request) (shard.Ack, *code.Error) {
	t.Helper()
	if err := s.Submit(r); err != nil {
		t.Fatal(err)
	}
	var (
		ack shard.Ack
		err *code.Error
	)
	Eventually(t, "a response", func() bool {
		a.Mu.Lock()
		defer a.Mu.Unlock()
		var ok bool
		err = a.Errs[r.Correlation]
		ack, ok = a.Acks[r.Correlation]
		return ok || err != nil
	})
	return ack, err
}

// WantRefusal fails the test unless err is a refusal with the given code.
func WantRefusal(t *testing.T, err *code.Error, c code.Code) {
	t.Helper()
	if err == nil || err.Code != c || err.Class != code.ClassRefused {
		t.Fatalf("refused with %+v, want %v", err, c)
	}
}

// StagedRequest returns the first publish of a transactional producer.
func StagedRequest(t *testing.T, a *Answers, corr, producer uint64) *host.Request {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	_ = builder.Add(batch.Record{Value: Value(corr)}) // within every limit
	request := Request(t, a, corr, Value(corr))
	request.Publish.Batch, _ = builder.Build(producer, 1, batch.None)
	request.Publish.Connection = 1
	return request
}
