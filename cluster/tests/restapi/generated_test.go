// SPDX-License-Identifier: Apache-2.0

package restapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"margay.dev/client"
	"margay.dev/wire/await"
)

// driver calls operations through a client that oapi-codegen generated from the site's document.
type driver struct {
	*site
	binary, bearer string
	called         map[string]bool
}

// building keeps two tests from compiling the generator at once.
var building sync.Mutex

func (s *site) generateClient() string {
	building.Lock()
	defer building.Unlock()
	dir := s.t.TempDir()
	s.must(os.CopyFS(dir, os.DirFS("testdata/apiclient")))
	s.must(os.WriteFile(filepath.Join(dir, "openapi.json"), []byte(s.document), 0o600))
	for _, args := range []string{
		"run -trimpath github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen -config codegen.yaml openapi.json",
		"build -trimpath -buildvcs=false -o apiclient .",
	} {
		_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see what the go command reads
		cmd := exec.CommandContext(s.t.Context(), "go", strings.Fields(args)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			s.t.Fatalf("go %s: %v\n%s", args, err, out)
		}
	}
	return filepath.Join(dir, "apiclient")
}

// run runs lines of the form "STATUS OPERATION [PATH-PARAMETER]... [BODY]" and returns the last response.
func (d *driver) run(script string, args ...any) (last string) {
	d.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(fmt.Sprintf(script, args...))) {
		head, body, hasBody := strings.Cut(strings.TrimSpace(line), "{")
		if hasBody {
			body = "{" + body
		}
		words := strings.Fields(head)
		want, _ := strconv.Atoi(words[0])
		op := d.operations[words[1]]
		if !d.called[op.ID] {
			d.called[op.ID] = true
			d.sendBadInput(op, words[2:], body)
		}
		last = d.call(want, append([]string{op.ID, body}, words[2:]...))
	}
	return last
}

