// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

// serializersDir returns the directory that install-serializers.sh has filled.
func serializersDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("MARGAY_TEST_SERIALIZERS")
	if dir == "" {
		t.Skip("run ./task test-serializers")
	}
	return dir
}

// serialized is a line of a serializer program's input or output. The program serializes an order for a line
// without data, and otherwise deserializes the data.
type serialized struct {
	Format string `json:"format"`
	Topic  string `json:"topic"`
	Data   []byte `json:"data,omitempty"`
	Header []byte `json:"header,omitempty"` // __value_schema_id
	ID     int64  `json:"id"`
	Item   string `json:"item"`
}

const valueSchemaHeader = "__value_schema_id"

// serializerRig is three joined nodes with a registry that needs a login.
type serializerRig struct {
	*server
	t       *testing.T
	cluster *cluster.Cluster
	dir     string
}

func startSerializerRig(t *testing.T) *serializerRig {
	t.Helper()
	dir := serializersDir(t)
	c := cluster.Start(t, cluster.Config{
		Store: local.Joined, Kafka: local.KafkaTLS, SchemaRegistry: true, Settings: []string{"shutdown.grace=30s"},
	})
	s := &server{tb: t, seeds: c.KafkaBrokers(), secure: true, context: c.Context(), control: c.Control(), connect: c.Connect}
	return &serializerRig{s, t, c, dir}
}

// run returns a program's output. The program gets the registry of one node.
func (r *serializerRig) run(node int, stdin []byte, argv ...string) []byte {
	r.t.Helper()
	cmd := exec.CommandContext(within(r.t), argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "HOME="+r.t.TempDir(), "NODE_PATH="+filepath.Join(r.dir, "node/node_modules"),
		"REGISTRY_URL="+r.cluster.SchemaRegistries()[node%3], "REGISTRY_LOGIN="+defaultUser+":"+r.context.APIKey)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("%q: %v\n%s%s", argv, err, out, stderr.Bytes())
	}
	return out
}

func (r *serializerRig) margay(args ...string) []byte {
	r.t.Helper()
	return r.run(0, nil, append([]string{process.Binary(r.t), "--context", r.cluster.ContextFile(), "--timeout", "60s"}, args...)...)
}

func (r *serializerRig) convert(node int, argv []string, in []serialized) (out []serialized) {
	r.t.Helper()
	text, err := json.Marshal(in)
	must(r.t, err)
	must(r.t, json.Unmarshal(r.run(node, text, argv...), &out))
	if len(out) != len(in) {
		r.t.Fatalf("%q returned %d results for %d requests", argv, len(out), len(in))
	}
	return out
}

// Each serializer registers its schemas and writes a record in each format. The CLI decodes those, and adds
// a record of its own to each topic. Each deserializer then reads all records, through another node.
func TestRecordsCrossBetweenTheCLIAndConfluentsSerializers(t *testing.T) {
	r := startSerializerRig(t)
	programs := []struct {
		name string
		argv []string
	}{
		{"python", []string{filepath.Join(r.dir, "python/bin/python"), "testdata/serializers/convert.py"}},
		{"python-headers", []string{filepath.Join(r.dir, "python/bin/python"), "testdata/serializers/convert.py", "headers"}},
		{"node", []string{"node", "testdata/serializers/convert.cjs"}},
		{"go", []string{filepath.Join(r.dir, "serializers")}},
	}
	var stored []serialized
	for i, p := range programs {
		var orders []serialized
		for _, format := range []string{"avro", "protobuf", "json"} {
			orders = append(orders, serialized{Format: format, Topic: p.name + "-" + format, ID: 1 << 40, Item: "bücher <" + p.name + ">"})
		}
		for j, written := range r.convert(i, p.argv, orders) {
			if (written.Header != nil) != strings.HasSuffix(p.name, "-headers") {
				t.Fatalf("%s wrote the header %x", p.name, written.Header)
			}
			stored = append(stored, r.crossWithCLI(orders[j], written)...)
		}
	}
	for i, p := range programs {
		for j, read := range r.convert(i+1, p.argv, stored) {
			if want := stored[j]; read.ID != want.ID || read.Item != want.Item {
				t.Errorf("%s read %d %q from %s, want %d %q", p.name, read.ID, read.Item, want.Topic, want.ID, want.Item)
			}
		}
	}
}

