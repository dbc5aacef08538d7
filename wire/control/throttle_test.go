// SPDX-License-Identifier: Apache-2.0

package control_test

import (
	"encoding/json"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestRatesAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"100/1m": "100/1m", "20/s": "20/1s", " 20 / second ": "20/1s", "5 per minute": "5/1m", "5 Per 2 Hours": "5/2h",
		"1_000/1.5h": "1000/1h30m", "24/d": "24/1d", "3\u00a0/\u00a0100ms": "3/100ms", "0": "0", "": "0", "None": "0",
	} {
		r, err := control.ParseRate(text)
		again, _ := control.ParseRate(r.String())
		if err != nil || r.String() != want || again != r {
			t.Errorf("%q: got %v, want %s: %v", text, r, want, err)
		}
	}
	for _, text := range []string{
		"20", "/s", "20/", "20/ ", "0/s", "20/0s", "-1/s", "1/-1s", "0.5/s", "1,000/m", "1.000/m", "1/M", "1/month", "20/60", "1/s/s", "9999999999/s",
	} {
		if r, err := control.ParseRate(text); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: got %v and %v, want an error that quotes it", text, r, err)
		}
	}
}

func TestThrottleErrorsNameTheLimit(t *testing.T) {
	for text, names := range map[string]string{
		`{"key_rate":"fast"}`: "key_rate", `{"rate":20}`: "throttle's rate", `{"burst":1.5}`: "burst", `{"max_run":1}`: "max_run",
		`{"MAX_RUNNING":1}`: "MAX_RUNNING", `4`: "want an object",
	} {
		if err := json.Unmarshal([]byte(text), &control.Throttle{}); err == nil || !strings.Contains(err.Error(), names) {
			t.Errorf("%s: got %v, want an error with %q", text, err, names)
		}
	}
}
