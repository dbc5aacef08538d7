// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

func asUTF16(order binary.AppendByteOrder, s string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + s)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

func TestLinesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	const clean = "hits\t5\nmode\tön\n"
	for _, tc := range []struct{ name, command, in, want, warning string }{
		{"crlf", "put", "hits\t5\r\nmode\tön\r\n", clean, ""},
		{"cr", "put", "hits\t5\rmode\tön\r", clean, ""},
		{"cr-in-value", "put", "a\t1\r2\n", "a\t1\r2\n", ""},
		{"bom", "put", "\ufeff" + clean, clean, ""},
		{"blank", "put", "hits\t5\n\nmode\tön\n  \n\n", clean, ""},
		{"utf16le", "put", asUTF16(binary.LittleEndian, "hits\t5\r\nmode\tön\r\n"), clean, ""},
		{"utf16be", "put", asUTF16(binary.BigEndian, clean), clean, ""},
		{"binary", "put --raw", "a\t\x00\xf6\n", "a\t\x00\xf6\n", ""},
		{"raw", "put --raw", "a\t5\r\n", "a\t5\r\n", ""},
		{"quoted", "put", "a\t\"5\"\nb\t\"6\"\n", "a\t\"5\"\nb\t\"6\"\n", "--format tsv"},
		{"tsv", "put --format TSV", "\"hits\"\t\"5\"\n\"mode\"\t\"ön\"\n", clean, ""},
		{"json", "pub --key-from json:/id", "\ufeff{\"id\":1}\r\n{\"id\":2}\r\n\r\n", "{\"id\":1}\n{\"id\":2}\n", ""},
		{"kept", "pub", "a\r\nb\r\n", "a\r\nb\r\n", "--text"},
		{"pushed", "push", "\ufeffa\n", "\ufeffa\n", "--text"},
		{"text", "push --text", "\ufeffa\r\n\r\nb", "a\nb\n", ""},
	} {
		args := strings.Fields(tc.command)
		h.ok(map[string]string{"put": "cache", "pub": "stream", "push": "queue"}[args[0]], "create", tc.name)
		got := h.run(tc.in, append(args, tc.name, "--lines")...)
		if got.code != 0 || strings.Count(got.err, tc.warning) != 1 { // "" occurs once only in ""
			t.Errorf("%s: %+v, want the warning %q", tc.name, got, tc.warning)
		}
		read := []string{"sub", "--end"}
		if args[0] == "put" {
			read = []string{"cache", "keys", "--values"}
		}
		if stored := h.ok(append(read, tc.name, "-o", "raw")...); stored != tc.want {
			t.Errorf("%s: stored %q, want %q", tc.name, stored, tc.want)
		}
	}
	// A raw listing refuses a value with line breaks, so this one is read by its key.
	h.ok("cache", "create", "csv")
	got := h.run("sep=,\r\nk,v\r\na,\"1,\r\n\r\n\"\"2\",\r\n,,\r\n", "put", "csv", "--lines", "--format", "csv", "--skip-header")
	if got.code != 0 || strings.Count(got.err, `header "k,v"`) != 1 {
		t.Errorf("csv: %+v, want a note about the header", got)
	}
	if keys, value := h.ok("cache", "keys", "csv", "-o", "raw"), h.ok("get", "csv", "a", "-o", "raw"); keys != "a\n" || value != "1,\n\n\"2\n" {
		t.Errorf("csv: stored the keys %q, and the value %q", keys, value)
	}
	got = h.run("a,\"1\n2\"\n\nb,\"3\n", "put", "csv", "--lines", "--format", "csv")
	if got.code != 4 || !strings.Contains(got.err, "line 4") || !strings.Contains(got.err, "unclosed quote") {
		t.Errorf("unclosed quote: %+v", got)
	}
	got = h.run("a\t\xf6\n", "put", "csv", "--lines")
	if got.code != 4 || !strings.Contains(got.err, "line 1") || !strings.Contains(got.err, "not UTF-8") {
		t.Errorf("Latin-1: %+v", got)
	}
}

func TestValuesAsPeopleTypeThem(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	for _, tc := range []struct {
		args string
		code int
		want string
	}{
		{"stream create s --max-age 1w --max-bytes 10GB --fsync Always --timeout 1min", 0, "10GB"},
		{"stream update s --max-age 7D --max-bytes 1.5gb -o JSON --yes", 0, `"max_bytes":1500000000`},
		{"stream info s --context=~/.local/share/margay/context.yaml", 0, "1.5GB"},
		{"sub s --from 2020-12-24 --end", 0, "no time zone; assuming"},
		{"publish s x", 2, "`margay pub`"},
		{"publish s x --key 1", 2, "`margay pub`"},
		{"stream describe s", 2, "`margay stream info`"},
	} {
		if got := h.run("", strings.Fields(tc.args)...); got.code != tc.code || !strings.Contains(got.out+got.err, tc.want) {
			t.Errorf("margay %s: %+v, want %q", tc.args, got, tc.want)
		}
	}
}
