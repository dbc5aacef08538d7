// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
)

const commitAt = "POST /streams/s/cursors/d/commit?position="

func (c caller) page(query string) recordPage {
	c.t.Helper()
	return parse[recordPage](c.want(200, "GET /streams/s/records?"+query, "").body)
}

func TestDurablePagesResumeAtTheCommit(t *testing.T) {
	simulate(t, testDurablePagesResumeAtTheCommit)
}

func testDurablePagesResumeAtTheCommit(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post, numbered(0, 30), "Content-Type", ndjsonType)
	gateways := []caller{f.caller, f.another((*httptest.Server).Start)}
	f.page("durable=d&limit=7") // never committed
	var values, positions []string
	for i := range 10 {
		page := gateways[i%2].page("durable=d&limit=7")
		for _, r := range page.Items {
			values = append(values, *r.Value)
		}
		positions = append(positions, page.Position)
		gateways[1-i%2].want(204, commitAt+page.Position, "")
	}
	if slices.Sort(values); len(values) != 30 || len(slices.Compact(values)) != 30 {
		t.Fatalf("read %v", values)
	}
	f.want(204, commitAt+positions[0], "") // a late commit does not rewind
	f.want(200, post, "new")
	f.node.Restart()
	if got := f.callerAt(f.node.HTTP()).records("durable=d&from=earliest"); len(got) != 1 || *got[0].Value != "new" {
		t.Errorf("after a restart: %+v", got)
	}
}

func TestDurableTailSurvivesItsCommits(t *testing.T) {
	simulate(t, testDurableTailSurvivesItsCommits)
}

func testDurableTailSurvivesItsCommits(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post+"?key=k", "before")
	tail := f.tail("/streams/s/records?durable=d&from=latest")
	for i := range 3 {
		f.want(200, post+"?key=k", fmt.Sprint(i))
		if r := parse[Record](tail.want(eventMessage)); *r.Value != fmt.Sprint(i) {
			t.Fatalf("got %s, want %d", *r.Value, i)
		}
		if i < 2 {
			var commits sync.WaitGroup
			for range 4 { // they take the cursor from each other
				commits.Go(func() { f.want(204, commitAt+tail.id, "") })
			}
			commits.Wait()
		}
	}
	tail.Close()
	if r := parse[Record](f.tail("/streams/s/records?durable=d").want(eventMessage)); *r.Value != "2" {
		t.Errorf("resumed at %s", *r.Value)
	}
	f.want(200, post+"?key=k", "3")
	if r := parse[Record](f.tail("/streams/s/records?durable=d", "Last-Event-ID", tail.id).want(eventMessage)); *r.Value != "3" {
		t.Errorf("reconnected at %s", *r.Value)
	}
}

func TestDurableReadReportsTrimmedRecords(t *testing.T) {
	simulate(t, testDurableReadReportsTrimmedRecords)
}

func testDurableReadReportsTrimmedRecords(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post+"?key=k", "lost")
	shard := f.records("durable=d")[0].Shard
	f.want(200, post+"?key=k", "kept")
	must(f.node.Connect().Trim(t.Context(), "s", client.TrimBeforeOffset(shard, 1)))
	if got := f.records("durable=d&skip_lost=true"); len(got) != 1 || got[0].Gap == nil || got[0].Gap.Reason != "retention" {
		t.Errorf("got %+v", got)
	}
}

func TestRefusedCommitsMoveNothing(t *testing.T) { simulate(t, testRefusedCommitsMoveNothing) }

func testRefusedCommitsMoveNothing(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post+"?key=a/1", "v")
	at := f.page("durable=d").Position
	foreign := parse[recordPage](f.want(200, "GET /streams/q/records", "").body).Position
	for _, position := range []string{"", "7", at[:len(at)-2], foreign} {
		f.want(400, commitAt+position, "")
	}
	f.want(400, "GET /streams/s/records?durable=", "")
	f.want(400, "GET /streams/s/records?durable=a%20b", "")
	f.key("writer", "publish:default/s").want(403, commitAt+at, "")
	device := f.key("device", "subscribe:default/s:a/#")
	device.want(403, commitAt+at+"&pattern=a/%23", "")
	if len(f.records("durable=d")) != 1 {
		t.Error("the cursor has moved")
	}
	own := strings.Replace(commitAt, "/d/", "/device/", 1) + device.page("durable=device&pattern=a/%23").Position
	device.want(204, own+"&pattern=a/%23", "")
	if got := device.records("durable=device&pattern=a/%23"); len(got) > 0 {
		t.Errorf("after the commit: %+v", got)
	}
}

func TestNewDurableTailStartsAtTheEarliestRecord(t *testing.T) {
	simulate(t, testNewDurableTailStartsAtTheEarliestRecord)
}

func testNewDurableTailStartsAtTheEarliestRecord(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post+"?key=k", "before")
	shared := f.tail("/streams/s/records?durable=a")
	exclusive := f.tail("/streams/s/records?durable=b&exclusive=true")
	unnamed := f.tail("/streams/s/records")
	f.want(200, post+"?key=k", "after")
	shared.wantValue("before")
	exclusive.wantValue("before")
	unnamed.wantValue("after")
}

func TestDurableReadRefusesAStartThatItCannotKeep(t *testing.T) {
	simulate(t, testDurableReadRefusesAStartThatItCannotKeep)
}

func testDurableReadRefusesAStartThatItCannotKeep(t *testing.T) {
	f := start(t, Config{})
	for _, value := range []string{"a", "b", "c", "d"} {
		f.want(200, post+"?key=k", value)
	}
	behind, ahead := f.page("limit=1").Position, f.page("limit=3").Position
	f.want(204, commitAt+f.page("limit=2").Position, "")
	if got := f.records("durable=d&from=" + ahead); len(got) != 1 || *got[0].Value != "d" {
		t.Errorf("from a position ahead of the cursor: %+v", got)
	}
	future := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	for _, query := range []string{"durable=d&from=" + behind, "durable=new&from=" + future} {
		f.want(400, "GET /streams/s/records?"+query, "")
		f.want(400, "GET /streams/s/records?exclusive=true&"+query, "", "Accept", eventsType)
	}
	f.tail("/streams/s/records?durable=d&exclusive=true&from="+behind, "Last-Event-ID", behind).wantValue("c")
}
