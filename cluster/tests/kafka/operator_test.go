// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// lags returns a group's rows as "LOG/SHARD:OFFSET+LAG".
func lags(g control.KafkaGroup) string {
	known := func(n *int64) any {
		if n == nil {
			return "?"
		}
		return *n
	}
	var rows []string
	for _, o := range g.Offsets {
		rows = append(rows, fmt.Sprintf("%s/%d:%v+%v", o.Log, o.Shard, known(o.Offset), known(o.Lag)))
	}
	return strings.Join(rows, " ")
}

// settled repeats a REST request while it fails in a way that a stall can cause.
func settled(tb testing.TB, request func() error) (err error) {
	tb.Helper()
	eventually(tb, "the brokers respond", func() bool {
		err = request()
		return err == nil || code.From(err).Class == code.ClassFatal
	})
	return err
}

// awaitLags waits until a client sees the given rows in a group.
func awaitLags(tb testing.TB, c *control.Client, name, want string) (g control.KafkaGroup) {
	tb.Helper()
	last := want
	eventually(tb, "the group has "+want, func() bool {
		var err error
		if g, err = c.KafkaGroup(within(tb), "default", "default", name); lags(g) != last {
			last = lags(g)
			tb.Logf("%s: %v", last, err)
		}
		return err == nil && last == want
	})
	return g
}

func resetGroup(tb testing.TB, c *control.Client, name string, r control.KafkaReset) (g control.KafkaGroup, err error) {
	tb.Helper()
	err = settled(tb, func() (err error) {
		g, err = c.ResetKafkaGroup(within(tb), "default", "default", name, r)
		return err
	})
	return g, err
}

func deleteGroup(tb testing.TB, c *control.Client, name string) error {
	tb.Helper()
	uncertain := false
	return settled(tb, func() error {
		err := c.DeleteKafkaGroup(within(tb), "default", "default", name)
		if uncertain && errors.Is(err, code.NotFound) {
			return nil
		}
		uncertain = uncertain || (err != nil && code.From(err).Class == code.ClassUnknown)
		return err
	})
}

func expectError(tb testing.TB, what string, err error, want code.Code) {
	tb.Helper()
	if !errors.Is(err, want) {
		tb.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// awaitMetrics waits until the control plane's metrics have all the lines.
func (s *server) awaitMetrics(lines ...string) {
	s.tb.Helper()
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: s.tls(), DisableKeepAlives: true, DialContext: s.dialContext}}
	base, _, _ := strings.Cut(s.context.HTTP, ",")
	eventually(s.tb, fmt.Sprint("the metrics have ", lines), func() bool {
		t, err := s.control.Token(within(s.tb))
		must(s.tb, err)
		r, err := http.NewRequestWithContext(within(s.tb), http.MethodGet, base+"/metrics", http.NoBody)
		must(s.tb, err)
		r.Header.Set("Authorization", "Bearer "+t.Token)
		response, err := web.Do(r)
		must(s.tb, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		must(s.tb, err)
		return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(string(body), "\n"+line+"\n") })
	})
}

func TestOperatorSeesResetsAndDeletesGroup(t *testing.T) {
	simulate(t, testOperatorSeesResetsAndDeletesGroup)
}