// crossWithCLI stores a serialized order and one from the CLI, and returns both as a Kafka client fetches them.
func (r *serializerRig) crossWithCLI(order, written serialized) []serialized {
	r.t.Helper()
	r.createTopic(order.Topic, 1)
	record := &kgo.Record{Topic: order.Topic, Value: written.Data}
	if written.Header != nil {
		record.Headers = []kgo.RecordHeader{{Key: valueSchemaHeader, Value: written.Header}}
	}
	must(r.t, r.franz().ProduceSync(within(r.t), record).FirstErr())
	own := serialized{Format: order.Format, Topic: order.Topic, ID: -7, Item: "from the CLI"}
	pub := []string{"pub", own.Topic, fmt.Sprintf(`{"id": %d, "item": %q}`, own.ID, own.Item), "--schema", own.Topic + "-value"}
	if own.Format == "protobuf" {
		pub = append(pub, "--schema-message", "Order") // the second of its file
	}
	r.margay(pub...)

	both := []serialized{order, own}
	printed := json.NewDecoder(bytes.NewReader(r.margay("sub", order.Topic, "--end", "--decode", "-o", "raw")))
	for i, fetched := range r.fetch(order.Topic, len(both)) {
		var got struct {
			ID   json.Number // Protobuf's JSON has it in a string
			Item string
		}
		if err := printed.Decode(&got); err != nil || got.ID.String() != fmt.Sprint(both[i].ID) || got.Item != both[i].Item {
			r.t.Errorf("the CLI printed %+v, %v; want %+v", got, err, both[i])
		}
		both[i].Data = fetched.Value
		for _, h := range fetched.Headers {
			both[i].Header = h.Value
		}
	}
	return both
}

func TestRegistryClientOfKafkaJS(t *testing.T) {
	r := startSerializerRig(t)
	r.run(1, nil, "node", "testdata/serializers/kafkajs.cjs")
}

// The guide's producer and consumer run as printed, with only their ports replaced.
func TestProgramsOfTheSchemaGuide(t *testing.T) {
	python := filepath.Join(serializersDir(t), "python/bin/python")
	guide, err := os.ReadFile("../../../docs/guide/schemas.md")
	must(t, err)
	programs := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(string(guide), 2)
	versions := regexp.MustCompile(`(?s)order.avsc <<'END'\n(.*?)> END`).FindAllStringSubmatch(string(guide), -1)
	c := cluster.Start(t, cluster.Config{Store: local.Joined, Kafka: local.KafkaDev, SchemaRegistry: true})
	ports := strings.NewReplacer("127.0.0.1:9092", c.KafkaBrokers()[0], "http://127.0.0.1:8081", c.SchemaRegistries()[0])
	dir := t.TempDir()
	run := func(program string) string {
		cmd := exec.CommandContext(within(t), python, "-c", ports.Replace(program))
		cmd.Dir = dir
		return strings.Join(output(t, cmd), " ")
	}
	for _, schema := range []string{versions[0][1], versions[len(versions)-1][1]} {
		must(t, os.WriteFile(filepath.Join(dir, "order.avsc"), []byte(strings.ReplaceAll(schema, "> ", "")), 0o600))
		if got := run(programs[0][1]); got != "stored" {
			t.Fatalf("the producer printed %q", got)
		}
	}
	if got, want := run(programs[1][1]), "{'id': 1, 'item': 'book'} {'id': 1, 'item': 'book', 'quantity': 1}"; got != want {
		t.Errorf("the consumer printed %q, want %q", got, want)
	}
}
