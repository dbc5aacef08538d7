// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"strings"
	"testing"
)

func TestInvalidJSONBodyNamesTheCause(t *testing.T) {
	for body, want := range map[string]string{
		``:                               "invalid JSON at offset 0: unexpected EOF",
		`{"items":[]} x`:                 "invalid JSON at offset 13: invalid character 'x'",
		`{"items":[],"items":[]}`:        "invalid JSON at offset 12: duplicate object member name",
		`[]`:                             "want a JSON object",
		`{"items":[{"voucher":"R"}]}`:    `unknown field "items/0/voucher"`,
		`{"items":[{},{"receipt":1}]}`:   `field "items/1/receipt" has a value of the wrong type`,
		`{"items":[{"delay":"a week"}]}`: `field "items/0/delay": duration "a week"`,
	} {
		if err := decodeJSON([]byte(body), new(settlementList)); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", body, err, want)
		}
	}
}

// A Go program whose structs have no tags sends these names.
func TestNamesOfFieldsMayHaveAnyCase(t *testing.T) {
	got, err := parseSettlements([]byte(`{"Items":[{"Receipt":"R","Action":"ack"}]}`))
	if err != nil || got[0].Receipt != "R" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestReasonMayHaveHalfOfASurrogatePair(t *testing.T) {
	got, err := parseSettlements([]byte(`{"items":[{"receipt":"R","action":"nack","reason":"cut \ud83d"}]}`))
	if err != nil || got[0].Reason != "cut \ufffd" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestScheduleValueIsKeptAsWritten(t *testing.T) {
	const value = `{"a": 1.0, "a": "\ud83d", "B": null}`
	_, cfg, err := parseSchedule([]byte(`{"every":"1h","value": ` + value + ` }`))
	if err != nil || string(cfg.Value) != value {
		t.Errorf("got %s, %v", cfg.Value, err)
	}
}
