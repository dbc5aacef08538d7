// SPDX-License-Identifier: Apache-2.0

package clitest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Plane is a control plane with one stream, one cache and one queue. It records the request bodies.
type Plane struct {
	Bodies  []string    // method, path and body of each request
	Problem *code.Error // if set, the response to every request
}

func (p *Plane) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body strings.Builder
	if r.Body != nil {
		_, _ = body.WriteString(readAll(r))
	}
	p.Bodies = append(p.Bodies, r.Method+" "+r.URL.Path+" "+body.String())
	e := p.Problem
	if r.Header.Get("Authorization") != "Bearer secret" {
		e = code.New(code.Unauthenticated, "who are you")
	}
	if e != nil {
		w.Header().Set("Content-Type", control.ProblemType)
		w.WriteHeader(control.HTTPStatus(e.Code))
		_ = json.NewEncoder(w).Encode(control.NewProblem(e, "r1"))
		return
	}
	one := control.NewStream(&control.Log{Tenant: "default", Namespace: "default", Name: "orders", Shards: 4, Ack: "quorum", Fsync: "always", Storage: "disk"})
	switch {
	case r.URL.Path == "/v1/logs":
		_ = json.NewEncoder(w).Encode(control.Page[control.LogSummary]{Items: measuredLogs(r.URL.Query().Get("log"))})
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/caches"):
		_ = json.NewEncoder(w).Encode(control.CacheList{Items: []control.Cache{control.NewCache(sessions())}})
	case strings.Contains(r.URL.Path, "/caches"):
		_ = json.NewEncoder(w).Encode(control.NewCache(sessions()))
	case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/queues"):
		_ = json.NewEncoder(w).Encode(control.QueueList{Items: []control.Queue{control.NewQueue(emails())}})
	case strings.Contains(r.URL.Path, "/queues"):
		_ = json.NewEncoder(w).Encode(control.NewQueue(emails()))
	case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/streams"):
		list := control.StreamList{Items: []control.Stream{one}}
		if r.URL.Query().Get("cursor") == "" {
			list.Next = "2"
		}
		_ = json.NewEncoder(w).Encode(list)
	default:
		_ = json.NewEncoder(w).Encode(one)
	}
}

// BeganWith reports whether a request was the first, apart from the reads that precede an update or
// a deletion.
func (p *Plane) BeganWith(request string) bool {
	sent := p.Bodies
	if strings.HasPrefix(request, http.MethodDelete) || strings.HasPrefix(request, http.MethodPatch) {
		if len(sent) == 0 || !strings.HasPrefix(sent[0], http.MethodGet) {
			return false
		}
		for len(sent) > 0 && strings.HasPrefix(sent[0], http.MethodGet) {
			sent = sent[1:]
		}
	}
	return len(sent) > 0 && sent[0] == request
}

func sessions() *control.Log {
	l := &control.Log{Name: "sessions", Preset: control.PresetCache, TTL: 30 * time.Minute}
	l.SetDefaults()
	return l
}

func emails() *control.Log {
	l := &control.Log{Name: "emails", Preset: control.PresetQueue, MaxAge: 7 * 24 * time.Hour}
	l.SetDefaults()
	return l
}

func readAll(r *http.Request) string {
	var v any
	if json.NewDecoder(r.Body).Decode(&v) != nil {
		return ""
	}
	b, _ := json.Marshal(v)
	return string(b)
}

// PlaneShell serves p until the test ends, and returns a shell whose commands go to it.
func PlaneShell(t *testing.T, p *Plane) Shell {
	t.Helper()
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	return Shell{Env: map[string]string{"MARGAY_ADDRESS": server.URL, "MARGAY_TOKEN": "secret"}}
}

// measuredLogs is the usage of the stub's logs, or of the named one: the stream is current, the
// cache partial and the queue unknown.
func measuredLogs(name string) []control.LogSummary {
	return slices.DeleteFunc([]control.LogSummary{
		{Log: "default/default/emails", Preset: control.PresetQueue, Usage: &control.LogUsage{
			State: control.UsageUnknown, Reason: "shard 0 is unavailable",
		}},
		{Log: "default/default/orders", Preset: control.PresetStream, Usage: &control.LogUsage{
			State: control.UsageCurrent, Bytes: new(int64(3 << 20)), Records: new(int64(70)),
			Rates: &control.LogRates{RecordsIn: 2.5, BytesIn: 2048},
		}},
		{Log: "default/default/sessions", Preset: control.PresetCache, Usage: &control.LogUsage{
			State: control.UsagePartial, Reason: "shard 1 is opening",
			Bytes: new(int64(100)), Records: new(int64(9)), Keys: new(int64(4)),
		}},
	}, func(l control.LogSummary) bool { return name != "" && l.Log != name })
}
