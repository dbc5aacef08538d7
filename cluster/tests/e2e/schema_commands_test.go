// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"margay.dev/cluster/process"
)

const (
	orderV1 = `{"type": "record", "name": "Order", "fields": [
		{"name": "item", "type": "string"}]}`
	orderV2    = `{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}, {"name": "n", "type": "long", "default": 1}]}`
	orderWrong = `{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}, {"name": "price", "type": "long"}]}`
	invoice    = `{"type": "record", "name": "Invoice", "fields": [{"name": "order", "type": "Order"}]}`
)

// schemaShell runs commands against a node with a registry.
type schemaShell struct {
	*process.Process
	t *testing.T
}

func startSchemaShell(t *testing.T) schemaShell {
	t.Helper()
	return schemaShell{process.Start(t, process.Config{Args: []string{"--set", "schema_registry.listen=127.0.0.1:0"}}), t}
}

// expect runs a command, and requires its exit code and each text in its output. It returns standard output.
func (s schemaShell) expect(code int, stdin, command string, texts ...string) string {
	s.t.Helper()
	r := s.Command(strings.NewReader(stdin), append(strings.Fields(command), "--timeout", "50s")...)
	for _, text := range append(texts, "") {
		if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, text) {
			s.t.Fatalf("margay %s: want exit code %d and %q, got %d:\n%s%s", command, code, text, r.Code, r.Stdout, r.Stderr)
		}
	}
	return r.Stdout
}

// external returns the node's registry as that of another program, with a login.
func (s schemaShell) external() string {
	c := s.Context()
	return strings.Replace(c.SchemaRegistry.URL, "https://", "http://"+url.UserPassword("default/default", c.APIKey).String()+"@", 1)
}

