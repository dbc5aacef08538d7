// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/internal/ports"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// notRequests lists the frames that only brokers send.
const notRequests = `hello_ok auth_ok error pong goodbye log_info offsets_ok published waiting subscribed deliver gap progress end
	deliver_slice committed cursors done producer_last trimmed got listed counted watched watch_entries watch_done watch_end consumed
	messages settled extended consume_end group_done group_infos browsed routes route_changes brokers group_changed shard_time copy_bounds copy_data
	connections placement newest listener_reply placed holes schedule_done schedules loss call_outcome copy_event oversized got_small
	compaction erased`

const namespacePath = "/v1/tenants/default/namespaces/default"

// auditSite is a node that serves every protocol.
type auditSite struct {
	*server
	t        *testing.T
	process  *process.Process
	registry string // base URL
	admin    *client.Client
}

// auditCaller sends one request with an API key of its own, so that only that request can cause its entry.
type auditCaller struct {
	*auditSite
	name, key string // name is also that of a stream, and begins that of a queue
}

// auditCase sends a request, and names the entry that it must cause.
type auditCase struct {
	action string
	send   func(c auditCaller)
	detail string // a part of the entry's detail
	fails  bool   // the request is authorized, and has nothing to act on
}

// If this test fails for a new request, decide whether it deletes or moves anything. Then either record it and add
// it to auditCases and to the page's first table, or add it to the page's exceptions.
func TestEveryRequestIsAuditedOrAnException(t *testing.T) {
	t.Parallel()
	s := startAuditSite(t)
	audited, exceptions := documentedRequests(t, "What brokers record"), documentedRequests(t, "Exceptions")
	cases, routes := auditCases(), s.restRoutes()
	served := slices.Concat(frameRequests(t), s.kafkaRequests(), registryRequests(t), slices.Collect(maps.Keys(routes)))
	for _, name := range slices.Concat(audited, exceptions) {
		if !slices.Contains(served, name) {
			t.Errorf("the page lists %q, which nothing serves", name)
		}
	}

	want := map[string]auditCase{} // by the caller's name
	var others []string            // the control plane's routes
	for i, name := range served {
		c, hasCase := cases[name]
		switch isAudited := slices.Contains(audited, name); {
		case isAudited == slices.Contains(exceptions, name) && (isAudited || routes[name] == ""):
			t.Errorf("docs/reference/audit.md must list %q in exactly one of its tables", name)
		case name == "accept-loss": // it sends accept_loss only if a store has lost an object
		case isAudited != hasCase:
			t.Errorf("%q must have a case if, and only if, the page lists it as recorded", name)
		case isAudited:
			caller := s.newCaller(fmt.Sprint("c", i))
			caller.createLogs()
			c.send(caller)
			want[caller.name] = c
		case !slices.Contains(exceptions, name):
			others = append(others, name)
		}
	}
	// The control plane records its routes whatever their result. These requests name nothing that exists.
	operator := s.newCaller("operator")
	for _, id := range others {
		operator.rest(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(routes[id], "none"), "[")
	}

	var missing []string
	await.Poll{Every: 100 * time.Millisecond, Explain: func() string { return strings.Join(missing, "\n") }}.True(t, "the audit entries", func() bool {
		missing = s.missingEntries(want, others)
		return len(missing) == 0
	})
}

