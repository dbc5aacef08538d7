// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"path"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/storage/vfs"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// importedNode returns a single node whose stream is being imported, and has a record at every third offset.
func importedNode(t *testing.T, b *Bubble) (a *archive, offsets []uint64) {
	a, ctx := newArchive(t, b), t.Context()
	a.maxFormat = control.FormatMinimum // a later version has its own format of descriptions
	a.startNode()
	a.claim()
	a.create(control.LogSpec{ImportSource: new("cluster/topic")})
	conn := a.node.Dial(NodeAddress().String(), session.Config{})
	lane := must(session.Greet(ctx, conn, "test", sessiontest.Features))(t)
	must(0, lane.Call(&wire.Auth{Token: must(a.api.Token(ctx))(t).Token}, &wire.AuthOk{}))(t)
	conn.SetMaxFrame(wire.MaxFrame)
	id := must(batch.ParseLogID(a.id))(t)
	for end := uint64(0); end < 90; end += 3 {
		builder := batch.NewBuilder(batch.Limits{})
		must(0, builder.Add(batch.Record{Value: segmentedValue(int(end + 2))}))(t)
		request := &wire.Import{Log: id, End: end, First: end + 2, Batch: must(builder.Build(0, 0, batch.None))(t)}
		must(0, lane.Call(request, &wire.Published{}))(t)
		offsets = append(offsets, request.First)
	}
	must(0, conn.Close(0, ""))(t)
	a.settle()
	return a, offsets
}

// wantImported recovers the stream, and requires its uploaded records without a gap.
func (a *archive) wantImported(offsets []uint64) {
	a.t.Helper()
	s := a.wantState(control.RecoveryDone, control.RecoverRequest{})
	uploaded, _ := slices.BinarySearch(offsets, s.ToOffset)
	if got, gaps := a.replay(); uploaded < len(offsets)/2 || !slices.Equal(got, offsets[:uploaded]) || gaps > 0 {
		a.t.Fatalf("recovered up to offset %d, and got the offsets %v with %d gaps", s.ToOffset, got, gaps)
	}
	for from := range uint64(6) {
		sub := must(a.client.Subscribe(a.t.Context(), "s", client.FromOffset(0, from)))(a.t)
		for r, err := range sub.Records(timeout(a.t, patience)) {
			if err != nil || r.Gap != nil || r.Offset != offsets[from/3] {
				a.t.Fatalf("from offset %d: got offset %d, %+v, %v", from, r.Offset, r.Gap, err)
			}
			break
		}
		sub.Close()
	}
}

func TestRecoveryKeepsSkips(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, offsets := importedNode(t, b)
		a.update(control.LogPatch{ImportSource: new("")})
		described := must(vfs.ReadFile(a.fs, path.Join(storeDir, a.id, "shard-0.json"), 1<<20))(t)
		if !strings.HasPrefix(string(described), `{"format":2,`) {
			t.Errorf("the description begins with %.20s, want format 2", described)
		}

		a.startNode()
		a.claim()
		a.wantState(control.RecoveryReady, control.RecoverRequest{DryRun: true})
		a.wantImported(offsets)
	})
}

func TestRecoveryKeepsAnUnfinishedImport(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, offsets := importedNode(t, b)
		a.startNode()
		a.claim()
		a.wantImported(offsets)
	})
}