func savedOnWindows(text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestCommandsEncodeAndDecodeRecords(t *testing.T) {
	t.Parallel()
	s := startSchemaShell(t)
	for _, preset := range []string{"stream", "cache", "queue"} {
		s.expect(0, "", preset+" create "+preset[:1]+" --shards 1")
	}
	id := strings.TrimSpace(s.expect(0, orderV1, "schema register v - -o raw"))
	s.expect(0, orderV2, "schema register v -", "version 2")
	s.expect(0, `"string"`, "schema register k - --format avro")

	s.expect(0, savedOnWindows("{\"item\":\"\\u001b[2J\\u202e\"}\n\n{\"item\":\"pen\"}\n"), "pub s --lines --schema v --schema-version 1")
	s.expect(0, "\x00\x00\x00\x00\x07\x1b", "pub s")
	s.expect(0, "", "pub s plain")
	s.expect(0, savedOnWindows(`{"item":"ink","n":9007199254740993}`), "pub s --schema v --key-from json:/item --key-schema k")
	s.expect(4, "{\"item\":5}\n", "pub s --lines --schema v", "line 1", "version 2 of v")
	s.expect(5, "{}", "pub s --schema typo", "subject typo")
	s.expect(2, "{}", "pub s --key-schema k", "requires --key")
	if got := s.expect(0, "", "schema list -o raw"); got != "k\nv\n" {
		t.Errorf("the subjects are %q", got)
	}

	const ink = `{"item":"ink","n":9007199254740993}`
	text := s.expect(0, "", "sub s --end --decode", "0/1\t\t{\"item\":\"pen\"}\n", `"\x00\x00\x00\x00\a\x1b"`+"\t(not decoded: schema 7: ",
		"0/3\t\tplain\n", "0/4\t\"ink\"\t"+ink+"\n")
	if strings.ContainsAny(text, "\x1b\u202e") {
		t.Errorf("control characters reach the terminal: %q", text)
	}
	s.expect(0, "", "sub s --end --decode -o raw", "\x00\x07\x1b\nplain\n"+ink+"\n", "as bytes: schema 7")
	s.expect(0, "", "sub s --end --decode -o json", `"value":{"item":"pen"},"encoding":"json"`, `"schema_id":`+id, `"decode_error":"schema 7: `,
		`"value":"plain","encoding":"text"`, `"key":"ink","key_encoding":"json"`)
	if plain := s.expect(0, "", "sub s --end -o json"); strings.Contains(plain, "schema") || strings.Contains(plain, `"json"`) {
		t.Errorf("without --decode: %s", plain)
	}

	s.expect(0, ink, "put c one --schema v --key-schema k")
	s.expect(0, "two\t"+ink+"\n", "put c --lines --schema v")
	for _, command := range []string{"get c one --key-schema k", "get c two -o json", "cache keys c --values", "watch c --snapshot --count 1 -o raw"} {
		s.expect(0, "", command+" --decode", ink)
	}
	s.expect(0, "", "sub s --end --key ink --key-schema k --decode", ink)
	s.expect(0, "", "watch c --key one --key-schema k --snapshot --count 1 --decode", ink)
	s.expect(0, "", "touch c one --key-schema k --ttl 1h")
	s.expect(2, "", "del c --prefix o --key-schema k", "requires a whole key")
	s.expect(0, "", "del c none one --key-schema k")
	s.expect(5, "", "get c one --key-schema k")
	s.expect(0, "", "group create q g")
	s.expect(0, ink, "push q --schema v")
	for _, command := range []string{"queue peek q -o json", "consume q --group g --count 1 --reject no", "deadletter list q g -o raw"} {
		s.expect(0, "", command+" --decode", ink)
	}

	s.expect(0, "", "sub s --end --decode --registry "+s.external(), ink)
	s.expect(0, "", "sub s --end --decode --registry "+strings.Replace(s.Context().SchemaRegistry.URL, "https", "http", 1), "refuses the login")
}

func TestSchemaCommands(t *testing.T) {
	t.Parallel()
	s := startSchemaShell(t)
	file := filepath.Join(t.TempDir(), "order.avsc")
	if err := os.WriteFile(file, []byte(savedOnWindows(orderV1)), 0o600); err != nil {
		t.Fatal(err)
	}
	s.expect(0, "", "schema check a/b "+file, "compatible", "a/b has no versions")
	id := strings.TrimSpace(s.expect(0, "", "schema register a/b -o raw "+file))
	s.expect(0, orderV1, "schema register a/b -", "version 1, id "+id)
	s.expect(0, "", "schema show -o raw --id "+id, orderV1)
	s.expect(4, orderWrong, "schema check a/b -", "price")
	s.expect(4, orderWrong, "schema register a/b -", "price")
	s.expect(4, `{"type": "record"}`, "schema check new -", "--format")
	s.expect(2, `{"type": "string"}`, "schema register new -", "--format")
	s.expect(0, "", "schema config a/b", "BACKWARD (inherited)")
	s.expect(0, "", "schema config a/b --compatibility NONE --mode readonly -o raw", "NONE\tREADONLY")
	s.expect(0, "", "schema config a/b --compatibility full_transitive --mode inherit -o raw", "FULL_TRANSITIVE\tREADWRITE")
	s.expect(0, invoice, "schema register invoice - --reference Order=a/b")
	s.expect(0, "", "schema show invoice", "references Order=a/b:1", "\n  \"name\": \"Invoice\"")
	s.expect(4, "", "schema delete a/b")
	s.expect(0, "", "schema delete invoice")
	s.expect(0, "", "schema list --deleted -o raw", "a/b\tactive\ninvoice\tdeleted\n")
	s.expect(0, "", "schema delete invoice --permanent --yes", "permanently")
	s.expect(0, "", "schema delete a/b --version 1 --permanent --yes")
	s.expect(5, "", "schema show --id "+id)

	s.expect(0, "", "namespace create other")
	s.expect(0, orderV1, "schema register elsewhere - --namespace other")
	s.expect(5, "", "schema show elsewhere")
	s.expect(0, orderV1, "schema register elsewhere - --namespace typo/other", "tenant typo does not exist")
	s.expect(2, "", "schema list --address http://"+s.Address(), "names none")

	// A registry that the user has chosen outlives the node's next context, and its password stays with the user.
	key := s.Context().APIKey
	s.expect(0, "", "context registry "+s.external())
	s.Stop()
	s.Start()
	shown := s.expect(0, "", "context show", "schema registry") + s.expect(0, "", "key create app --grant subscribe:default/* --context-out -", "#margay")
	if r := s.Context().SchemaRegistry; r.Builtin || strings.Contains(shown, key) {
		t.Errorf("after a restart the context has %v, and commands print:\n%s", r, shown)
	}
}

func TestSchemaImportKeepsIDsAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	from, to := startSchemaShell(t), startSchemaShell(t)
	from.expect(0, orderV1, "schema register order -")
	from.expect(0, orderV2, "schema register order -")
	from.expect(0, invoice, "schema register a-invoice - --reference Order=order:2") // listed before its reference
	from.expect(0, invoice, "schema register gone - --reference Order=order:1")
	from.expect(0, "", "schema delete gone")
	from.expect(0, "", "schema delete order --version 1")
	from.expect(0, "", "schema config order --compatibility none --mode readonly")
	from.expect(0, "", "schema config --compatibility full")
	same := func(commands ...string) {
		t.Helper()
		for _, command := range commands {
			to.expect(0, "", "schema "+command+" -o json", from.expect(0, "", "schema "+command+" -o json"))
		}
	}
	importing := "schema import " + from.external()
	to.expect(0, "", importing, "3 subjects: 4 versions copied, 0 unchanged, 2 soft-deleted")
	same("list --deleted", "list order --deleted", "list gone --deleted", "show a-invoice", "config order", "config a-invoice", "config")

	to.expect(0, "", "schema config a-invoice --mode inherit")
	from.expect(0, `"int"`, "schema register clash - --format avro")
	to.expect(0, `"long"`, "schema register clash - --format avro")
	from.expect(0, orderWrong, "schema register later -")
	from.expect(0, "", "schema config --mode readonly")
	to.expect(4, "", importing, "clash: version 1: the target has this version", "1 version copied, 4 unchanged, 0 soft-deleted")
	same("list --deleted", "list order --deleted", "show later")
	to.expect(0, "", "schema config later -o raw", "READWRITE")

	to.expect(0, "", "schema config --mode readonly --namespace frozen")
	to.expect(4, "", importing+" --namespace frozen", "read-only in the target", "0 versions copied")
}
