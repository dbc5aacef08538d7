// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
)

const jobList = "GET /queues/q/groups/g/jobs?"

// jobs reads all pages.
func (c caller) jobs(query string) (all []job) {
	c.t.Helper()
	for cursor, pages := "", 0; pages < 200; pages++ {
		page := parse[jobPage](c.want(200, jobList+query+cursor, "").body)
		all = append(all, page.Items...)
		if page.Next == "" {
			return all
		}
		cursor = "&cursor=" + page.Next
	}
	c.t.Fatalf("%s: the pages do not end", query)
	return nil
}

func keysOf(jobs []job) string {
	keys := make([]string, len(jobs))
	for i, j := range jobs {
		keys[i] = *j.Key
	}
	return strings.Join(keys, " ")
}

func startWithLongClaims(t *testing.T) *fixture {
	f := start(t, Config{})
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour}))
	return f
}

func TestJobsInFlightComeLongestFirstAcrossShards(t *testing.T) {
	simulate(t, testJobsInFlightComeLongestFirstAcrossShards)
}

func testJobsInFlightComeLongestFirstAcrossShards(t *testing.T) {
	f := startWithLongClaims(t)
	const count = 12
	var lines strings.Builder
	for i := range count { // a shard's jobs share a batch, which the listing reads out of order
		fmt.Fprintf(&lines, `{"key":"%d/%d","value":%d,"delay":"1h"}`+"\n", i%2, i, i)
	}
	f.want(200, push, lines.String(), "Content-Type", ndjsonType)
	waiting := f.jobs("state=delayed&limit=5")
	if len(waiting) != count || waiting[0].Shard == waiting[count-1].Shard {
		t.Fatalf("want %d delayed jobs in two shards, got %+v", count, waiting)
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(count, func(i, j int) { waiting[i], waiting[j] = waiting[j], waiting[i] })
	var first message
	for i, j := range waiting {
		f.want(200, "POST /queues/q/messages/"+j.ID+"/reschedule?delay=0s", "")
		m := f.receive(fmt.Sprint("wait=20s&worker=w", i))[0]
		if i == 0 {
			f.want(204, m.do("nack?delay=1ms"), "")
			first = f.receive("wait=20s&worker=w0")[0]
		}
		time.Sleep(10 * time.Millisecond)
	}
	f.want(200, first.do("extend"), "") // a hung worker goes on extending its claim

	odd := slices.DeleteFunc(slices.Clone(waiting), func(j job) bool { return !strings.HasPrefix(*j.Key, "1/") })
	for _, limit := range []string{"1", "5", "1000"} {
		if got := keysOf(f.jobs("state=in_flight&limit=" + limit)); got != keysOf(waiting) {
			t.Errorf("%s at a time: got %s, want %s", limit, got, keysOf(waiting))
		}
		if got := keysOf(f.jobs("state=in_flight&prefix=1/&limit=" + limit)); got != keysOf(odd) {
			t.Errorf("%s at a time, with a prefix: got %s, want %s", limit, got, keysOf(odd))
		}
	}
	page := parse[jobPage](f.want(200, jobList+"state=in_flight", "").body)
	longest, second := page.Items[0], page.Items[1]
	if page.Order != "longest_first" || longest.Worker != "w0" || longest.Attempt != 2 || second.Worker != "w1" || second.Attempt != 1 {
		t.Errorf("order %s: %+v and %+v", page.Order, longest, second)
	}
	if ran := page.Now.Sub(longest.Since); ran < count*10*time.Millisecond || ran > patience {
		t.Errorf("the longest job has run for %v", ran)
	}
}

func TestJobsThatStartTogetherAreListedOnce(t *testing.T) {
	simulate(t, testJobsThatStartTogetherAreListedOnce)
}

func testJobsThatStartTogetherAreListedOnce(t *testing.T) {
	f := startWithLongClaims(t)
	f.want(200, push, keyedLines(20), "Content-Type", ndjsonType)
	var held []message
	for len(held) < 20 {
		held = append(held, f.receive("max=20&wait=20s&start_window=2")...)
	}
	all := f.jobs("state=in_flight&limit=1000")
	if len(all) != 20 || all[0].Prefetched || !all[19].Prefetched || !all[19].Since.IsZero() {
		t.Fatalf("want 20 jobs, the prefetched ones last, got %+v", all)
	}
	for _, limit := range []string{"1", "3"} {
		if got := keysOf(f.jobs("state=in_flight&limit=" + limit)); got != keysOf(all) {
			t.Errorf("%s at a time: got %s, want %s", limit, got, keysOf(all))
		}
	}
	// A prefetched job runs from its first extension, and not from its delivery.
	time.Sleep(10 * time.Millisecond)
	before := time.Now()
	last := held[slices.IndexFunc(held, func(m message) bool { return *m.Key == *all[19].Key })]
	f.want(200, last.do("extend"), "")
	if got := f.jobs("state=in_flight&key=" + *last.Key)[0]; got.Prefetched || got.Since.Before(before.Add(-5*time.Millisecond)) {
		t.Errorf("extended at %v: %+v", before, got)
	}
}

func TestJobsAreSelectedByStateKeyAndError(t *testing.T) {
	simulate(t, testJobsAreSelectedByStateKeyAndError)
}

func testJobsAreSelectedByStateKeyAndError(t *testing.T) {
	f := startWithLongClaims(t)
	for key, outcome := range map[string]string{
		"eu/1": "reject?reason=No+Column+total", "eu/2": "reject?reason=timeout", "us/1": "reject?reason=no+column+tax",
		"us/2": "nack?delay=1h&reason=timeout",
	} {
		f.want(200, push+"?key="+key, "job")
		f.want(204, f.receive("wait=20s")[0].do(outcome), "")
	}
	f.want(200, push+"?key=eu/3", "job")
	f.want(200, push+"?key=eu/4&delay=1h", "job")
	for query, want := range map[string]string{
		"state=ready": "eu/3", "state=delayed": "eu/4 us/2", "state=in_flight": "", "state=dead": "eu/1 eu/2 us/1",
		"state=dead&error=no+COLUMN": "eu/1 us/1", "state=dead&error=column&prefix=eu/": "eu/1", "state=dead&key=eu/2": "eu/2",
		"state=dead&pattern=%2B/1": "eu/1 us/1", "state=delayed&error=timeout": "us/2", "state=dead&error=none": "",
	} {
		for _, limit := range []string{"&limit=1", ""} {
			got := f.jobs(query + limit)
			slices.SortFunc(got, func(a, b job) int { return cmp.Compare(*a.Key, *b.Key) })
			if keysOf(got) != want {
				t.Errorf("%s: got %q, want %q", query+limit, keysOf(got), want)
			}
		}
	}
	if got := f.jobs("state=dead&key=eu/2&values=false")[0]; got.Value != nil || got.Reason != "rejected" || got.Error != "timeout" || got.Since.IsZero() {
		t.Errorf("without its value: %+v", got)
	}
	for _, query := range []string{"state=dead&key=", "state=dead&key=a&prefix=b", "state=dead&cursor=x", "state=dead&pattern=%23/a"} {
		f.want(400, jobList+query, "")
	}
	f.want(422, jobList, "")
	f.want(422, jobList+"state=settled", "")
	f.want(404, "GET /queues/q/groups/other/jobs?state=in_flight", "")
	f.key("worker", "consume:default/q").want(200, jobList+"state=dead", "")
	for name, grant := range map[string]string{"producer": "publish:default/q", "manager": "manage:default/q", "partial": "consume:default/q:eu/#"} {
		denied := f.key(name, grant)
		denied.want(403, jobList+"state=dead", "")
		denied.want(403, jobList+"state=in_flight", "")
	}
}

func TestPageOfJobsIsBounded(t *testing.T) { simulate(t, testPageOfJobsIsBounded) }

func testPageOfJobsIsBounded(t *testing.T) {
	f := startWithLongClaims(t)
	for range 6 {
		f.want(200, push, strings.Repeat(`{"key":"k","value":1}`+"\n", 1000), "Content-Type", ndjsonType)
	}
	if page := parse[jobPage](f.want(200, jobList+"state=ready&error=none", "").body); len(page.Items) > 0 || page.Next == "" {
		t.Errorf("one request has searched the whole queue: %+v", page)
	}
	if got := len(f.jobs("state=ready&limit=1000&values=false")); got != 6000 {
		t.Errorf("listed %d jobs", got)
	}
}