func (s *auditSite) missingEntries(want map[string]auditCase, operations []string) (missing []string) {
	byActor := map[string][]control.AuditEntry{}
	for e, err := range s.control.Tenancy().Audit(within(s.t), "", 0) {
		must(s.t, err)
		byActor[e.Actor] = append(byActor[e.Actor], e)
	}
	for name, c := range want {
		entries := byActor["default/"+name]
		if !slices.ContainsFunc(entries, func(e control.AuditEntry) bool {
			byBroker := e.Node != "" || strings.HasSuffix(c.action, "-stream")
			return e.Action == c.action && byBroker && (e.Result != control.AuditOK) == c.fails && strings.Contains(e.Detail, c.detail)
		}) {
			missing = append(missing, fmt.Sprintf("%s with the detail %q is not among %+v", c.action, c.detail, entries))
		}
	}
	for _, id := range operations {
		action := strings.TrimPrefix(id, "queue-") // the gateway passes these aliases on
		actor := "default/operator"
		switch id {
		case "retire-node": // another route for the same action
			action = "remove-node"
		case "create-token": // the body names its caller
			actor = ""
		}
		if !slices.ContainsFunc(byActor[actor], func(e control.AuditEntry) bool { return e.Action == action }) {
			missing = append(missing, "the route "+id+" has no entry: record it, or add it to the exceptions")
		}
	}
	return missing
}

