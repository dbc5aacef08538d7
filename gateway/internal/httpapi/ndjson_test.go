// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
)

func TestLines(t *testing.T) {
	const body = "\ufeff" + `{"value": "a\n\u00e9", "key": "k"}` + "\r\n\r\n\ufeff" + ` { "value" : {"n": 9007199254740993} }
		{"value": null, "key": null, "key_encoding": "base64"}
		{"encoding": "base64", "value": "", "ttl": "1h", "delay": "1s", "priority": 9}`
	key := []byte("default")
	want := []client.Record{
		{Key: []byte("k"), Value: []byte("a\né")},
		{Key: key, Value: []byte(`{"n": 9007199254740993}`)},
		{Key: key},
		client.Record{Key: key, Value: []byte{}, Delay: time.Second, Priority: 9}.With(client.TTL(time.Hour)),
	}
	var b lineBatch
	if err := b.parse([]byte(body), &client.Record{Key: key}); err != nil || !reflect.DeepEqual(b.records, want) {
		t.Errorf("got %+v, %v", b.records, err)
	}
}

var badLines = []string{
	`{}`, `"v"`, `[{"value":1}]`, `{"temp":1}`, `{"value":1`, `{"value":1,`, `{"value":1,}`, `{"value":"v`, `{"value":NaN}`,
	`{"value":1}{"value":2}`, `{"value":1},`, `{"value":1}{`, `{"value":1}"`, `{"value":1}-`, `{"value":1,"key":2}`,
	`{"value":"!","encoding":"base64"}`, `{"value":"","encoding":"hex"}`, `{"value":1,"ttl":5}`, `{"value":1,"priority":10}`,
	`{"value":1,"ttl":"1s","delay":"2s"}`, `{"value":1,"headers":{"a":"b"}}`, "{\"value\":\"\xe9\"}", "\xff\xfe{\x00",
	"{\"value\":1}\r{\"value\":2}", `{"value":1}{"value":`, `{"value":1}[1,`, `{"value":1}}`, "{\"value\":1}\x00",
}

func TestBadLines(t *testing.T) {
	for _, text := range badLines {
		err := new(lineBatch).parse([]byte(numbered(0, 1)+text+"\n"+numbered(1, 2)), &client.Record{})
		if err == nil || !strings.Contains(err.Error(), "line 2:") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzLineIsJSON(f *testing.F) {
	for _, text := range badLines {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		text = bytes.TrimSpace(text)
		if new(lineDecoder).decode(text, &client.Record{}) == nil && !json.Valid(text) {
			t.Errorf("accepted %q", text)
		}
	})
}
