// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// searchAll follows a search to its end.
func (c caller) searchAll(stream, query string) (values []string, pages []searchPage) {
	c.t.Helper()
	for cursor := ""; len(pages) < 200; {
		page := parse[searchPage](c.want(200, "GET /streams/"+stream+"/search?"+query+cursor, "").body)
		for _, r := range page.Items {
			values = append(values, *r.Value)
		}
		if pages = append(pages, page); page.Next == "" {
			return values, pages
		}
		cursor = "&cursor=" + page.Next
	}
	c.t.Fatalf("search %s does not end", query)
	return nil, nil
}

// publishInTurn publishes "Value 00" and so on one at a time, and returns the stored records by time.
func (f *fixture) publishInTurn(n int) []Record {
	for i := range n {
		f.want(200, fmt.Sprintf("POST /streams/s/records?key=k/%d", i%7), fmt.Sprintf("Value %02d", i))
	}
	all := f.records("limit=1000")
	slices.SortFunc(all, func(a, b Record) int { return cmp.Compare(*a.Value, *b.Value) })
	return all
}

func valuesWhere(all []Record, keep func(Record) bool) (values []string) {
	for _, r := range all {
		if keep(r) {
			values = append(values, *r.Value)
		}
	}
	return values
}

func TestSearchMergesShardsByTime(t *testing.T) { simulate(t, testSearchMergesShardsByTime) }

