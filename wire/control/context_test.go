// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestContextRoundTrip(t *testing.T) {
	path := filepath.Join(t.TempDir(), "contexts", "local.yaml")
	c := &Context{
		Name: "local", Addresses: []string{"127.0.0.1:7420"}, HTTP: "http://127.0.0.1:7421",
		CA: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", APIKey: "mgk_secret", Tenant: "default", Namespace: "default",
	}
	for range 2 { // the second replaces
		if err := SaveContext(path, c); err != nil {
			t.Fatal(err)
		}
	}
	got, err := LoadContext(path)
	if err != nil || !reflect.DeepEqual(got, c) {
		t.Fatalf("%+v, %v", got, err)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%v, %v", info.Mode(), err)
	}
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil || len(entries) != 1 {
		t.Fatalf("left behind: %v, %v", entries, err)
	}
}

// The registry's line is a comment, which the YAML parser's own decoding of UTF-16 would not reveal.
func TestContextAsPowerShellSavesIt(t *testing.T) {
	const text = "addresses: [a:1]\r\n" + registryLine + ` {"url": "https://r"}` + "\r\n"
	c, err := ReadContext(strings.NewReader("\xff\xfe"+strings.ReplaceAll(text, "", "\x00")[1:]), "c.yaml")
	if err != nil || c.Addresses[0] != "a:1" || c.SchemaRegistry == nil || c.SchemaRegistry.URL != "https://r" {
		t.Errorf("got %v, %v", c, err)
	}
}

func TestContextErrorsNameTheCause(t *testing.T) {
	dir := t.TempDir()
	for name, tc := range map[string]struct{ body, say string }{
		"empty":           {"", "empty"},
		"unknown field":   {"addresses: [a:1]\ncolour: red\n", `line 2: unknown field "colour": want one of addresses, api_key,`},
		"tab":             {"addresses:\n\t- a:1\n", "line 2: found character that cannot start any token"},
		"Latin-1":         {"addresses: [a:1]\nname: caf\xe9\n", "save it as UTF-8"},
		"secret as alias": {"api_key: *mgk_topsecretvalue\n", "mgk_..."},
		"not a list":      {"addresses: a:1\n", "want a list"},
		"no address":      {"name: x\n", "must set"},
		"secret quoted":   {"addresses: mgk_topsecretvalue\n", "mgk_..."},
		"oversized":       {strings.Repeat("#", maxContextFile+1), "larger"},
	} {
		path := filepath.Join(dir, "c.yaml")
		if err := os.WriteFile(path, []byte(tc.body), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := LoadContext(path)
		if err == nil || !strings.Contains(err.Error(), tc.say) || strings.Contains(err.Error(), "topsecret") || strings.Contains(err.Error(), "topse") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := LoadContext(filepath.Join(dir, "absent.yaml")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("absent: %v", err)
	}
}

// Printing a context in any format shows no secret.
func TestContextPrintsNoSecret(t *testing.T) {
	c := Context{Name: "local", APIKey: "mgk_marker"}
	for _, format := range []string{"%v", "%+v", "%#v", "%s"} {
		for _, v := range []any{c, &c} {
			if s := fmt.Sprintf(format, v); strings.Contains(s, "marker") {
				t.Errorf("%s: %s", format, s)
			}
		}
	}
}

func TestContextKeepsItsRegistryOutOfSightOfReleasedClients(t *testing.T) {
	registry := &SchemaRegistry{URL: "https://ada:secret@registry:8081", CA: "one\ntwo\n"}
	c := Context{Name: "c", Addresses: []string{"b:7420"}, Tenant: "t", Namespace: "n", SchemaRegistry: registry}
	text, err := c.Text()
	if err != nil {
		t.Fatal(err)
	}
	for _, end := range []string{"\n", "\r\n", "\r"} {
		got, err := ReadContext(bytes.NewReader(bytes.ReplaceAll(text, []byte("\n"), []byte(end))), "file")
		if err != nil || !reflect.DeepEqual(*got, c) {
			t.Errorf("with line ends %q: got %v, %v", end, got, err)
		}
	}
	var fields map[string]any
	if err := yaml.Unmarshal(text, &fields); err != nil || len(fields) != 4 {
		t.Errorf("a YAML parser sees %v, %v; want only the four released fields", fields, err)
	}
	_, err = ReadContext(bytes.NewReader(text[:len(text)-2]), "file")
	if shown := fmt.Sprintf("%v %v %#v", err, registry, registry); err == nil || strings.Contains(shown, "secret") {
		t.Errorf("want an error for a truncated line, and no password: %s", shown)
	}
}
