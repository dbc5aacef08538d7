// SPDX-License-Identifier: Apache-2.0

package logs_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/wire/control"
)

func TestUnknownUsageIsNotShownAsZero(t *testing.T) {
	for _, tc := range []struct{ args, out, err string }{
		{"usage", "orders stream 3.0 MiB 70 - - 2.5 2.0 KiB 0 0 B current default/default/sessions cache 100 B 9 4 - ? ? ? ? partial " +
			"default/default/emails queue ? ? - ? ? ? ? ? unknown", "emails is unknown: shard 0 is unavailable"},
		{"usage orders -o raw", "orders stream 3145728 70", ""},
		{"stream info orders -o json", `"bytes":3145728,"usage":{"state":"current"`, ""},
		{"stream info orders", "size 3.0 MiB records 70 traffic 2.5 records/s in (2.0 KiB/s), 0 out", ""},
		{"stream list", "3.0 MiB 70", ""},
		{"cache info sessions -o json", `"bytes":null,"usage":{"state":"partial"`, "shard 1 is opening"},
		{"cache list", "100 B (partial) 4", "shard 1 is opening"},
		{"queue info emails", "size ? depth ? traffic ?", "shard 0 is unavailable"},
	} {
		got := clitest.PlaneShell(t, &clitest.Plane{}).Run(t.Context(), strings.Fields(tc.args)...)
		if got.Code != 0 || !strings.Contains(strings.Join(strings.Fields(got.Out), " "), tc.out) || !strings.Contains(got.Err, tc.err) || (tc.err == "" && got.Err != "") {
			t.Errorf("%s: %+v\nwant %q and %q", tc.args, got, tc.out, tc.err)
		}
	}
	for args, want := range map[string]int{"usage absent": 5, "lag absent": 5, "usage --sort size": 2, "lag orders --prefix acme/": 2} {
		if got := clitest.PlaneShell(t, &clitest.Plane{}).Run(t.Context(), strings.Fields(args)...); got.Code != want {
			t.Errorf("%s: %+v, want exit code %d", args, got, want)
		}
	}
}

// Each page is measured separately, so a log can be incomplete on any of them.
func TestLagWarnsOfIncompleteLogsOnEveryPage(t *testing.T) {
	pages := map[string]control.ConsumerPage{
		"":  {Matches: control.Matches[control.ConsumerLag]{Next: "1"}, Incomplete: []string{"t/n/b"}},
		"1": {Matches: control.Matches[control.ConsumerLag]{Next: "2"}, Incomplete: []string{"t/n/a", "t/n/b"}},
		"2": {},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(pages[r.URL.Query().Get("cursor")])
	}))
	defer server.Close()
	got := clitest.Shell{}.Run(t.Context(), "lag", "--address", server.URL, "--token", "x")
	if want := "out of date: t/n/a; t/n/b\n"; got.Code != 0 || !strings.Contains(got.Err, want) {
		t.Errorf("%+v, want the warning %q", got, want)
	}
}

func TestLagMarksStuckConsumersOnlyInTextAndJSON(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"items":[{"log":"t/n/s","name":"billing","kind":"kafka","state":"current","lag":70,"active":true,` +
			`"stuck":{"reason":"no_progress","since":"2027-01-04T10:00:00Z","shards":[2],"may_be_earlier":true}}]}`))
	}))
	defer server.Close()
	for format, want := range map[string]string{
		"text": "current no progress in shard 2 since 2027-01-04T10:00:00Z or earlier",
		"raw":  "t/n/s billing kafka 70 - active current",
		"json": `"stuck":{"reason":"no_progress","since":"2027-01-04T10:00:00Z","shards":[2],"may_be_earlier":true}}`,
	} {
		got := clitest.Shell{}.Run(t.Context(), "lag", "-o", format, "--address", server.URL, "--token", "x")
		if got.Code != 0 || !strings.HasSuffix(strings.Join(strings.Fields(got.Out), " "), want) {
			t.Errorf("%s: %+v\nwant the end %q", format, got, want)
		}
	}
}

func TestUpperBoundsAndUnmatchedMessagesAreReportedInAPipe(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		item := `"preset":"queue","usage":{"state":"current","depth":70,"depth_is_upper_bound":true,"unmatched":3}`
		if r.URL.Path == "/v1/consumers" {
			item = `"name":"g","kind":"group","state":"current","lag":70,"lag_is_upper_bound":true`
		}
		w.Write([]byte(`{"items":[{"log":"t/n/q",` + item + `}]}`))
	}))
	defer server.Close()
	for _, tc := range []struct{ args, out, err string }{
		{"lag -o text", "<=70", "g of t/n/q"},
		{"lag -o raw", "70", "upper bound"},
		{"lag -o json", `"lag_is_upper_bound":true`, ""},
		{"usage -o text", "<=70", "keeps 3 messages"},
		{"usage -o raw", "70", "upper bound"},
	} {
		got := clitest.Shell{}.Run(t.Context(), append(strings.Fields(tc.args), "--address", server.URL, "--token", "x")...)
		if !strings.Contains(got.Out, tc.out) || strings.Contains(got.Out, "<="+tc.out) || !strings.Contains(got.Err, tc.err) {
			t.Errorf("%s: %+v\nwant %q and %q", tc.args, got, tc.out, tc.err)
		}
	}
}