func testSearchMergesShardsByTime(t *testing.T) {
	f := start(t, Config{})
	all := f.publishInTurn(30)
	check := func(c caller, query string, want []string) {
		t.Helper()
		if strings.Contains(query, "order=newest") {
			slices.Reverse(want)
		}
		if got, _ := c.searchAll("s", query); len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	device := f.key("device", "subscribe:default/s:k/3")
	for _, order := range []string{"order=oldest&limit=4", "order=newest&limit=4", "order=newest"} {
		check(f.caller, order, valuesWhere(all, func(Record) bool { return true }))
		check(f.caller, order+"&shard=1", valuesWhere(all, func(r Record) bool { return r.Shard == 1 }))
		check(f.caller, order+"&contains=vALUE+1", valuesWhere(all[10:20], func(Record) bool { return true }))
		for _, c := range []caller{f.caller, device} {
			check(c, order+"&pattern=k/3", valuesWhere(all, func(r Record) bool { return *r.Key == "k/3" }))
		}
		device.want(403, "GET /streams/s/search?"+order, "")
		device.want(403, "GET /streams/s/search?pattern=k/4&"+order, "")
	}
	from := "limit=4&from=" + all[12].AppendTime.Format(time.RFC3339Nano)
	check(f.caller, from, valuesWhere(all[12:], func(Record) bool { return true }))
	check(f.caller, from+"&order=newest", valuesWhere(all[:12], func(Record) bool { return true }))
	check(f.caller, "shard=0&from=2", valuesWhere(all, func(r Record) bool { return r.Shard == 0 && r.Offset >= 2 }))
	check(f.caller, "shard=0&from=2&order=newest", valuesWhere(all, func(r Record) bool { return r.Shard == 0 && r.Offset <= 2 }))

	_, pages := f.searchAll("s", "limit=4")
	if p := pages[0]; len(p.Items) != 4 || p.Searched != 4 || p.Left != 26 {
		t.Errorf("the first page has %d records, covers %d and leaves %d", len(p.Items), p.Searched, p.Left)
	}
	for _, query := range []string{"from=2", "from=soon", "shard=2", "pattern=a/%23/b", "cursor=AAAA", "order=newest&cursor=" + pages[0].Next} {
		f.want(400, "GET /streams/s/search?"+query, "")
	}
	f.want(400, "GET /streams/q/search?cursor="+pages[0].Next, "")
	f.key("writer", "publish,manage:default/s").want(403, "GET /streams/s/search", "")
}

func TestSearchReadsABoundedPartInEachRequest(t *testing.T) {
	simulate(t, testSearchReadsABoundedPartInEachRequest)
}

func testSearchReadsABoundedPartInEachRequest(t *testing.T) {
	f := start(t, Config{})
	const lines, batches = 10_000, 13
	var want []string
	for i := range batches {
		want = append(want, fmt.Sprint("needle ", i))
		f.want(200, "POST /streams/s/records", strings.Repeat(`{"key":"a","value":"hay"}`+"\n", lines), "Content-Type", ndjsonType)
		f.want(200, fmt.Sprintf("POST /streams/s/records?key=%d", i), want[i])
	}
	for _, order := range []string{"oldest", "newest"} {
		got, pages := f.searchAll("s", "contains=needle&order="+order)
		var searched uint64
		for _, p := range pages {
			if searched += p.Searched; p.Searched > searchRecords {
				t.Errorf("%s: one request searched %d records", order, p.Searched)
			}
		}
		if !slices.Equal(got, want) || searched != batches*(lines+1) {
			t.Errorf("%s: found %q in %d records", order, got, searched)
		}
		slices.Reverse(want)
	}
}

func TestSearchKeepsTheOrderOfLargeRecords(t *testing.T) {
	simulate(t, testSearchKeepsTheOrderOfLargeRecords)
}

func testSearchKeepsTheOrderOfLargeRecords(t *testing.T) {
	f := start(t, Config{})
	var want []string
	for i := range 9 {
		want = append(want, fmt.Sprint(i, strings.Repeat("x", i%3*maxPageBytes/3)))
		f.want(200, fmt.Sprintf("POST /streams/s/records?key=%d", i), want[i])
	}
	for _, order := range []string{"oldest", "newest"} {
		if got, pages := f.searchAll("s", "order="+order); !slices.Equal(got, want) || len(pages) < 3 {
			t.Errorf("%s: got %.1q in %d pages", order, got, len(pages))
		}
		slices.Reverse(want)
	}
}

func TestPartialSearchNamesTheUnavailableShard(t *testing.T) {
	simulate(t, testPartialSearchNamesTheUnavailableShard)
}

func testPartialSearchNamesTheUnavailableShard(t *testing.T) {
	f := start(t, Config{shardWait: patience})
	all := f.publishInTurn(30)
	check := func(query string, missing ...uint32) {
		t.Helper()
		got, pages := f.searchAll("s", "limit=4&"+query)
		want := valuesWhere(all, func(r Record) bool { return !slices.Contains(missing, r.Shard) })
		if strings.Contains(query, "order=newest") {
			slices.Reverse(want)
		}
		if !slices.Equal(got, want) || slices.ContainsFunc(pages, func(p searchPage) bool { return !slices.Equal(p.Missing, missing) }) {
			t.Errorf("%s: got %q in %+v, want %q without shards %v", query, got, pages, want, missing)
		}
	}
	check("partial=true")
	if n := f.gateway.pool.size(); n != 1 {
		t.Errorf("%d clients while all shards are available", n)
	}

	id := must(f.node.Connect().Info(t.Context(), "s")).ID
	segment := must(filepath.Glob(filepath.Join(f.node.Dir(), "shards", id.String(), "0", "*.seg")))[0]
	restartWith := func(change func()) {
		f.node.Stop()
		change()
		f.node.StartAgain()
		f.caller = f.callerAt(f.node.HTTP())
	}
	var intact []byte
	restartWith(func() {
		intact = must(os.ReadFile(segment))
		must(0, os.WriteFile(segment, []byte(strings.Repeat("x", len(intact))), 0o600))
	})
	check("partial=true", 0)
	check("partial=true&order=newest", 0)
	const search = "GET /streams/s/search?"
	for query, status := range map[string]int{
		"": 503, "partial=true&shard=0": 503, "partial=true&shard=1": 200, "partial=true&shard=2": 400, "partial=true&from=2": 400,
	} {
		f.want(status, search+query, "")
	}
	f.want(503, "POST /streams/s/trim?before=latest", "")
	f.key("writer", "publish,manage:default/s").want(403, search+"partial=true", "")
	first := parse[searchPage](f.want(200, search+"partial=true&limit=1", "").body)

	restartWith(func() { must(0, os.WriteFile(segment, intact, 0o600)) })
	check("partial=true")
	rest := parse[searchPage](f.want(200, search+"partial=true&cursor="+first.Next, "").body)
	if !slices.Equal(rest.Missing, []uint32{0}) || slices.ContainsFunc(rest.Items, func(r Record) bool { return r.Shard == 0 }) {
		t.Errorf("the shard entered a search that began without it: %+v", rest)
	}
}

func TestTrimDeletesWhatItsDryRunReported(t *testing.T) {
	simulate(t, testTrimDeletesWhatItsDryRunReported)
}

func testTrimDeletesWhatItsDryRunReported(t *testing.T) {
	f := start(t, Config{})
	all := f.publishInTurn(20)
	trim := func(c caller, query string, deleted, kept uint64, stored int) trimResult {
		t.Helper()
		got := parse[trimResult](c.want(200, "POST /streams/s/trim?"+query, "").body)
		if n := len(f.records("")); got.Deleted != deleted || got.Kept != kept || n != stored {
			t.Errorf("%s: got %+v and %d stored, want %d deleted, %d kept and %d stored", query, got, n, deleted, kept, stored)
		}
		return got
	}
	f.key("user", "publish,subscribe,consume:default/s").want(403, "POST /streams/s/trim?before=latest", "")
	for _, query := range []string{"earliest", "3", "soon", "99&shard=0", "1&shard=2", "0/1,1/99", "0/1,0/2", "0/1,2", "0/1&shard=1", "2999-01-01", "latest&shard="} {
		f.want(400, "POST /streams/s/trim?before="+query, "")
	}
	byTime := "before=" + all[5].AppendTime.Format(time.RFC3339Nano)
	manager := f.key("manager", "manage:default/s")
	trim(f.caller, byTime+"&dry_run=true", 5, 15, 20)
	trim(manager, byTime, 5, 15, 15)
	planned := trim(manager, "before=latest&dry_run=true", 15, 0, 15)
	f.want(200, "POST /streams/s/records", "published after the dry run")
	trim(manager, "before="+planned.Before, 15, 1, 1)
	trim(manager, "before="+planned.Before, 0, 1, 1)
}