// call repeats an operation while it fails in a way that a stall or an election can cause.
func (d *driver) call(want int, args []string) (body string) {
	d.t.Helper()
	var status int
	uncertain := false
	await.True(d.t, args[0], func() bool {
		cmd := exec.CommandContext(d.t.Context(), d.binary, args...)
		cmd.Env = []string{"API_URL=" + d.url, "API_CA=" + d.context.CA, "API_TOKEN=" + d.bearer}
		out, err := cmd.CombinedOutput()
		if err != nil {
			d.t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
		status, _ = strconv.Atoi(string(out[:3]))
		body = string(out[4:])
		uncertain = uncertain || status >= http.StatusInternalServerError
		return status == want || (status < http.StatusInternalServerError && status != http.StatusConflict)
	})
	if deletedBefore := uncertain && status == http.StatusNotFound; status != want && !deletedBefore {
		d.t.Errorf("%s: got %d %s, want %d", args[0], status, body, want)
	}
	return body
}

// sendBadInput sends variations of a valid request, which must be refused.
func (d *driver) sendBadInput(op operation, parameters []string, body string) {
	d.t.Helper()
	url := d.url + op.path
	for _, p := range parameters {
		url = strings.Replace(url, pathParameter.FindString(url), p, 1)
	}
	d.expectProblem(op.ID+" with a stale ETag", http.StatusPreconditionFailed, d.send(op.method, url, d.bearer, body, "If-Match", `"0"`))
	if op.Body == nil {
		return
	}
	fields := map[string]any{"unknown": 1}
	d.must(json.Unmarshal([]byte(body), &fields))
	unknown, _ := json.Marshal(fields)
	d.expectProblem(op.ID+" with an unknown field", http.StatusUnprocessableEntity, d.send(op.method, url, d.bearer, string(unknown)))
	limit := 64 << 10
	if strings.HasSuffix(op.path, "/apply") {
		limit = 8 << 20
	} else if strings.Contains(op.path, "/dead-letters/") || strings.HasSuffix(op.path, "/keys/delete") {
		limit = 4 << 20
	}
	d.expectProblem(op.ID+" with a large body", http.StatusRequestEntityTooLarge, d.send(op.method, url, d.bearer, body+strings.Repeat(" ", limit)))
}

var firstID = regexp.MustCompile(`"id":"([^"]+)"`)

// id repeats an operation until its response contains an id, and returns that.
func (d *driver) id(line string) string {
	var match []string
	await.True(d.t, line, func() bool {
		match = firstID.FindStringSubmatch(d.run("%s", line))
		return match != nil
	})
	return match[1]
}

// driveGeneratedClient must call every operation: add a line here for a new one.
func (s *site) driveGeneratedClient() {
	d := &driver{site: s, binary: s.generateClient(), bearer: s.token(s.context.APIKey), called: map[string]bool{}}
	d.driveTenancy()
	d.driveReaders()
	d.driveManagement()
	d.driveConnections()
	d.driveCluster()
	for id := range s.operations {
		if !d.called[strings.TrimPrefix(id, "queue-")] { // a gateway serves the group routes below /queues too
			s.t.Errorf("the generated client did not call %s", id)
		}
	}
	audit := s.send(http.MethodGet, s.url+"/v1/audit?limit=1000", d.bearer, "").body
	if change := regexp.MustCompile(`\{[^{]*"result":"ok"[^}]*"` + directID + `"`).FindString(audit); change != "" {
		s.t.Errorf("a refused request made a change: %s", change)
	}
}

func (d *driver) driveTenancy() {
	d.run(`
		200 create-token {"api_key":%q}
		200 get-jwks
		200 get-identity
		201 create-tenant {"name":"acme"}
		200 get-tenant acme
		200 list-tenants
		201 create-namespace acme {"name":"prod"}
		200 get-namespace acme prod
		200 list-namespaces acme
		201 create-role acme {"name":"r","grants":[{"actions":["publish"],"resource":"prod/*","keys":["d/{id}/#"]}]}
		200 replace-role acme r {"name":"r","grants":[{"actions":["read"],"resource":"*"}]}
		200 get-role acme r
		200 list-roles acme
		201 create-key acme {"name":"k","roles":["r"],"expires_in":"1d"}
		200 get-key acme k
		200 update-key acme k {"scram":false}
		200 list-keys acme
		201 create-provider acme {"name":"p","issuer":%[2]q,"audience":"a"}
		200 replace-provider acme p {"name":"p","issuer":%[2]q,"audience":"a","mappings":[{"claim":"c","value":"v","role":"r"}]}
		200 get-provider acme p
		200 list-providers acme
		200 set-tenant-quota acme {"logs":5}
		200 get-tenant-quota-usage acme
		200 get-tenant-quota acme`, d.context.APIKey, d.url)
	for _, preset := range []string{"stream", "cache", "queue"} {
		d.run(`
			201 create-%[1]s acme prod {"name":"x"}
			200 update-%[1]s acme prod x {"dedup_window":"5m"}
			200 set-%[1]s acme prod x {"name":"x"}
			200 list-all-schedules acme prod
			200 get-%[1]s acme prod x
			200 list-%[1]ss acme prod
			200 set-log-quota acme prod x {"bytes_in":1000000}
			200 get-log-quota acme prod x
			200 get-log-quota-usage acme prod x
			204 delete-%[1]s acme prod x`, preset)
	}
	d.run("200 apply-tenant acme %s", d.run("200 export-tenant acme"))
	d.run("200 apply-cluster %s", d.run("200 export-cluster"))
	d.run(`
		200 list-signing-keys
		204 revoke-signing-key %s
		200 list-audit
		200 list-tenant-audit acme
		200 list-audit-actions
		200 list-tenant-audit-actions acme
		200 set-audit-retention {"max_age":"1d","max_entries":100}
		200 get-audit-retention
		204 delete-provider acme p
		204 delete-key acme k
		204 delete-role acme r
		204 delete-namespace acme prod
		204 delete-tenant acme`, d.id(`201 rotate-signing-key {"delay":"1h"}`))
}

func (d *driver) driveReaders() {
	d.run(`201 create-stream default default {"name":"jobs"}`)
	c := d.connect()
	defer c.Close()
	sub, err := c.Subscribe(await.Within(d.t), "jobs", client.Durable("reports"))
	d.must(err)
	sub.Close()
	d.run(`
		201 create-group %[1]s {"name":"g"}
		204 set-group-settings %[1]s g {"ack_wait":"1m"}
		204 pause-group %[1]s g
		204 resume-group %[1]s g
		204 seek-group %[1]s g {"to":"latest"}
		204 reset-group %[1]s g
		200 get-group %[1]s g
		200 list-groups %[1]s
		200 list-dead-letters %[1]s g
		200 redrive-dead-letters %[1]s g {"all":true}
		200 discard-dead-letters %[1]s g {"all":true}
		204 delete-group %[1]s g
		200 list-cursors %[1]s
		204 delete-cursor %[1]s reports`, "default default jobs")
	d.run(`
		201 create-stream default default {"name":"keyed","shards":2}
		200 set-key-placement default default keyed {"keys":"scattered"}
		200 get-key-placement default default keyed
		201 create-cache default default {"name":"erased"}
		200 compact-log default default erased {}
		409 delete-cache-key default default erased {"key":"aw==","version":1}
		200 find-processors
		404 get-processor default default erased
		404 resume-processor default default erased {"accept_loss":true,"blocks":[{"shard":0,"offset":0}]}
		404 reset-processor default default erased
		404 delete-processor default default erased
		200 find-kafka-transactions
		200 list-kafka-transactions default default
		404 abort-kafka-transaction default default {"id":"t"}
		200 list-kafka-groups default default
		404 get-kafka-group default default g
		404 reset-kafka-group default default g {"to":"latest"}
		404 delete-kafka-group default default g`)
}

// driveManagement calls operations of the gateway that a separate control plane serves too.
func (d *driver) driveManagement() {
	d.run(`201 create-queue default default {"name":"reports"}`)
	call := func(operation, body string, below ...string) string {
		return d.call(http.StatusOK, append([]string{operation, body, "default", "default", "reports"}, below...))
	}
	call("create-schedule", `{"name":"nightly","cron":"0 3 1 1 *"}`)
	if paused := call("pause-schedule", "", "nightly"); !strings.Contains(paused, `"paused":true`) {
		d.t.Errorf("pause-schedule returned %s", paused)
	}
	call("run-schedule", "", "nightly")
	if purged := call("purge-messages", ""); strings.Contains(purged, `"before":"0/0"`) {
		d.t.Errorf("purge-messages returned %s", purged)
	}
}

func (d *driver) driveConnections() {
	for tenant, line := range map[string]string{"one": "204 close-connection %s", "two": "204 close-tenant-connection two %s"} {
		c := d.connect(client.WithToken(d.token(d.key(tenant, "app", "read:*"))))
		d.run("200 list-connections\n"+line, d.id("200 list-tenant-connections "+tenant))
		c.Close()
	}
}

// driveCluster expects refusals from the operations that need a damaged cluster or a running move.
func (d *driver) driveCluster() {
	d.run(`
		200 get-status
		200 list-nodes
		404 get-node none
		200 list-seeds
		200 list-events
		200 list-shards default default jobs
		200 list-moves
		200 get-caller
		200 get-traffic
		200 find-logs
		200 find-consumers
		200 find-shards
		200 export-catalog
		204 confirm-catalog
		200 raise-format {"version":7}
		400 raise-format {"version":99}
		200 get-catalog-head
		200 get-catalog-history
		204 report-standby b {"lag_seconds":0.5,"shards":1}
		200 list-standbys
		204 forget-standby b
		200 set-read-only {"new_site":"b.example"}
		200 hand-over {"id":"b","standby":"b"}
		409 hand-over {"id":"c"}
		200 get-read-only
		204 lift-read-only
		200 set-log-level {"level":"warn"}
		200 get-log-level
		200 list-orphans
		404 attach-orphan %[1]s {"preset":"stream","tenant":"a","namespace":"b","spec":{"name":"c","shards":1}}
		404 drop-orphan %[1]s`, strings.Repeat("ab", 16))
	removal := `
		204 remove-node b2
		404 retire-node b2`
	moves := `
		404 cancel-move default default jobs 0
		404 promote-shard default default jobs 9 {}
		200 drain-node b3
		200 get-drain b3
		204 cancel-drain b3
		200 move-shard default default jobs 0 {"to":"b3"}
		204 rebalance`
	if d.cluster == nil {
		moves = regexp.MustCompile(`\d{3}`).ReplaceAllString(removal+moves, "400")
		moves = strings.Replace(moves, "400 get-drain", "404 get-drain", 1)
	} else {
		// With a third broker, every log would get three copies, and no broker could be drained.
		d.cluster.Stop(d.cluster.Add())
		d.run("%s", removal)
		d.run("200 get-node %s", d.cluster.Add())
	}
	d.run("%s", moves)
	if d.cluster == nil {
		d.run("200 prune-tier {}")
		d.run("200 claim-tier {}")
		d.run("200 list-stored-streams")
	} else {
		d.run("400 claim-tier {}") // its brokers have no store
		d.run("400 list-stored-streams")
		d.run("400 prune-tier {}")
	}
	d.run(`400 recover-stream {"attempt":"a","id":"none"}`)
	if _, ok := d.operations["create-invitation"]; ok { // a valid one would restart the node
		d.run(`
			400 create-invitation {"count":101}
			200 list-invitations
			404 revoke-invitation 5f0c1e9a7b3d
			409 get-ca
			409 rotate-ca
			409 finish-ca-rotation`)
	}
}