func auditCases() map[string]auditCase {
	native := func(action, detail string, send func(auditCaller, *client.Client) error) auditCase {
		return auditCase{action: action, detail: detail, send: func(c auditCaller) { must(c.t, send(c, c.native())) }}
	}
	onGroup := func(action, detail string, send func(auditCaller, *client.Group) error) auditCase {
		return native(action, detail, func(c auditCaller, n *client.Client) error { return send(c, n.Queue(c.name+"q").Group("g")) })
	}
	rest := func(action, detail, route, body string) auditCase {
		return auditCase{action: action, detail: detail, send: func(c auditCaller) {
			c.rest(strings.Replace(strings.Replace(route, " ", " "+namespacePath, 1), "NAME", c.name, 1), body)
		}}
	}
	kafka := func(action, detail string, request func(c auditCaller) kmsg.Request) auditCase {
		return auditCase{action: action, detail: detail, send: func(c auditCaller) { c.kafka(request(c)) }}
	}
	cases := map[string]auditCase{
		"trim": native("trim-records", "shards=0 before=1", func(c auditCaller, n *client.Client) error {
			_, err := n.Trim(within(c.t), c.name, client.TrimBeforeOffset(0, 1))
			return err
		}),
		"accept_loss": {action: "accept-loss", detail: "objects=1", fails: true, send: func(c auditCaller) {
			_ = c.native().AcceptLoss(within(c.t), c.name, []client.LostObject{{Name: "none"}}) // the stream is not tiered
		}},
		"cursor_delete": native("delete-cursor", "", func(c auditCaller, n *client.Client) error { return n.DeleteCursor(within(c.t), c.name, "r") }),
		"ScheduleDelete": native("delete-schedule", "", func(c auditCaller, n *client.Client) error {
			return n.Queue(c.name + "q").Schedule("s").Delete(within(c.t))
		}),
		"GroupDelete": onGroup("delete-group", "shards=0-1", func(c auditCaller, g *client.Group) error { return g.Delete(within(c.t)) }),
		"GroupReset":  onGroup("reset-group", "shards=0-1", func(c auditCaller, g *client.Group) error { return g.Reset(within(c.t)) }),
		"GroupPause":  onGroup("pause-group", "shards=0-1", func(c auditCaller, g *client.Group) error { return g.Pause(within(c.t)) }),
		"GroupResume": onGroup("resume-group", "shards=0-1", func(c auditCaller, g *client.Group) error { return g.Resume(within(c.t)) }),
		"GroupUpdate": onGroup("update-group-settings", "max_attempts=3", func(c auditCaller, g *client.Group) error {
			return g.Update(within(c.t), client.GroupConfig{MaxAttempts: 3})
		}),
		"GroupSeek": onGroup("seek-group", "to=latest", func(c auditCaller, g *client.Group) error {
			return g.Seek(within(c.t), client.PlaceLatest())
		}),
		"GroupCancel": native("cancel-message", "offsets=", func(c auditCaller, n *client.Client) error {
			_, err := n.Queue(c.name+"q").Cancel(within(c.t), c.waitingMessage())
			return err
		}),
		"cancel-message": {action: "cancel-message", detail: "offsets=0", send: func(c auditCaller) {
			c.rest(fmt.Sprintf("POST %s/queues/%sq/messages/%s/cancel?group=g", namespacePath, c.name, c.waitingMessage()), "")
		}},
		"GroupReschedule": native("reschedule-message", "offsets=", func(c auditCaller, n *client.Client) error {
			_, err := n.Queue(c.name+"q").Reschedule(within(c.t), time.Now(), c.waitingMessage())
			return err
		}),
		"reschedule-message": {action: "reschedule-message", detail: "offsets=0", send: func(c auditCaller) {
			c.rest(fmt.Sprintf("POST %s/queues/%sq/messages/%s/reschedule?group=g&delay=0s", namespacePath, c.name, c.waitingMessage()), "")
		}},
		"GroupDiscard": onGroup("discard-dead-letters", "offsets=all", func(c auditCaller, g *client.Group) error {
			_, err := g.DiscardAll(within(c.t))
			return err
		}),

		"trim-records":         rest("trim-records", "before=1", "POST /streams/NAME/trim?before=0/1", ""),
		"purge-messages":       rest("purge-messages", "before=", "POST /queues/NAMEq/purge", ""),
		"delete-schedule":      rest("delete-schedule", "", "DELETE /queues/NAMEq/schedules/s", ""),
		"delete-cursor":        rest("delete-cursor", "", "DELETE /logs/NAME/cursors/r", ""),
		"delete-group":         rest("delete-group", "", "DELETE /logs/NAMEq/groups/g", ""),
		"reset-group":          rest("reset-group", "", "POST /logs/NAMEq/groups/g/reset", ""),
		"seek-group":           rest("seek-group", "to=latest", "POST /logs/NAMEq/groups/g/seek", `{"to":"latest"}`),
		"discard-dead-letters": rest("discard-dead-letters", "", "POST /logs/NAMEq/groups/g/dead-letters/discard", `{"all":true}`),

		"update-group-settings": rest("update-group-settings", "delete_after=1h", "PATCH /queues/NAMEq/groups/g/settings", `{"delete_after":"1h"}`),
		"set-group-settings":    rest("update-group-settings", "max_attempts=3", "PUT /logs/NAMEq/groups/g/settings", `{"max_attempts":3}`),
		"pause-group":           rest("pause-group", "", "POST /logs/NAMEq/groups/g/pause", ""),
		"resume-group":          rest("resume-group", "", "POST /logs/NAMEq/groups/g/resume", ""),

		"DeleteRecords": kafka("trim-records", "before=1", func(c auditCaller) kmsg.Request {
			topic := kmsg.DeleteRecordsRequestTopic{Topic: c.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}
			return &kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{topic}}
		}),
		"DeleteGroups": kafka("delete-kafka-group", "", func(c auditCaller) kmsg.Request {
			c.commitOffset()
			return &kmsg.DeleteGroupsRequest{Groups: []string{c.name}}
		}),
		"OffsetDelete": kafka("delete-kafka-offsets", ":0", func(c auditCaller) kmsg.Request {
			c.commitOffset()
			topic := kmsg.OffsetDeleteRequestTopic{Topic: c.name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}
			return &kmsg.OffsetDeleteRequest{Group: c.name, Topics: []kmsg.OffsetDeleteRequestTopic{topic}}
		}),
		"AlterShareGroupOffsets": kafka("seek-group", "to=1", auditCaller.moveShareGroup),
		"DeleteShareGroupOffsets": kafka("delete-group", "", func(c auditCaller) kmsg.Request {
			c.kafka(c.moveShareGroup())
			return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: c.name, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: c.name}}}
		}),
		"CreateTopics": kafka("create-stream", "", func(c auditCaller) kmsg.Request { return createRequest(c.name+"new", 1) }),
		"DeleteTopics": kafka("delete-stream", "", func(c auditCaller) kmsg.Request {
			return &kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000, TopicNames: []string{c.name}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &c.name}}}
		}),
		"CreatePartitions": kafka("update-stream", "shards=2", func(c auditCaller) kmsg.Request {
			return &kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: c.name, Count: 2}}}
		}),
		"AlterConfigs": kafka("update-stream", "max_age=1h", func(c auditCaller) kmsg.Request {
			return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.name,
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("3600000")}},
			}}}
		}),
		"IncrementalAlterConfigs": kafka("update-stream", "max_age=1h", func(c auditCaller) kmsg.Request {
			return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.name,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("3600000")}},
			}}}
		}),

		"DELETE /subjects/{subject}":                    registryCase("delete-subject", "permanent=false", "DELETE /subjects/NAME"),
		"DELETE /subjects/{subject}/versions/{version}": registryCase("delete-schema-version", "version=1", "DELETE /subjects/NAME/versions/1"),
	}
	for pattern, path := range map[string]string{"": "", "/{subject}": "/NAME"} {
		cases["PUT /config"+pattern] = registryCase("set-schema-config", "compatibility=FULL", "PUT /config"+path)
		cases["DELETE /config"+pattern] = registryCase("reset-schema-config", "", "PUT /config"+path, "DELETE /config"+path)
		cases["PUT /mode"+pattern] = registryCase("set-schema-mode", "mode=READWRITE", "PUT /mode"+path)
		cases["DELETE /mode"+pattern] = registryCase("reset-schema-mode", "", "PUT /mode"+path, "DELETE /mode"+path)
	}
	return cases
}

