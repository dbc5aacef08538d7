// SPDX-License-Identifier: Apache-2.0

package work_test

import (
	"bytes"
	"testing"

	"margay.dev/cmd/internal/work"
)

func TestChosenStatusesReplyWithAnError(t *testing.T) {
	type reply struct {
		outcome            work.Outcome
		errorType, message string
	}
	for script, want := range map[string]reply{
		"echo Traceback >&2; echo 'app.NoUser: ada: gone' >&2; exit 1": {work.Errored, "app.NoUser", "ada: gone"},
		"echo 'https://example.com is down' >&2; exit 1":               {work.Errored, "", "https://example.com is down"},
		"echo 'expr: syntax error' >&2; exit 2":                        {work.Errored, "bad_sum", "expr: syntax error"},
		"exit 2":                                                       {work.Errored, "bad_sum", "exit status 2"},
		"echo 'Busy: later' >&2; exit 3":                               {outcome: work.Retry},
		"exit 65":                                                      {outcome: work.Rejected},
	} {
		var out, errs bytes.Buffer
		c := shell(script, &out, &errs)
		c.Errors = work.ErrorStatuses{1: "", 2: "bad_sum"}
		r, err := c.Run(t.Context(), nil, nil)
		if got := (reply{r.Outcome, r.ErrorType, r.ErrorMessage}); err != nil || got != want {
			t.Errorf("%s: got %+v, %v; want %+v", script, got, err, want)
		}
	}
}