func testOperatorSeesResetsAndDeletesGroup(t *testing.T) {
	const name = "a/b %41"
	s := startNode(t, local.KafkaDev)
	expectError(t, "delete before any group exists", deleteGroup(t, s.control, name), code.NotFound)
	s.createTopic("t", partitions)
	s.fill("t", 0, 30)
	member := s.franz(kgo.ConsumerGroup(name), kgo.ConsumeTopics("t"), kgo.ClientID("app"), kgo.DisableAutoCommit(), kgo.SessionTimeout(patience))
	poll(t, member, 30)
	must(t, member.CommitRecords(within(t), &kgo.Record{Topic: "t", Offset: 3}, &kgo.Record{Topic: "t", Partition: 1, Offset: 9}))
	g := awaitLags(t, s.control, name, "t/0:4+6 t/1:10+0 t/2:?+?")
	if g.State != control.KafkaGroupStable || g.Lag != 6 || len(g.Members) != 1 || g.Members[0].ClientID != "app" || g.Offsets[2].Member != g.Members[0].ID {
		t.Errorf("got %+v", g)
	}
	s.awaitMetrics(`margay_kafka_group_lag_records{group="a/b %41",log="default/default/t"} 6`,
		`margay_kafka_group_members{group="a/b %41",namespace="default/default"} 1`, "margay_kafka_groups 1", "margay_kafka_groups_complete 1")
	eventually(t, "the group is among the consumers", func() bool {
		page, err := s.control.Consumers(within(t), control.UsageQuery{}, "")
		all := page.Items
		return err == nil && len(all) == 1 && all[0].Kind == control.ConsumerKafka && all[0].Name == name && all[0].Lag == 6 && all[0].Active
	})
	_, err := resetGroup(t, s.control, name, control.KafkaReset{To: "earliest"})
	expectError(t, "reset with a member", err, code.Conflict)
	expectError(t, "delete with a member", deleteGroup(t, s.control, name), code.Conflict)
	member.Close()
	if g = awaitLags(t, s.control, name, "t/0:4+6 t/1:10+0"); g.State != control.KafkaGroupEmpty || len(g.Members) > 0 {
		t.Errorf("after the member has left: %+v", g)
	}

	var last time.Time
	for _, r := range s.stored("t") {
		last = slices.MaxFunc([]time.Time{last, r.AppendTime}, time.Time.Compare)
	}
	between := last.Truncate(time.Millisecond).Add(time.Millisecond)
	eventually(t, "the time has passed", func() bool { return time.Since(between) > time.Millisecond })
	s.fill("t", 30, 31)
	kafka := s.group(name)
	for _, c := range []struct {
		reset control.KafkaReset
		want  string
	}{
		{control.KafkaReset{To: "latest", DryRun: true}, "t/0:4 t/1:10"},
		{control.KafkaReset{To: "7", Log: "t", Shard: new(uint32(1))}, "t/0:4 t/1:7"},
		{control.KafkaReset{To: "latest"}, "t/0:11 t/1:10 t/2:10"},
		{control.KafkaReset{To: "earliest", Log: "t"}, "t/0:0 t/1:0 t/2:0"},
		{control.KafkaReset{To: between.Format(time.RFC3339Nano)}, "t/0:10 t/1:10 t/2:10"},
	} {
		_, err := resetGroup(t, s.control, name, c.reset)
		must(t, err)
		kafka.expectOffsets(c.want)
	}
	for _, bad := range []control.KafkaReset{
		{To: ""},
		{To: "soon"},
		{To: "3"},
		{To: "12", Log: "t", Shard: new(uint32(0))},
		{To: "latest", Shard: new(uint32(0))},
		{To: "latest", Log: "t", Shard: new(uint32(3))},
		{To: "latest", Log: "other/t"},
	} {
		_, err := resetGroup(t, s.control, name, bad)
		expectError(t, fmt.Sprintf("reset %+v", bad), err, code.BadRequest)
	}
	_, err = resetGroup(t, s.control, "other", control.KafkaReset{To: "latest", Log: "t"})
	expectError(t, "reset an unknown group", err, code.NotFound)
	awaitLags(t, s.control, name, "t/0:10+1 t/1:10+0 t/2:10+0")

	must(t, s.control.Logs(control.PresetStream).Delete(within(t), "default", "default", "t", 0))
	s.createTopic("t", 1)
	awaitLags(t, s.control, name, "") // the offsets belong to the old log
	must(t, deleteGroup(t, s.control, name))
	expectError(t, "get after the deletion", settled(t, func() error {
		_, err := s.control.KafkaGroup(within(t), "default", "default", name)
		return err
	}), code.NotFound)
}