func registryCase(action, detail string, routes ...string) auditCase {
	const body = `{"schema":"\"string\"","compatibility":"FULL","mode":"READWRITE"}` // each route ignores the others' fields
	return auditCase{action: action, detail: detail, send: func(c auditCaller) {
		for _, route := range append([]string{"POST /subjects/NAME/versions"}, routes...) {
			c.request(c.registry, strings.Replace(route, "NAME", c.name, 1), body)
		}
	}}
}

func startAuditSite(t *testing.T) *auditSite {
	t.Helper()
	free, err := ports.Free(2)
	must(t, err)
	kafka, registry := ports.Address(free[0]), ports.Address(free[1])
	p := process.Start(t, process.Config{Args: []string{
		"--set", "kafka.listen=" + kafka, "--schema-registry", "--set", "schema_registry.listen=" + registry,
	}})
	return &auditSite{
		server: &server{tb: t, seeds: []string{kafka}, secure: true, context: p.Context(), control: p.Control()},
		t:      t, process: p, registry: "http://" + registry, admin: p.Connect(),
	}
}

func (s *auditSite) newCaller(name string) auditCaller {
	return auditCaller{s, name, s.newKey(name, token.Grant{Actions: []token.Action{token.Any}, Resource: token.AllResources})}
}

// createLogs creates a stream with a record and the cursor r, and a queue with a message, the group g and the schedule s.
func (c auditCaller) createLogs() {
	ctx, queue := within(c.t), c.admin.Queue(c.name+"q")
	succeed := func(_ any, err error) { must(c.t, err) }
	succeed(c.control.CreateStream(ctx, "default", "default", control.StreamSpec{Name: c.name}))
	succeed(c.admin.Publisher(c.name).Publish(ctx, client.Record{Value: []byte("v")}))
	sub, err := c.admin.Subscribe(ctx, c.name, client.Durable("r"))
	must(c.t, err)
	sub.Close()
	succeed(c.control.Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: queue.Name(), Shards: new(2)}))
	must(c.t, queue.Group("g").Ensure(ctx, client.GroupConfig{}))
	succeed(queue.Push(ctx, client.Record{Value: []byte("v")}))
	succeed(queue.Schedule("s").Create(ctx, client.ScheduleConfig{Every: time.Hour}))
}

