// SPDX-License-Identifier: Apache-2.0

package status

import (
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestStatusNamesTheOldestTransactionThatHoldsRetention(t *testing.T) {
	now := time.Now()
	producer := func(id string, age time.Duration, holds bool) control.KafkaProducer {
		return control.KafkaProducer{TransactionalID: id, Open: true, Since: now.Add(-age), HoldsRetention: holds}
	}
	check := func(all ...control.KafkaProducer) []control.StatusWarning {
		return heldRetention(all, now, func(control.ShardRef) string { return "a/b/c" })
	}
	harmless, young := producer("harmless", time.Hour, false), producer("young", time.Second, true)
	if got := check(harmless, young); got != nil {
		t.Errorf("got %v, want no warning", got)
	}
	got := check(harmless, producer("newer", 2*time.Minute, true), producer("old\x1b[2J", 5*time.Minute, true), young)
	const want = `"old\x1b[2J" has been open for 5m0s and holds back the retention of shard 0 of a/b/c`
	if len(got) != 1 || got[0].Log != "a/b/c" || !strings.Contains(got[0].Reason, want) {
		t.Errorf("got %v, want a warning with %s", got, want)
	}
}
