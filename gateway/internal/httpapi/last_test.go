// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	wiresession "margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// importAt replaces the stream s with an imported one, whose shard 0 has records at the offsets. Each key is the
// parity of its record's index.
func (f *fixture) importAt(offsets []uint64, end uint64) {
	ctx := f.t.Context()
	f.operator().want(204, "DELETE /streams/s", "")
	f.operator().want(201, "POST /streams", `{"name":"s","shards":2,"import_source":"cluster/topic"}`, "Content-Type", jsonType)
	id := must(f.node.Connect().Info(ctx, "s")).ID
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM([]byte(f.node.Context().CA))
	conn := must(f.node.Network().DialQUIC(ctx, f.node.Address(), trust, wiresession.Config{}))
	defer func() { _ = conn.Close(0, "") }()
	lane := must(wiresession.Greet(ctx, conn, "test", sessiontest.Features))
	must(0, lane.Call(&wire.Auth{Token: f.node.Token("default", time.Hour, token.FullGrant())}, &wire.AuthOk{}))
	var next uint64
	for i, offset := range offsets {
		builder := batch.NewBuilder(batch.Limits{})
		must(0, builder.Add(batch.Record{Key: fmt.Append(nil, i%2)}))
		request := &wire.Import{Log: id, End: next, First: offset, Batch: must(builder.Build(0, 0, batch.None))}
		must(0, lane.Call(request, &wire.Published{}))
		next = offset + 1
	}
	must(0, lane.Call(&wire.Import{Log: id, End: next, First: end}, &wire.Published{}))
}

func offsetsOf(records []Record) (offsets []uint64) {
	for _, r := range records {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

func TestReadsCountNoSkippedOffsets(t *testing.T) { simulate(t, testReadsCountNoSkippedOffsets) }

func testReadsCountNoSkippedOffsets(t *testing.T) {
	// The first 70 skips are the longest, so the shard lists none of the later ones.
	gaps := slices.Concat(slices.Repeat([]uint64{5000}, 70), make([]uint64, 20), []uint64{4000, 1, 0, 0, 2, 900, 0, 3})
	var all []uint64
	var end uint64
	for _, gap := range gaps {
		all = append(all, end+gap)
		end += gap + 1
	}
	f := start(t, Config{})
	f.importAt(all, end+7)
	want := func(c caller, query string, offsets []uint64) {
		t.Helper()
		records := c.records(query)
		if got := offsetsOf(records); !slices.Equal(got, offsets) || slices.ContainsFunc(records, func(r Record) bool { return r.Gap != nil }) {
			t.Errorf("%s: got a gap, or the offsets %v, want %v", query, got, offsets)
		}
	}
	for _, n := range []int{1, 2, 3, 4, 8, 9, 15, 29, 35, len(all) - 1, len(all), 999} {
		want(f.caller, fmt.Sprint("last=", n), all[max(len(all)-n, 0):])
	}
	want(f.caller, "last=3&key=0", all[len(all)-2:][:1])
	// A credential for some keys cannot count the other records.
	want(f.key("even", "subscribe:default/s:0"), "last=2&key=0", []uint64{all[len(all)-4], all[len(all)-2]})

	last := all[len(all)-1]
	for from := last - 3; from <= last; from++ {
		want(f.caller, fmt.Sprint("shard=0&from=", from), []uint64{last})
	}
	page := parse[searchPage](f.want(200, "GET /streams/s/search?order=newest&limit=12", "").body)
	newest := offsetsOf(page.Items)
	if slices.Reverse(newest); !slices.Equal(newest, all[len(all)-12:]) {
		t.Errorf("the newest records of a search have the offsets %v", newest)
	}
}
