// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"testing"
	"time"

	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/wire/control"
)

func TestRowsFollowTheRulesOfACache(t *testing.T) {
	r := newRig(t)
	_, err := r.admin.CreateCache(t.Context(), admin.CacheSpec{Name: "sessions", TTL: new(control.Duration(time.Hour))})
	must(t, err)
	value := []byte("v")
	r.insert(
		outbox.Message{Log: "sessions", Key: []byte("default"), Value: value},
		outbox.Message{Log: "sessions", Key: []byte("NoTTL"), Value: value, NoTTL: true},
		outbox.Message{Log: "sessions", Key: []byte{}, Value: value},
		outbox.Message{Log: "sessions", Value: value},
	)
	r.exec(`INSERT INTO margay_outbox (log, key, value, expires) VALUES ('sessions', 'infinity', 'v', 'infinity')`)
	r.start()
	r.awaitCount("error IS NULL", 0)
	r.expectCount("error LIKE '%key is empty or missing%'", 2)
	for key, expires := range map[string]bool{"default": true, "NoTTL": false, "infinity": false} {
		e, err := r.client.Cache("sessions").Get(t.Context(), key)
		if err != nil || e.Expires.IsZero() == expires {
			t.Errorf("key %s expires at %v, %v", key, e.Expires, err)
		}
	}
}