func TestOperatorNeedsGrantsOnTheLogsOfAGroup(t *testing.T) {
	simulate(t, testOperatorNeedsGrantsOnTheLogsOfAGroup)
}

func testOperatorNeedsGrantsOnTheLogsOfAGroup(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	g := s.group("g")
	for _, topic := range []string{"mine", "Secret"} {
		s.createTopic(topic, partitions)
		s.fill(topic, 0, 6)
		expectCode(t, "commit", g.commit(topic, 0, 1), nil)
	}
	keyed := grant("*", token.Subscribe)
	keyed.Keys = []string{"k"}
	cfg := s.context.Client()
	cfg.APIKey = s.newKey("app", grant("mine", token.Manage), grant("*", token.Publish), keyed)
	cfg.Dial = s.dialContext
	limited, err := control.NewClient(cfg)
	must(t, err)
	defer limited.Close()
	got := awaitLags(t, limited, "g", "mine/0:1+1")
	if got.Lag != 1 {
		t.Errorf("the lag of %d includes a hidden log", got.Lag)
	}
	if !got.MembersHidden || got.Deletable || !slices.Equal(got.Resettable, []string{"mine"}) {
		t.Errorf("got %+v, want hidden members, and only the reset of mine", got)
	}
	var secret string
	eventually(t, "the listing has both logs", func() bool {
		all, _, err := s.control.KafkaGroups(within(t), "default", "default")
		if err == nil && len(all) == 1 && len(all[0].Offsets) == 2 {
			secret = all[0].Offsets[1].Log
		}
		return secret != ""
	})
	for _, log := range []string{"", secret, "absent"} {
		_, err = resetGroup(t, limited, "g", control.KafkaReset{To: "earliest", Log: log})
		expectError(t, "reset "+log, err, code.PermissionDenied)
	}
	expectError(t, "delete", deleteGroup(t, limited, "g"), code.PermissionDenied)
	g.expectOffsets("Secret/0:1 mine/0:1")
	_, err = resetGroup(t, limited, "g", control.KafkaReset{To: "2", Log: "mine", Shard: new(uint32(0))})
	must(t, err)
	_, err = resetGroup(t, s.control, "g", control.KafkaReset{To: "0", Log: secret, Shard: new(uint32(0))})
	must(t, err)
	g.expectOffsets("Secret/0:0 mine/0:2")
	if other, _, err := s.control.KafkaGroups(within(t), "default", "other"); err != nil || len(other) > 0 {
		t.Errorf("another namespace has %v: %v", other, err)
	}
}

func TestResetCreatesGroupOnRequest(t *testing.T) { simulate(t, testResetCreatesGroupOnRequest) }

func testResetCreatesGroupOnRequest(t *testing.T) {
	s := startNode(t, local.KafkaDev) // no Kafka client has used a group, so their cache does not exist
	s.createTopic("t", partitions)
	s.fill("t", 0, 6)
	_, err := resetGroup(t, s.control, "g", control.KafkaReset{To: "latest", Create: true})
	expectError(t, "create without a log", err, code.BadRequest)
	_, err = resetGroup(t, s.control, "g", control.KafkaReset{To: "latest", Log: "missing", Create: true})
	expectError(t, "create in a missing log", err, code.NotFound)
	for _, dryRun := range []bool{true, false} {
		_, err = s.control.KafkaGroup(within(t), "default", "default", "g")
		expectError(t, "get the group before its creation", err, code.NotFound)
		g, err := resetGroup(t, s.control, "g", control.KafkaReset{To: "latest", Log: "t", Create: true, DryRun: dryRun})
		must(t, err)
		if want := "t/0:2+0 t/1:2+0 t/2:2+0"; lags(g) != want {
			t.Errorf("dry run %v: got %s, want %s", dryRun, lags(g), want)
		}
	}
	s.group("g").expectOffsets("t/0:2 t/1:2 t/2:2")
}

