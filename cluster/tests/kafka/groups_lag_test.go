// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestLagOfAPartlyCommittedGroupIsALowerBound(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", partitions)
	s.createTopic("other", 1)
	s.fill("t", 0, 30)
	member := s.group("billing")
	expectCode(t, "commit", member.commit("t", 0, 4), nil)
	expectCode(t, "commit", s.group("elsewhere").commit("other", 0, 0), nil)
	if g := awaitLags(t, s.control, "billing", "t/0:4+6"); g.Lag != 6 || g.Uncommitted != 20 || !g.LagIsLowerBound || len(g.Unassigned) != 2 {
		t.Errorf("got %+v", g)
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	rules, err := os.ReadFile("../../../deploy/monitoring/alerts.yaml")
	must(t, err)
	for metric, value := range map[string]string{"margay_kafka_group_lag_records": "6", "margay_kafka_group_uncommitted_records": "20"} {
		s.awaitMetrics(metric + `{group="billing",log="default/default/t"} ` + value)
		if !strings.Contains(string(rules), metric) {
			t.Errorf("no alert uses %s", metric)
		}
	}
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"kafka-group list", ">=6", 0},
		{"kafka-group info billing", "20 records more", 0},
		{"lag t", ">=6", 0},
		{"group list t", "Kafka groups consume default/default/t: billing (lag >=6); see", 0},
		{"group info t billing", "margay kafka-group info billing", 5},
	} {
		eventually(t, c.args+" prints "+c.want, func() bool {
			return strings.Contains(operator.Run(t, s.context, c.code, append(strings.Fields(c.args), "--output=text")...), c.want)
		})
	}

	expectCode(t, "commit", member.commit("t", 1, 10), nil)
	expectCode(t, "commit", member.commit("t", 2, 9), nil)
	if g := awaitLags(t, s.control, "billing", "t/0:4+6 t/1:10+0 t/2:9+1"); g.LagIsLowerBound {
		t.Errorf("with a commit in every shard: %+v", g)
	}
}

func TestHintAtKafkaGroupsWithASlowListing(t *testing.T) {
	t.Parallel()
	var hanging atomic.Bool
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	expectCode(t, "commit", s.group("billing").commit("t", 0, 0), nil)
	target, err := url.Parse(s.context.HTTP)
	must(t, err)
	target.Scheme = "http" // the proxy lacks the CA
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		if r.In.URL.Query().Has("log") {
			time.Sleep(2500 * time.Millisecond)
			if hanging.Load() {
				<-r.In.Context().Done()
			}
		}
		r.SetURL(target)
	}})
	defer proxy.Close()
	slow := s.context
	slow.HTTP = proxy.URL
	eventually(t, "the hint names the group", func() bool {
		return strings.Contains(operator.Run(t, slow, 0, "group", "list", "t", "--output=text"), "billing")
	})

	hanging.Store(true)
	for args, exit := range map[string]int{"group list t": 0, "group info t billing": 5} {
		out := operator.Run(t, slow, exit, append(strings.Fields(args), "--output=text")...)
		if !strings.Contains(out, "Kafka groups of default/default/t timed out") {
			t.Errorf("%s hides that the search failed: %s", args, out)
		}
	}
	if out := operator.Run(t, slow, 5, "group", "info", "t", "billing", "--output=json"); !json.Valid([]byte(out)) {
		t.Errorf("the error is not JSON: %s", out)
	}
}

func TestListingOfGroupsSpansPages(t *testing.T) { simulate(t, testListingOfGroupsSpansPages) }

func testListingOfGroupsSpansPages(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 12) // so that pages end at their limit of rows
	names := make([]string, 1100)
	for i := range names {
		names[i] = fmt.Sprintf("a/%04d", i)
	}
	s.dialCoordinator()
	s.commitForAll(names, "t")
	cfg := s.context.Client()
	cfg.Dial = s.dialContext
	cfg.Timeout = patience // each page for one log reads all offsets, which takes seconds across a slow link
	api, err := control.NewClient(cfg)
	must(t, err)
	defer api.Close()
	for _, log := range []string{"", "t"} {
		var all []control.KafkaGroup
		eventually(t, "the listing is complete", func() bool {
			got, incomplete, err := api.KafkaGroupsOf(within(t), "default", "default", log)
			must(t, err)
			all = got
			return !incomplete
		})
		if !slices.EqualFunc(all, names, func(g control.KafkaGroup, name string) bool { return g.Name == name && len(g.Offsets) == 1 }) {
			t.Errorf("log %q: %d groups are listed, want each of %d once, with its offset", log, len(all), len(names))
		}
	}
}

func TestExpiredRecordsAtTheEndAreNoLag(t *testing.T) {
	simulate(t, testExpiredRecordsAtTheEndAreNoLag)
}

func testExpiredRecordsAtTheEndAreNoLag(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("stream", 1)
	s.createTopic("table", 1, "cleanup.policy", "compact,delete", "retention.ms", "1000")
	ctx, c, native := within(t), s.dial(), s.connect().Publisher("stream")
	publish := func(ttl time.Duration) {
		_, err := native.Publish(ctx, client.Record{Value: []byte("v"), TTL: ttl})
		must(t, err)
	}
	publish(0)
	publish(time.Microsecond)
	s.writer("table")(0, "k", "v")
	await.True(t, "the retention's tombstone", func() bool { return c.listOffset("table", -1) == 2 })

	done := s.group("done")
	expectCode(t, "commit", done.commit("stream", 0, 1), nil)
	expectCode(t, "commit", done.commit("table", 0, 1), nil)
	expectCode(t, "commit", s.group("behind").commit("stream", 0, 0), nil)
	awaitLags(t, s.control, "done", "stream/0:1+0 table/0:1+0")
	awaitLags(t, s.control, "behind", "stream/0:0+2")
	publish(0)
	awaitLags(t, s.control, "done", "stream/0:1+2 table/0:1+0")
}

func TestLibrdkafkaCommitsPastExpiriesAtTheEnd(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact,delete")
	s.writer("t")(0, "deleted", "a")
	s.writer("t")(0, "kept", "b")
	expectCode(t, "DeleteRecords", s.dial().deleteRecords("t", 1).ErrorCode, nil) // its expiry takes offset 2
	out, err := s.kcat("-G", "g", "-e", "-q", "-X", "auto.offset.reset=earliest", "t").Output()
	must(t, err)
	if committed := s.group("g").offsets()["t/0"]; string(out) != "b\n" || committed != 3 {
		t.Errorf("kcat read %q and committed %d, want b and the end offset, 3", out, committed)
	}
}
