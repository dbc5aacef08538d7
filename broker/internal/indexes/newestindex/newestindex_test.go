// SPDX-License-Identifier: Apache-2.0

package newestindex_test

import (
	"math/rand/v2"
	"testing"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// A read of a scattered log must not take an older value in another shard for a trimmed key's newest.
func TestForgottenCoversATrimThatATransactionHoldsBack(t *testing.T) {
	l := hosttest.Log(func(*control.Log) {})
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	s, a := r.Shard(l.ID, 0), hosttest.NewAnswers()
	publish := func(request *host.Request) (ack shard.Ack) {
		t.Helper()
		if err := s.Submit(request); err != nil {
			t.Fatal(err)
		}
		hosttest.Eventually(t, "an acknowledgement", func() (ok bool) {
			a.Mu.Lock()
			defer a.Mu.Unlock()
			ack, ok = a.Acks[request.Correlation]
			return ok
		})
		return ack
	}
	if err := s.ChangeSlot(hosttest.Within(t), shard.ChangeSlot{Producer: 7, Name: "id", Number: 1}); err != nil {
		t.Fatal(err)
	}
	staged := publish(hosttest.StagedRequest(t, a, 1, 7))
	hosttest.Eventually(t, "a later time", func() bool { return s.Now() > staged.AppendTime })
	trimmed := publish(hosttest.Request(t, a, 2, hosttest.Value(2)))
	if _, err := s.Trim(hosttest.Within(t), 1); err != nil {
		t.Fatal(err)
	}
	if forgotten, err := s.Forgotten(); err != nil || forgotten < trimmed.AppendTime {
		t.Errorf("the shard has forgotten up to %d (%v), but a record of %d is trimmed", forgotten, err, trimmed.AppendTime)
	}
}
