// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"margay.dev/wire/control"
)

// A row that predates a setting gets that setting's default.
func TestOldRowsGetDefaultsForNewSettings(t *testing.T) {
	row := []byte(`{"version":7,"tenant":"t","namespace":"n","name":"s","preset":"stream","shards":2,"replicas":1,
		"ack":"quorum","min_ack":"none","fsync":"always","storage":"disk","created_us":1}`)
	l, err := DecodeLog(row)
	if err != nil || l.OnFull != control.OnFullRefuse || l.Keep != control.KeepAll || l.Version != 7 {
		t.Fatalf("%+v, %v", l, err)
	}
	if ps := l.Validate(); len(ps) > 0 {
		t.Errorf("%v", ps)
	}
}