func TestResetChangesOnlyTheNamedLog(t *testing.T) { simulate(t, testResetChangesOnlyTheNamedLog) }

func testResetChangesOnlyTheNamedLog(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	g := s.group("g")
	s.createTopic("Orders", partitions)
	s.fill("Orders", 0, 6)
	expectCode(t, "commit", g.commit("Orders", 0, 1), nil)

	// The Go client omits an empty log, so the request is made by hand.
	login, err := s.control.Token(within(t))
	must(t, err)
	url := s.context.HTTP + "/v1/tenants/default/namespaces/default/kafka-groups/g/reset"
	r, err := http.NewRequestWithContext(within(t), http.MethodPost, url, strings.NewReader(`{"to":"latest","log":""}`))
	must(t, err)
	r.Header.Set("Authorization", "Bearer "+login.Token)
	r.Header.Set("Content-Type", "application/json")
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: s.tls(), DisableKeepAlives: true, DialContext: s.dialContext}}
	response, err := web.Do(r)
	must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusUnprocessableEntity {
		t.Errorf("reset with an empty log: status %d, want 422", response.StatusCode)
	}

	// A log that was created from another log's settings keeps its own name as a topic.
	_, err = s.control.Logs(control.PresetStream).Create(within(t), "default", "default", control.LogSpec{Name: "copy", KafkaName: new("Orders")})
	must(t, err)
	eventually(t, "the commit succeeds", func() bool { return g.commit("copy", 0, 1) == 0 })
	_, err = resetGroup(t, s.control, "g", control.KafkaReset{To: "latest", Log: "copy"})
	must(t, err)
	g.expectOffsets("Orders/0:1 copy/0:0")
}

func TestKafkaGroupCommandsWorkWhileABrokerIsDown(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaTLS)
	s.createTopic("t", partitions)
	s.fill("t", 0, 30)
	c.Create(control.PresetStream, control.LogSpec{Name: "single", Replicas: new(1)})
	g := s.group("g")
	for _, topic := range []string{"t", "single"} {
		eventually(t, "the commit succeeds", func() bool { return g.commit(topic, 0, 0) == 0 })
	}
	expect := func(args, want string) {
		t.Helper()
		last := want
		eventually(t, args+" prints "+want, func() bool {
			cmd := exec.CommandContext(within(t), process.Binary(t), append([]string{"kafka-group"}, strings.Fields(args)...)...)
			cmd.Env = append(os.Environ(), "MARGAY_CONTEXT="+c.ContextFile())
			out, err := cmd.CombinedOutput()
			if got := strings.Join(strings.Fields(string(out)), " "); got != last {
				last = got
				t.Logf("%s: %s: %v", args, out, err)
			}
			return strings.HasSuffix(last, want)
		})
	}
	for partition := int32(1); partition < partitions; partition++ { // or the lag is a lower bound
		expectCode(t, "commit", g.commit("t", partition, 10), nil)
	}
	expect("list", "g empty 0 10")
	c.Kill(c.Leader("single", 0))
	expect("list", "g empty 0 >=10")
	s.awaitMetrics(`margay_kafka_group_lag_records{group="g",log="default/default/t"} 10`, "margay_kafka_groups_complete 0")
	expect("reset g --yes --log t -o raw -- -1h", "single 0 0 - - - t 0 0 10 10 - t 1 0 10 10 - t 2 0 10 10 -")
	expect("reset g 4 --log t --shard 1 --yes", "t 1 4 10 6 - t 2 0 10 10 -")
	expect("info g", "a lag of >=26 single 0 0 - - - t 0 0 10 10 - t 1 4 10 6 - t 2 0 10 10 -")
	g.expectOffsets("single/0:0 t/0:0 t/1:4 t/2:0")
	eventually(t, "the offsets are deleted", func() bool {
		expect("delete g --yes", "") // after an unknown outcome, a repeat would report not_found
		return len(g.offsets()) == 0
	})
}
