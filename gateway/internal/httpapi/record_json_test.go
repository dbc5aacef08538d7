// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
)

func FuzzAppendJSON(f *testing.F) {
	texts := []string{"", "plain", "<", ">", "&", "\u2028", "\u2029", "\"\\/\n\r\t\b\f\x00\x1b\x7f", "語🙂\ufffd", "\xff<", "\xe2\x80"}
	for i, text := range texts {
		for present := range uint8(16) {
			f.Add(text, texts[(i+int(present))%len(texts)], int64(i-5)<<(4*present), present)
		}
	}
	f.Fuzz(func(t *testing.T, key, value string, number int64, present uint8) {
		rec := client.Record{Shard: uint32(number), Offset: uint64(number), AppendTime: time.UnixMicro(number % 1e16)}
		if present&1 != 0 {
			rec.Key, rec.Timestamp = []byte(key), time.UnixMicro(number)
		}
		if present&2 != 0 {
			rec.Value = []byte(value)
		}
		if present&4 != 0 {
			rec.Headers = []client.Header{{Key: key, Value: []byte(value)}, {Key: value}}
		}
		if present&8 != 0 {
			rec.Gap = &client.Gap{From: 1, To: uint64(number)}
		}
		r := viewRecord(&rec)
		for _, data := range []any{r, message{Record: r}, recordPage{[]Record{}, key, false}, recordPage{[]Record{r, r}, key, true}} {
			e := event{key, value, data}
			if got, want := string(must(appendEvent([]byte("x"), e))), "x"+string(must(json.Marshal(e))); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
	})
}

// A field that is usually omitted could escape FuzzAppendJSON.
func TestAppendJSONKnowsEveryField(t *testing.T) {
	for v, want := range map[any]int{new(Record): 10, new(header): 3, new(recordPage): 3} {
		if got := reflect.TypeOf(v).Elem().NumField(); got != want {
			t.Errorf("%T has %d fields, want %d: update appendJSON and its fuzz test", v, got, want)
		}
	}
}

func BenchmarkAppendJSON(b *testing.B) {
	for name, value := range map[string]string{
		"small": `{"id":7,"text":"order shipped größe 注文を, and paid by card on delivery"}`,
		"large": strings.Repeat("order größe Привет 注文を ", 5000), "markup": strings.Repeat("<p>order größe 注文を</p>\n", 5000),
	} {
		var r any = viewRecord(&client.Record{Key: []byte("user/17"), Value: []byte(value), AppendTime: time.Now(), Timestamp: time.Now()})
		b.Run(name+"/Marshal", func(b *testing.B) {
			for b.Loop() {
				must(json.Marshal(r))
			}
		})
		b.Run(name+"/append", func(b *testing.B) {
			var buffer []byte
			for b.Loop() {
				buffer = must(appendJSON(buffer[:0], r))
			}
		})
	}
}
