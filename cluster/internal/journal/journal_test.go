// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

func parse(text string) (*Journal, error) {
	j := New()
	if _, err := io.Copy(j, iotest.OneByteReader(strings.NewReader(text))); err != nil {
		return nil, err
	}
	return j, j.Close()
}

// op returns the two lines of an operation.
func op(name, log, arguments, outcome, result string) string {
	return fmt.Sprintf(`{"type":"invoke","id":1,"op":%q,"log":%q%s}`+"\n"+`{"type":%q,"id":"1"%s}`+"\n",
		name, log, arguments, outcome, result)
}

func on(name, log, value, outcome string) string {
	return op(name, log, `,"value":"`+value+`"`, outcome, "")
}

func TestHistoryAsProgramsWriteIt(t *testing.T) {
	plain := on("publish", "s", "a", "ok")
	for _, text := range []string{
		"\ufeff" + plain, strings.ReplaceAll(plain, "\n", "\r\n\r\n"), strings.TrimSpace(plain), plain + `{"type":"inv`,
		strings.ReplaceAll(plain, "{", `{"level":"INFO","time":"2026-01-02T03:04:05.678+01:00",`),
	} {
		if j, err := parse(text); err != nil || len(j.Operations) != 1 || j.Logs[0] != "s" {
			t.Errorf("%q: %+v, %v", text, j, err)
		}
	}
}

func TestInvalidHistoryNamesLineAndCause(t *testing.T) {
	plain := on("publish", "s", "a", "ok")
	for text, want := range map[string]string{
		`{"time":12}`:                           `"time": `,
		"hello":                                 "line 1: want one JSON object",
		"\xff\xfe{\x00\n":                       "not UTF-8",
		`{"type":"ok"}`:                         `"id" is required`,
		`{"type":"ok","id":7}`:                  "no operation with id 7",
		plain + plain:                           "line 3: operation 1 (history line 1) wrote the same",
		on("publish", "s", "a", "invoke"):       "still open",
		on("publish", "s", "a", "done"):         `line 2: type "done"`,
		on("send", "s", "a", "ok"):              `op "send"`,
		on("push", "", "a", "ok"):               "short name",
		on("put", "k", "a", "ok"):               `requires "key"`,
		plain + on("get", "s", "", "ok"):        "same log",
		op("process", "s", "", "ok", ""):        `requires "value"`,
		op("push", "s", `,"value":1`, "ok", ""): `"value": got a JSON number`,
		op("get", "k", `,"key":"a"`, "ok", ""):  `requires "version"`,
	} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestCheckComparesHistoryWithLogs(t *testing.T) {
	n := margaytest.Start(t)
	c, cc := n.Connect(), n.Context()
	rest, err := control.NewClient(cc.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer rest.Close()
	for log, values := range map[string]string{"s": "ab", "dup": "aaba", "k": "57"} {
		preset, key := control.PresetStream, []byte(nil)
		if log == "k" {
			preset, key = control.PresetCache, []byte("n")
		}
		_, err := rest.Logs(preset).Create(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.LogSpec{Name: log})
		for i := 0; err == nil && i < len(values); i++ {
			_, err = c.Publisher(log).Publish(t.Context(), client.Record{Key: key, Value: []byte{values[i]}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	a, b := on("publish", "s", "a", "ok"), on("push", "s", "b", "ok")
	doA, doB := on("process", "s", "a", "ok"), on("process", "s", "b", "ok")
	put := op("put", "k", `,"key":"n","value":"5"`, "ok", `,"version":1`)
	add := op("add", "k", `,"key":"n","delta":2`, "ok", `,"version":2,"sum":7`)
	swap := func(version, outcome string) string {
		return op("put", "k", `,"key":"n","value":"7","if_version":`+version, outcome, `,"version":2`)
	}
	onLock := func(name, value, outcome string) string {
		return op(name, "k", `,"key":"n","value":"`+value+`"`, outcome, "")
	}
	take5, take7 := onLock(lock, "5", "ok"), onLock(lock, "7", "ok") // the final value is 7
	see5 := op(holder, "k", `,"key":"n"`, "ok", `,"value":"5"`)
	for _, test := range []struct{ history, want string }{
		{put + swap("1", "ok"), "<nil>"},
		{put + swap("0", "ok"), "history line 3"},
		{put + swap("1", "fail"), "history line 3"},
		{take5 + onLock(lock, "6", "fail") + see5 + onLock(unlock, "5", "ok") + take7, "<nil>"},
		{take5 + onLock(unlock, "5", "unknown") + see5 + onLock(lock, "7", "unknown"), "<nil>"},
		{take5 + take7, "held twice"},
		{take5 + onLock(unlock, "5", "fail") + take7, "held twice"},
		{onLock(lock, "5", "fail") + see5 + take7, "refused lock taken"},
		{onLock(lock, "7", "fail"), "refused lock taken"},
		{take5 + onLock(unlock, "5", "ok") + see5 + take7, "taken again"},
		{take5 + onLock(lock, "7", "unknown"), "lock lost"},
		{see5 + take7, "never taken"},
		{a + b + on("process", "s", "a", "fail") + doA + doB, "<nil>"},
		{a + on("push", "s", "b", "unknown") + on("push", "s", "c", "unknown"), "<nil>"},
		{a + b + on("push", "s", "c", "ok"), "lost: operation 1 (history line 5)"},
		{a + on("push", "s", "b", "fail"), "stored"},
		{a, "phantom"},
		{b + a, "shard order"},
		{
			on("push", "dup", "a", "ok") + on("push", "dup", "b", "unknown"),
			`stored 3 times: "a" of dup, at 0/0, 0/1, 0/3 (shard/offset), by operation 1 (history line 1)`,
		},
		{on("push", "absent", "a", "ok"), "read the final state of absent"},
		{a + b + doA, "never processed"},
		{a + b + doA + doA + doB, "processed twice"},
		{a + b + on("process", "s", "c", "ok"), "never published"},
		{put + add + op("get", "k", `,"key":"x"`, "ok", `,"version":0`), "<nil>"},
		{put + add + op("get", "k", `,"key":"n"`, "ok", `,"version":1,"value":"5"`), "C1"},
		{put + op("add", "k", `,"key":"n","delta":1`, "unknown", ""), "C1"},
	} {
		j, err := parse(test.history)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(errors.Join(j.Check(t.Context(), c)...)); !strings.Contains(got, test.want) || strings.Contains(got, "generation 0") {
			t.Errorf("%sgot %s, want %s", test.history, got, test.want)
		}
	}
}
