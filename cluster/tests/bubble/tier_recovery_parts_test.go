// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/control"
)

// lostQuietNode returns a new node, whose store has 32 objects and then 4 parts, of one record each.
func lostQuietNode(t *testing.T, b *Bubble) *archive {
	a := newArchive(t, b)
	a.startNode()
	a.claim()
	a.create(control.LogSpec{SegmentAge: new(control.Duration(time.Second)), LocalMaxAge: new(control.Duration(5 * time.Second))})
	for i := range 36 {
		a.write(i, i+1)
	}
	a.startNode()
	a.claim()
	if len(a.objects()) != 32 || len(a.parts()) != 4 {
		t.Fatalf("the store has %d objects and %d parts", len(a.objects()), len(a.parts()))
	}
	return a
}

func (a *archive) parts() []tier.Object {
	return must(tier.NewDir(a.fs, storeDir).List(a.t.Context(), a.id+"/0/open/"))(a.t)
}

func TestRecoveryJoinsTheParts(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := lostQuietNode(t, b)
		if s := a.wantState(control.RecoveryReady, control.RecoverRequest{DryRun: true}); s.ToOffset != 36 || len(a.objects()) != 32 {
			t.Fatalf("a dry run has found %+v, and left %d objects", s, len(a.objects()))
		}
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		a.wantRecords(0, 36)
		waitUntil(t, "the parts are deleted", func() bool { return len(a.parts()) == 0 })
		a.write(36, 37)
		a.wantState(control.RecoveryComplete, control.RecoverRequest{})
		if len(a.objects()) != 33 || len(a.parts()) != 1 {
			t.Errorf("the store has %d objects and %d parts", len(a.objects()), len(a.parts()))
		}
	})
}

func TestRecoveryReportsALostPart(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := lostQuietNode(t, b)
		must(0, a.fs.Remove(storeDir+"/"+a.parts()[2].Name))(t)
		a.wantState(control.RecoveryLossy, control.RecoverRequest{})
		a.wantState(control.RecoveryDone, control.RecoverRequest{AcceptLoss: true})
		a.wantRecords(0, 34)
	})
}

func TestRecoveryTakesBackAnAcceptedLoss(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, ctx := filledNode(t, b), t.Context()
		object := a.objects()[2]
		must(0, a.fs.Rename(object, storeDir+"/aside"))(t)
		must(0, a.client.AcceptLoss(ctx, "s", must(a.client.LostObjects(ctx, "s"))(t)))(t)
		must(0, a.fs.Rename(storeDir+"/aside", object))(t)
		if _, gaps := a.replay(); gaps != 1 {
			t.Fatalf("the replay has %d gaps", gaps)
		}
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		a.wantRecords(0, 60)
	})
}
