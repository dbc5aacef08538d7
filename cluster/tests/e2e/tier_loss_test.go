// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
)

func TestOperatorAcceptsTheLossOfObjects(t *testing.T) {
	ok, p := succeeds(t), process.Start(t, process.Config{})
	cc := p.Context()
	expect := func(code int, text string, args ...string) {
		t.Helper()
		if out := operator.Run(t, cc, code, args...); !strings.Contains(out, text) {
			t.Errorf("%q: no %q in:\n%s", args, text, out)
		}
	}
	post := func(query string) []client.LostObject {
		t.Helper()
		url := p.HTTP() + "/v1/tenants/default/namespaces/default/streams/events/accept-loss" + query
		status, body, err := request(t, nil, http.MethodPost, url, cc.APIKey, "")
		var result struct{ Objects []client.LostObject }
		if err != nil || status != http.StatusOK || json.Unmarshal([]byte(body), &result) != nil {
			t.Fatalf("%s: %d, %v: %s", url, status, err, body)
		}
		return result.Objects
	}
	createArchive(t, p)
	archive(t, p, p.Data(), 0)
	objects, _ := filepath.Glob(filepath.Join(p.Data(), "tier", "*", "0", "*"))
	ok(nil, flipBit(objects[3]))
	ok(nil, os.Remove(objects[7]))
	expect(4, filepath.Base(objects[3]), "backup", t.TempDir(), "--wait=1ms")
	expect(0, "nothing was changed", "tier", "accept-loss", "events")
	expect(2, "not a lost object", "tier", "accept-loss", "events", "--yes", "--object=typo")
	lost := post("")
	if len(lost) != 2 || !lost[0].Damaged || lost[1].Damaged {
		t.Fatalf("the lost objects are %+v", lost)
	}
	post("?confirm=true&object=" + lost[0].Name)
	expect(0, lost[1].Name+" is missing\naccepted", "tier", "accept-loss", "events", "--yes")
	expect(0, "no record", "tier", "accept-loss", "events")

	wantRest := func(s restorable) {
		t.Helper()
		c := s.Connect()
		defer c.Close()
		want := archivedRecords - (lost[0].To - lost[0].From) - (lost[1].To - lost[1].From)
		if got := len(readAll(t, c, "events")); got != int(want) {
			t.Errorf("the stream has %d records, want %d", got, want)
		}
	}
	backup := t.TempDir()
	expect(0, "backed up 1 log", "backup", backup)
	p.Stop()
	p.Start()
	wantRest(p)
	p.Stop()
	restored := process.New(t, process.Config{})
	expect(0, "", "restore", backup, "--data", restored.Data())
	restored.Start()
	wantRest(restored)
}
