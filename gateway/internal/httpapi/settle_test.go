// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const settleAll = "POST /queues/q/groups/g/settle"

// item returns one element of a batch. The action may be followed by more fields.
func (m message) item(action string, fields ...string) string {
	return fmt.Sprintf(`{"receipt":%q,"action":%q%s}`, m.Receipt, action, strings.Join(append([]string{""}, fields...), ","))
}

func items(list ...string) string { return `{"items":[` + strings.Join(list, ",") + `]}` }

// claim pushes n messages to a group whose claims outlast the test, and receives them.
func (f *fixture) claim(n int) (*client.Group, []message) {
	group := f.node.Connect().Queue("q").Group("g")
	must(0, group.Ensure(f.t.Context(), client.GroupConfig{AckWait: time.Hour}))
	f.want(200, push, numbered(0, n), "Content-Type", ndjsonType)
	var got []message
	eventually(f.t, "the messages", func() bool {
		got = append(got, f.receive("max=1000&wait=0s")...)
		return len(got) == n || f.t.Failed()
	})
	if f.t.Failed() {
		f.t.FailNow()
	}
	return group, got
}

func TestBatchSettlement(t *testing.T) { simulate(t, testBatchSettlement) }

func testBatchSettlement(t *testing.T) {
	f := start(t, Config{})
	_, got := f.claim(1000)
	list := []string{
		got[0].item("nack", `"delay":"1ms"`), got[1].item("reject", `"reason":"broken"`),
		got[2].item("release"), got[3].item("extend", `"by":"5h"`),
	}
	for _, m := range got[4:] {
		list = append(list, m.item("ack"))
	}
	if r := f.want(200, settleAll, items(list...)); r.body != `{"count":1000}`+"\n" {
		t.Errorf("response: %s", r.body)
	}
	f.want(204, got[3].do("ack"), "")
	if dead := f.operator().want(200, "GET /logs/q/groups/g/dead-letters", ""); !strings.Contains(dead.body, "broken") {
		t.Errorf("dead letters: %s", dead.body)
	}
	attempts := map[string]int{}
	eventually(t, "the nacked and the released message", func() bool {
		for _, m := range f.receive("max=10&wait=0s") {
			attempts[m.ID] = m.Attempt
			f.want(200, settleAll, items(m.item("ack")))
		}
		return len(attempts) >= 2
	})
	if len(attempts) != 2 || attempts[got[0].ID] != 2 || attempts[got[2].ID] != 1 {
		t.Errorf("redelivered: %v", attempts)
	}
	eventually(t, "the leases to end", func() bool { return len(f.gateway.readers) == 0 })
	f.node.Restart()
	if again := f.callerAt(f.node.HTTP()).receive("wait=0s"); len(again) > 0 {
		t.Errorf("after a restart: %+v", again)
	}
}

func TestMalformedSettlementSettlesNothing(t *testing.T) {
	simulate(t, testMalformedSettlementSettlesNothing)
}

func testMalformedSettlementSettlesNothing(t *testing.T) {
	f := start(t, Config{})
	group, got := f.claim(2)
	good, m := got[0].item("ack"), got[1]
	for _, body := range []string{
		"", "{}", "[]", items(good) + "x", items(good)[:20], `{"ack":["R"]}`, items(good, good), items(good, "null"),
		items(good, m.item("done")), items(good, m.item("ack", `"delay":"1s"`)), items(good, m.item("nack", `"by":"1s"`)),
		items(good, m.item("release", `"reason":"x"`)), items(good, m.item("nack", `"delay":"-1s"`)),
		items(good, m.item("nack", `"delay":5`)), items(good, m.item("extend", `"by":"13h"`)), items(good, `{"action":"ack"}`),
		items(good, m.item("ack", `"id":1`)), `{"items":null}`, `{"items":[],"items":[]}`,
	} {
		f.want(400, settleAll, body)
	}
	var unknown []string
	for i := range maxSettlements {
		unknown = append(unknown, message{Receipt: fmt.Sprint(i)}.item("ack"))
	}
	f.want(413, settleAll, items(append(unknown, good)...))
	f.key("producer", "publish:default/q").want(403, settleAll, items(good))
	f.want(409, strings.Replace(settleAll, "/g/", "/h/", 1), items(good))
	f.want(200, settleAll, items())
	if info := must(group.Info(t.Context())); info.InFlight != 2 {
		t.Errorf("%d messages are in flight", info.InFlight)
	}
	f.key("worker", "consume:default/q").want(200, settleAll, items(good, m.item("ack")))
}

func TestPartlySettledBatchListsTheOtherItems(t *testing.T) {
	simulate(t, testPartlySettledBatchListsTheOtherItems)
}

func testPartlySettledBatchListsTheOtherItems(t *testing.T) {
	f := start(t, Config{})
	_, got := f.claim(3)
	f.want(204, got[1].do("ack"), "")
	all := items(got[0].item("ack"), got[1].item("ack"), got[2].item("ack"))
	p := parse[control.ProblemDocument](f.want(409, settleAll, all).body)
	if p.Class != "unknown" || len(p.Errors) != 1 || p.Errors[0] != (control.Problem{Path: "items[1]", Message: "no_longer_owner"}) {
		t.Errorf("%+v", p)
	}
	if p = parse[control.ProblemDocument](f.want(409, settleAll, all).body); p.Class != "fatal" || len(p.Errors) != 3 {
		t.Errorf("repeated: %+v", p)
	}
}

func TestUnconfirmedSettlementIsNotReportedAsRefused(t *testing.T) {
	ended := code.New(code.NoLongerOwner, "expired")
	for _, inDoubt := range []*code.Error{code.New(code.Timeout, "in flight"), code.New(code.Closed, "the consumer ended")} {
		err := settlementError([]error{ended, claimError(inDoubt.WithClass(code.ClassUnknown))})
		listed, _ := errors.AsType[*httpError](err)
		if code.From(err).Class != code.ClassUnknown || listed.details[0].Message != "no_longer_owner" || listed.details[1].Message != "outcome_unknown" {
			t.Errorf("%v: class %v with %v", err, code.From(err).Class, listed.details)
		}
	}
}
