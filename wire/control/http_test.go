// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/json"
	"strings"
	"testing"

	"margay.dev/wire/code"
)

func TestProblemCarriesTheSubcode(t *testing.T) {
	for sent, want := range map[code.Subcode]code.Subcode{0: 0, code.NoGrant: code.NoGrant, 99: 0} {
		body, err := json.Marshal(NewProblem(code.New(code.PermissionDenied, "refused").WithSubcode(sent), ""))
		if err != nil {
			t.Fatal(err)
		}
		var p ProblemDocument
		if err := json.Unmarshal(body, &p); err != nil {
			t.Fatal(err)
		}
		if got := p.Err().Details.Subcode; got != want || strings.Contains(string(body), "subcode") != (sent != 0) {
			t.Errorf("subcode %d became %d through %s", sent, got, body)
		}
	}
}
