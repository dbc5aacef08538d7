// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func wantText(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s lacks %s: %s", what, want, got)
	}
}

// callGateway sends a request for a path in the default namespace, and returns the response's body.
func callGateway(t *testing.T, p *process.Process, method, path string) string {
	t.Helper()
	url := p.HTTP() + "/v1/tenants/default/namespaces/default" + path
	request, err := http.NewRequestWithContext(within(t), method, url, nil)
	must(t, err)
	request.Header.Set("Authorization", "Bearer "+p.Context().APIKey)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(t, err)
	return string(body)
}

// Each log has two records, a repair's gap and a third record. Each reader has read the first.
func TestReservedOffsetsAreNeitherLagNorLosses(t *testing.T) {
	t.Parallel()
	p, s := startKafkaNode(t, "")
	run := func(line string) string { return p.Must(nil, strings.Fields(line)...) }
	publish := func() {
		run("pub s v")
		run("push q v")
	}
	run("stream create s")
	run("queue create q")
	publish()
	run("sub s --durable reader --from earliest --end")
	publish()
	crashWithJournal(t, p)
	must(t, os.Remove(filepath.Join(p.Data(), "journal")))
	p.Must(nil, "log", "repair", p.Data(), "--accept-loss")
	p.Start()
	publish()
	member := kafkaClient(t, s, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("s"), kgo.DisableAutoCommit())
	await.True(t, "the member to join", func() bool { return poll(within(t), t, member).NumRecords() > 0 })
	must(t, member.CommitRecords(within(t), &kgo.Record{Topic: "s", LeaderEpoch: -1}))
	member.Close()

	wantText(t, "the list of cursors", run("stream cursors s -o json"), `"behind":2,`)
	cursors, err := p.Control().Cursors(within(t), control.DefaultTenant, control.DefaultNamespace, "s")
	if err != nil || len(cursors) != 1 || cursors[0].Lag != 2 {
		t.Errorf("cursors over REST: %+v, %v", cursors, err)
	}
	group, err := p.Control().KafkaGroup(within(t), control.DefaultTenant, control.DefaultNamespace, "g")
	if err != nil || group.Lag != 2 {
		t.Errorf("the Kafka group's lag: %d, %v", group.Lag, err)
	}
	if n, err := p.Connect().Queue("q").Purge(within(t)); err != nil || n != 3 {
		t.Errorf("purged %d messages: %v", n, err)
	}

	sub, err := p.Connect().Subscribe(within(t), "s", client.FromEarliest())
	must(t, err)
	if lag := sub.Lag(); lag != 3 {
		t.Errorf("a subscription's lag is %d, want 3", lag)
	}
	sub.Close()
	for _, order := range []string{"oldest", "newest"} {
		page := callGateway(t, p, http.MethodGet, "/streams/s/search?limit=2&order="+order)
		wantText(t, "a search from the "+order, page, `"searched":2,"left":1}`)
	}

	run("sub s --from earliest --end")
	wantText(t, "the trim's result", callGateway(t, p, http.MethodPost, "/streams/s/trim?before=latest"), `"deleted":3,`)
	run("sub s --durable reader --end --skip-lost")
	for reason, want := range map[string]float64{"accepted_loss": 0, "retention": 2} {
		label := `{reason="` + reason + `"}`
		var metrics map[string]float64
		await.True(t, "a gap of "+reason, func() bool {
			metrics, err = p.Metrics()
			return err == nil && metrics["margay_gaps_total"+label] > 0 && metrics["margay_gap_records_total"+label] >= want
		})
		if got := metrics["margay_gap_records_total"+label]; got != want {
			t.Errorf("%s: subscriptions have missed %.0f records, want %.0f", reason, got, want)
		}
	}
}

func TestReleasedBinaryHasItsCursorsListedByThisTree(t *testing.T) {
	needReleased(t)
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, process.Binary(t), old, "margay", []step{
		{command: "stream create s"},
		{command: "sub s --durable reader --from earliest --end"},
		{command: "stream cursors s", want: "reader"},
	})
}
