// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file covers the fixture "skips" of releases from 0.11.0. It has the contents of format version 8 that would
// change the checks of the other fixtures: skipped offsets, the schema registry's log, and an import's topic.

const (
	skippedOffsets = 5_000_000_000 // more than 32 bits can count
	importedTopic  = "imported"
	importSource   = "source-cluster"
)

// askRegistry returns the body of a successful response. It sends a POST if there is a request body.
func askRegistry(t *testing.T, cc control.Context, url, body string) string {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	var status int
	var text []byte
	wait := await.Poll{Every: 50 * time.Millisecond, Explain: func() string { return fmt.Sprintf("%d %s", status, text) }}
	wait.True(t, "a response from "+url, func() bool { // the registry's log may still be opening
		request, err := http.NewRequestWithContext(within(t), method, url, strings.NewReader(body))
		must(t, err)
		request.Header.Set("Content-Type", "application/json")
		request.SetBasicAuth("default/default", cc.APIKey)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		must(t, err)
		defer response.Body.Close()
		text, err = io.ReadAll(response.Body)
		must(t, err)
		status = response.StatusCode
		return status == http.StatusOK
	})
	return string(text)
}

// fillSchemas registers two versions of a subject, and returns the responses that describe them.
func fillSchemas(t *testing.T, cc control.Context, registry string) map[string]string {
	t.Helper()
	for _, schema := range []string{"int", "long"} {
		askRegistry(t, cc, registry+"/subjects/s-value/versions", fmt.Sprintf(`{"schema":%q}`, `"`+schema+`"`))
	}
	responses := map[string]string{}
	for _, path := range []string{"/subjects", "/subjects/s-value/versions/1", "/subjects/s-value/versions/latest"} {
		responses[path] = askRegistry(t, cc, registry+path, "")
	}
	return responses
}

// Each log has the record a, a skip, and the record b.
func TestWriteFixturesOfSkips(t *testing.T) {
	needWriting(t)
	backup := t.TempDir()
	first := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, first, "margay", []step{
		{command: "stream create s"},
		{command: "pub s a"},
		{command: "cache create c"},
		{command: "put c a a"},
		{command: "queue create q"},
		{command: "push q a"},
	})
	first.Must(nil, "backup", backup)

	kafka, registry := freeAddress(t), freeAddress(t)
	args := append(setFlags([]string{"kafka.listen=" + kafka, "schema_registry.listen=" + registry}), "--kafka-dev")
	p := process.New(t, process.Config{Binary: *released, Args: args})
	first.Must(nil, "restore", backup, "--data", p.Data(), "--skip-offsets", fmt.Sprint(skippedOffsets))
	p.Start()
	runSteps(t, *released, p, "margay", []step{{command: "pub s b"}, {command: "put c b b"}, {command: "push q b"}})
	h := held{Schemas: fillSchemas(t, p.Context(), "http://"+registry)}
	k := kafkaClient(t, site{kafka: []kgo.Opt{kgo.SeedBrokers(kafka)}})
	createTopic(t, k, importedTopic, 1, map[string]string{control.KafkaImportSource: importSource})
	p.Stop()
	keep(t, newFixture(t, "skips", h), "data", p.Data())
}

func TestReleasedSkipsAndSchemasAreKept(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "skips") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			kafka := freeAddress(t)
			n := startOn(t, copyFixture(t, fixture), func(c *node.Config) {
				c.Kafka = &node.Kafka{Listen: kafka, Dev: true}
				c.SchemaRegistry = &node.SchemaRegistry{Listen: freeAddress(t)}
			})
			for _, s := range []step{
				{command: "sub s --from earliest --end", want: "a b"},
				{command: "sub s --from 7 --end", want: "b"},
				{command: "get c a", want: "a"},
				{command: "get c b", want: "b"},
				{command: "consume q --group g --ack --count 2", want: "a b"},
			} {
				s.run(t, process.Binary(t), n.ContextFile(), "")
			}
			ack, err := n.Connect().Publisher("s").Publish(within(t), client.Record{Value: []byte("c")})
			if err != nil || ack.Offset <= skippedOffsets {
				t.Errorf("the next record has the offset %d, want one after the skip: %v", ack.Offset, err)
			}

			nodeLasts(t, n)
			for path, want := range loadHeld(t, fixture).Schemas {
				if got := askRegistry(t, n.Context(), n.SchemaRegistry()+path, ""); got != want {
					t.Errorf("%s is %s, want %s", path, got, want)
				}
			}

			k := kafkaClient(t, site{kafka: []kgo.Opt{kgo.SeedBrokers(kafka)}})
			if got := configOf(t, k, kmsg.ConfigResourceTypeTopic, importedTopic, control.KafkaImportSource); got != importSource {
				t.Errorf("the imported topic has the source %q, want %q", got, importSource)
			}
		})
	}
}