// waitingMessage returns the message that createLogs has pushed.
func (c auditCaller) waitingMessage() client.MessageID {
	found, err := c.admin.Queue(c.name+"q").Peek(within(c.t), 1)
	must(c.t, err)
	return found[0].ID()
}

func (c auditCaller) native() *client.Client {
	as := c.context
	as.APIKey = c.key
	return c.process.Connect(client.WithContext(as))
}

func (c auditCaller) kafka(r kmsg.Request) {
	k := c.franzAs(defaultUser, c.key, kgo.RetryTimeout(patience))
	defer k.Close()
	_, err := k.Request(within(c.t), r)
	must(c.t, err)
}

func (c auditCaller) commitOffset() {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Group, r.Generation = c.name, -1
	r.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: c.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}}
	c.kafka(r)
}

func (c auditCaller) moveShareGroup() kmsg.Request {
	topic := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: c.name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: c.name, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{topic}}
}

func (c auditCaller) rest(route, body string) []byte { return c.request(c.process.HTTP(), route, body) }

// request sends "METHOD /path" with a token of the caller. The entry tells whether it has succeeded.
func (c auditCaller) request(base, route, body string) []byte {
	cfg := c.context.Client()
	cfg.APIKey = c.key
	api, err := control.NewClient(cfg)
	must(c.t, err)
	defer api.Close()
	login, err := api.Exchange(within(c.t))
	must(c.t, err)
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(within(c.t), method, base+path, strings.NewReader(body))
	must(c.t, err)
	req.Close = true
	req.Header.Set("Authorization", "Bearer "+login.Token)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	must(c.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(c.t, err)
	if res.StatusCode >= 300 && body != "[" {
		c.t.Logf("%s: %s", route, text)
	}
	return text
}

// matches returns the first group of each match in a text.
func matches(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	text, err := os.ReadFile("../../../" + name)
	must(t, err)
	return string(text)
}

// documentedRequests returns the names in the last column of a section's table.
func documentedRequests(t *testing.T, heading string) []string {
	t.Helper()
	_, section, _ := strings.Cut(repositoryFile(t, "docs/reference/audit.md"), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	return matches("`([^`]+)`", strings.Join(matches(`(?m)\|([^|\n]*)\|$`, section), " "))
}

// frameRequests lists the frames. It replaces those that carry several commands by the commands.
func frameRequests(t *testing.T) []string {
	t.Helper()
	names := matches(`(?m)^\t(\w+) +(?:Group|Schedule)Op = `, repositoryFile(t, "wire/group_command.go")+repositoryFile(t, "wire/schedule.go"))
	for i := range 256 {
		frame := wire.Type(i)
		if frame.Known() && frame != wire.TypeGroupCommand && frame != wire.TypeScheduleCommand && !slices.Contains(strings.Fields(notRequests), frame.String()) {
			names = append(names, frame.String())
		}
	}
	return names
}

func (s *auditSite) kafkaRequests() (names []string) {
	for _, api := range s.dial().call(0, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		names = append(names, kmsg.NameForKey(api.ApiKey))
	}
	return names
}

// registryRequests lists the routes other than GET. The registry has no document of them.
func registryRequests(t *testing.T) []string {
	t.Helper()
	return matches(`"((?:POST|PUT|PATCH|DELETE) /[^"]*)"`, repositoryFile(t, "schemas/registry/routes.go"))
}

// restRoutes returns "METHOD /path" for the id of each operation other than a read.
func (s *auditSite) restRoutes() map[string]string {
	var document struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	must(s.t, json.Unmarshal(s.newCaller("reader").rest("GET /openapi.json", ""), &document))
	routes := map[string]string{}
	for path, methods := range document.Paths {
		for method, op := range methods {
			if method != "get" && method != "head" {
				routes[op.OperationID] = strings.ToUpper(method) + " " + path
			}
		}
	}
	return routes
}
