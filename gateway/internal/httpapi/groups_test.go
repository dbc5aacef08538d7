// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const groups = "/queues/q/groups"

func TestGroupRoutesAreBelowQueues(t *testing.T) { simulate(t, testGroupRoutesAreBelowQueues) }

func testGroupRoutesAreBelowQueues(t *testing.T) {
	f := start(t, Config{})
	f.want(201, "POST "+groups, `{"name":"g"}`, "Content-Type", jsonType)
	f.want(200, push+"?key=k&header=h:v", "job")
	f.want(204, f.receive("")[0].do("reject"), "")
	for _, path := range []string{groups, "/logs/q/groups"} {
		if g := parse[control.GroupDocument](f.want(200, "GET "+path+"/g", "").body); g.Dead != 1 {
			t.Errorf("%s: %+v", path, g)
		}
	}
	f.key("producer", "publish:default/q").want(403, "GET "+groups+"/g/dead-letters", "")
	f.want(200, "POST "+groups+"/g/dead-letters/redrive", `{"all":true}`, "Content-Type", jsonType)
	if got := f.receive(""); len(got) != 1 {
		t.Errorf("redriven: %+v", got)
	}
	f.want(204, "DELETE "+groups+"/g", "")
	f.want(404, "GET "+groups+"/g", "")
	f.base = f.node.HTTP()
	if document := f.want(200, "GET /openapi.json", "").body; !strings.Contains(document, "/queues/{name}/groups/{group}/dead-letters") {
		t.Error("the OpenAPI document lacks the routes")
	}
}

func TestDeadLetterNeedsItsShardIfThereAreSeveral(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := start(t, Config{})
		f.want(201, "POST /queues", `{"name":"one","shards":1}`)
		for _, queue := range []string{"/queues/q", "/queues/one"} {
			f.want(201, "POST "+queue+"/groups", `{"name":"g"}`)
		}
		for _, command := range []string{"redrive", "discard"} {
			path := "/groups/g/dead-letters/" + command
			if r := f.want(400, "POST /queues/q"+path, `{"ids":["0"]}`); !strings.Contains(r.body, "write SHARD/0") {
				t.Errorf("%s: got %s", command, r.body)
			}
			short, full := f.try("POST /queues/one"+path, `{"ids":["0"]}`), f.try("POST /queues/one"+path, `{"ids":["0/0"]}`)
			if short.status != full.status {
				t.Errorf("%s with one shard: got %s without it, and %s with it", command, short.body, full.body)
			}
		}
	})
}

func TestEmptyListOfDeadLettersIsRefusedEvenWithAll(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := start(t, Config{})
		f.want(201, "POST "+groups, `{"name":"g"}`)
		for _, path := range []string{groups, "/logs/q/groups"} {
			for _, command := range []string{"redrive", "discard"} {
				if r := f.try("POST "+path+"/g/dead-letters/"+command, `{"all":true,"ids":[]}`); r.status != 400 {
					t.Errorf("%s below %s: got %d %s", command, path, r.status, r.body)
				}
			}
		}
	})
}

func TestDeadLettersNameTheirEncodings(t *testing.T) {
	simulate(t, testDeadLettersNameTheirEncodings)
}

func testDeadLettersNameTheirEncodings(t *testing.T) {
	f := start(t, Config{})
	f.want(200, push+"?key=k&header=h:v", "job")
	f.want(204, f.receive("")[0].do("reject"), "")
	body := f.want(200, "GET /logs/q/groups/g/dead-letters", "").body
	r := parse[recordPage](body).Items[0]
	decode := func(text, encoding string) string { return string(must(decodeBytes([]byte(text), encoding))) }
	if decode(*r.Key, r.KeyEncoding) != "k" || decode(*r.Value, r.Encoding) != "job" || decode(r.Headers[0].Value, r.Headers[0].Encoding) != "v" {
		t.Errorf("as a record: %s", body)
	}
	if d := parse[control.Page[control.DeadLetter]](body).Items[0]; string(d.Value) != "job" || string(d.Headers[0].Value) != "v" {
		t.Errorf("the depth is %+v", d)
	}
}

func TestGroupConflictNamesTheSettings(t *testing.T) {
	simulate(t, testGroupConflictNamesTheSettings)
}

func testGroupConflictNamesTheSettings(t *testing.T) {
	f := start(t, Config{})
	const create = "POST /logs/q/groups"
	f.want(201, create, `{"name":"g"}`, "Content-Type", jsonType)
	r := f.want(409, create, `{"name":"g","settings":{"ack_wait":"2m","max_attempts":0,"backoff":["1s"]}}`, "Content-Type", jsonType)
	const want = ": ack_wait is 30s, asked for 2m; max_attempts is 10, asked for unlimited; backoff is [100ms 1s 5s 30s 1m], asked for [1s]"
	if detail := parse[control.ProblemDocument](r.body).Detail; !strings.HasSuffix(detail, want) {
		t.Errorf("detail: %s", detail)
	}
}

func TestReceiveNeedNotCreateItsGroup(t *testing.T) {
	simulate(t, testReceiveNeedNotCreateItsGroup)
}

func testReceiveNeedNotCreateItsGroup(t *testing.T) {
	f := start(t, Config{})
	queue := f.node.Connect().Queue("q")
	if r := f.want(404, "POST "+groups+"/wrokers/receive?create=false", ""); !strings.Contains(r.body, "wrokers") {
		t.Errorf("response: %s", r.body)
	}
	if all := must(queue.Groups(t.Context())); len(all) > 0 {
		t.Errorf("created %+v", all[0])
	}
	must(0, queue.Group("g").Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour}))
	f.want(200, push, "job")
	list := parse[messageList](f.want(200, "POST "+groups+"/g/receive?create=false", "").body)
	if hour := time.Hour.Milliseconds(); len(list.Items) != 1 || list.AckWait != hour || list.ExpiresIn > hour || list.ExpiresIn < hour/2 {
		t.Errorf("received %+v", list)
	}
}
