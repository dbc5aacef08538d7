// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
)

func TestManifestRemovesASettingOnlyExplicitly(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	const (
		tenant = "tenants: [{name: acme, %s}]"
		queue  = "namespaces: [{name: prod, queues: [{name: q, %s}]}]"
		sso    = "name: sso, issuer: 'https://login.invalid', audience: margay"
	)
	inQueue := func(text string) string { return fmt.Sprintf(queue, text) }
	for _, c := range []struct{ full, partial, lost, explicit string }{
		{
			inQueue("groups: [{name: g, order: key, filter: {keys: a}, throttle: {max_running: 2}}]"),
			inQueue("groups: [{name: g, ack_wait: 1m}]"),
			"group acme/prod/q/g would lose its filter, order, throttle",
			inQueue("groups: [{name: g, ack_wait: 1m, order: none, filter: {}, throttle: {}}]"),
		},
		{
			inQueue("schedules: [{name: s, cron: 0 3 * * *, zone: Asia/Tokyo, value: v, headers: [{key: a, value: b}]}]"),
			inQueue("schedules: [{name: s, every: 1h}]"),
			"schedule acme/prod/q/s would lose its headers, value",
			inQueue("schedules: [{name: s, every: 1h, value: '', headers: []}]"),
		},
		{
			inQueue("quota: {bytes_in: 1MiB}"), inQueue("quota: {bytes_out: 1MiB}"),
			"quota acme/prod/q would lose its bytes_in", inQueue("quota: {}"),
		},
		{
			"quota: {logs: 5}", "quota: {connections: 5}",
			"quota acme would lose its logs", "quota: {connections: 5, logs: 0}",
		},
		{
			"roles: [{name: r, grants: 'publish:prod/q'}]", "roles: [{name: r}]",
			"role acme/r would lose its grants", "roles: [{name: r, grants: []}]",
		},
		{
			"providers: [{" + sso + ", blocked: eve}]", "providers: [{" + sso + "}]",
			"provider acme/sso would lose its blocked", "providers: [{" + sso + ", blocked: []}]",
		},
	} {
		apply := func(part string, code int, want string) {
			t.Helper()
			got := h.run(fmt.Sprintf(tenant, part), "apply", "-f", "-", "--yes")
			if got.code != code || !strings.Contains(got.out+got.err, want) {
				t.Errorf("%s: got %+v, want exit %d with %q", part, got, code, want)
			}
		}
		apply(c.full, 0, "applied")
		apply(c.partial, 4, c.lost)
		apply(c.full, 0, "no changes")
		apply(c.explicit, 0, "-> none")
	}
}

func TestExportIsCompleteOrPrintsNothing(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "stream create a", "stream create b", "group create a first", "group create b second")
	node := h.localContext()
	target, err := url.Parse(node.HTTP)
	h.must(err)
	target.Scheme = "http" // the proxy lacks the CA
	forward := httputil.NewSingleHostReverseProxy(target)
	var failures atomic.Int64 // listings of b's groups that are still to fail
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/b/groups") && failures.Add(-1) >= 0 {
			http.Error(w, "busy", http.StatusServiceUnavailable)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	defer busy.Close()
	export := []string{"export", "--address", busy.URL, "--token", strings.TrimSpace(h.ok("token", "-o", "raw"))}

	failures.Store(1000)
	if got := h.run("", export...); got.code == 0 || got.out != "" || !strings.Contains(got.err, "default/default/b") {
		t.Errorf("without the groups of a log: %+v", got)
	}
	failures.Store(1)
	if got := h.ok(export...); !strings.Contains(got, "name: first") || !strings.Contains(got, "name: second") {
		t.Errorf("after one failure, the export is\n%s", got)
	}
}
