// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"encoding/json"
	"testing"

	"margay.dev/kafka/internal/errcode"
)

// Release 0.9 stored the fields "committer" and "passed".
func TestStoredTransactionWithRetiredFieldsCommitsOffsets(t *testing.T) {
	const stored = `{"producer":5,"epoch":3,"timeout":60000000000,"committer":"by_hand",
		"transaction":{"producer":5,"epoch":3,"number":9,"state":"Ongoing","passed":true}}`
	var record Record
	if err := json.Unmarshal([]byte(stored), &record); err != nil {
		t.Fatal(err)
	}
	c, r := Load(now, Start{Record: &record}), Request{Identity: Identity{5, 3}}
	c.Add(now, r, []Participant{{Group: "g"}})
	only(t, c, errcode.None)
	c.End(r, true)
	only(t, c, errcode.None)
	if got := c.Record().Transaction; got.Number != 9 || got.State != Committed {
		t.Errorf("the transaction is %+v", got)
	}
}
