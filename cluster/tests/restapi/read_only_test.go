// SPDX-License-Identifier: Apache-2.0

package restapi

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
)

// Each line of these scripts is "OPERATION [PATH-PARAMETER]... [?QUERY] [BODY]". HOME is the default namespace.
const (
	beforeReadOnly = `
		create-tenant {"name":"empty"}
		create-namespace default {"name":"empty"}
		create-role default {"name":"r","grants":[{"actions":["read"],"resource":"*"}]}
		create-key default {"name":"k"}
		create-provider default {"name":"p","issuer":"SELF","audience":"a"}
		create-stream HOME {"name":"s"}
		create-stream HOME {"name":"keyed","shards":2}
		create-cache HOME {"name":"c"}
		create-queue HOME {"name":"q"}
		create-group HOME q {"name":"g"}
		create-schedule HOME q {"name":"tick","every":"1h"}
		publish-records HOME s {}
		push-messages HOME q ?delay=1h {}
		put-value HOME c k {}`

	refusedWhileReadOnly = `
		create-tenant {"name":"new"}
		delete-tenant empty
		create-namespace default {"name":"new"}
		delete-namespace default empty
		create-role default {"name":"new","grants":[{"actions":["read"],"resource":"*"}]}
		replace-role default r {"name":"r","grants":[{"actions":["write"],"resource":"*"}]}
		delete-role default r
		create-key default {"name":"new"}
		update-key default k {"subject":"CN=k"}
		create-provider default {"name":"new","issuer":"SELF/new","audience":"a"}
		replace-provider default p {"name":"p","issuer":"SELF","audience":"b"}
		delete-provider default p
		set-tenant-quota default {"logs":50}
		set-log-quota HOME s {"bytes_in":1000000}
		set-audit-retention {"max_age":"1d","max_entries":100}
		apply-tenant default {"tenants":[{"name":"default","namespaces":[{"name":"new"}]}]}
		apply-cluster {"tenants":[{"name":"new"}]}
		create-stream HOME {"name":"new"}
		update-stream HOME s {"dedup_window":"7m"}
		set-stream HOME s {"name":"s","dedup_window":"7m"}
		delete-stream HOME s
		create-cache HOME {"name":"new"}
		update-cache HOME c {"dedup_window":"7m"}
		set-cache HOME c {"name":"c","dedup_window":"7m"}
		delete-cache HOME c
		create-queue HOME {"name":"new"}
		update-queue HOME q {"dedup_window":"7m"}
		set-queue HOME q {"name":"q","dedup_window":"7m"}
		delete-queue HOME q
		compact-log HOME c {}
		delete-cache-key HOME c {"key":"aw==","version":1}
		set-key-placement HOME keyed {"keys":"scattered"}
		create-group HOME q {"name":"new"}
		set-group-settings HOME q g {"ack_wait":"7m"}
		update-group-settings HOME q g {"ack_wait":"7m"}
		pause-group HOME q g
		resume-group HOME q g
		seek-group HOME q g {"to":"latest"}
		reset-group HOME q g
		redrive-dead-letters HOME q g {"all":true}
		discard-dead-letters HOME q g {"all":true}
		delete-group HOME q g
		delete-cursor HOME s reports
		resume-processor HOME c {"accept_loss":true,"blocks":[{"shard":0,"offset":0}]}
		reset-processor HOME c
		delete-processor HOME c
		publish-records HOME s {}
		trim-records HOME s ?before=latest
		push-messages HOME q {}
		call-queue HOME q {}
		purge-messages HOME q
		receive-messages HOME q g
		cancel-message HOME q 0 0
		reschedule-message HOME q 0 0 ?delay=2h
		put-value HOME c k {}
		delete-value HOME c k
		put-value-by-query HOME c ?key=k {}
		delete-value-by-query HOME c ?key=k
		increment-value HOME c ?key=n
		touch-value HOME c ?key=k&ttl=1h
		create-schedule HOME q {"name":"new","every":"1h"}
		set-schedule HOME q tick {"every":"2h"}
		update-schedule HOME q tick {"every":"2h"}
		pause-schedule HOME q tick
		resume-schedule HOME q tick
		run-schedule HOME q tick
		delete-schedule HOME q tick`
)

// notRefusedHere lists the other operations that are no GET, by the reason.
var notRefusedHere = map[string]string{
	"it only reads":       "create-token await-replies keep-group-alive",
	"it withdraws access": "delete-key rotate-signing-key revoke-signing-key close-connection close-tenant-connection",
	"it concerns only this site": `set-read-only hand-over lift-read-only report-standby forget-standby set-log-level confirm-catalog
		move-shard cancel-move promote-shard drain-node cancel-drain remove-node retire-node rebalance
		create-invitation revoke-invitation raise-format drop-orphan prune-tier claim-tier`,
	"it waits for the end of the mode": `ack-message reply-message nack-message reject-message release-message
		postpone-message error-message extend-message settle-messages commit-cursor`,
	"it needs joined nodes":    "rotate-ca finish-ca-rotation",
	"the Kafka tests cover it": "abort-kafka-transaction reset-kafka-group delete-kafka-group",
	"it needs lost data":       "attach-orphan recover-stream accept-loss",
}

// runScript sends each line's request once.
func (s *site) runScript(script string, check func(id string, r response)) {
	bearer := s.token(s.context.APIKey)
	script = strings.NewReplacer("HOME", "default default", "SELF", s.url).Replace(strings.TrimSpace(script))
	for line := range strings.Lines(script) {
		head, _, _ := strings.Cut(line, "{")
		body := strings.TrimSpace(line[len(head):])
		head, query, _ := strings.Cut(strings.TrimSpace(head), "?")
		words := strings.Fields(head)
		op := s.operations[words[0]]
		url := s.url + op.path
		for _, parameter := range words[1:] {
			url = strings.Replace(url, pathParameter.FindString(url), parameter, 1)
		}
		check(words[0], s.sendOnce(op.method, url+"?"+query, bearer, body))
	}
}

func TestReadOnlySiteRefusesEveryChange(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	s := newSite(t, p.Context(), p.HTTP(), p.Connect)
	for _, op := range s.gateway {
		s.operations[op.ID] = op
	}
	s.runScript(beforeReadOnly, func(id string, r response) {
		if r.status >= http.StatusMultipleChoices {
			t.Errorf("prepare with %s: %+v", id, r)
		}
	})
	sub, err := p.Connect().Subscribe(await.Within(t), "s", client.Durable("reports"))
	s.must(err)
	sub.Close()
	p.Must(nil, "read-only", "on", "--new-site", "b.example")
	contents := func() string {
		head, err := p.Control().CatalogHead(await.Within(t))
		s.must(err)
		return head.Contents
	}
	before := contents()

	covered := strings.Fields(strings.Join(slices.Collect(maps.Values(notRefusedHere)), " "))
	s.runScript(refusedWhileReadOnly, func(id string, r response) {
		covered = append(covered, id)
		if r.status != http.StatusServiceUnavailable || !strings.Contains(r.body, "read_only") || !strings.Contains(r.body, "b.example") {
			t.Errorf("%s: %+v", id, r)
		}
	})
	if contents() != before {
		t.Error("the catalog has changed")
	}
	for id, op := range s.operations {
		if op.method != http.MethodGet && !slices.Contains(covered, strings.TrimPrefix(id, "queue-")) {
			t.Errorf("add %s (%s) to refusedWhileReadOnly, or to notRefusedHere", id, op.path)
		}
	}
}
