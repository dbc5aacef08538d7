// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"fmt"
	"math"
	"testing"

	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// authorizeDevices returns a function that authorizes one publish of the next of n devices, each
// with its own connection and token. Unless cached is set, no lane remembers an earlier result.
func authorizeDevices(t testing.TB, n int, cached bool, quotas map[string]control.Quota) func() {
	const name = "acme/prod/telemetry"
	log := &control.Log{ID: batch.NewLogID(), Tenant: "acme"}
	m := router.New(1, "n1", []*router.Log{{ID: router.LogID(log.ID), Name: name, Info: log}})
	s := New(Config{Quotas: quota.NewSet(nil)})
	s.cfg.Quotas.Update(quotas)
	lanes, frames := make([]lane, n), make([]wire.Publish, n)
	for i := range lanes {
		own := fmt.Sprint("device/sensor-", i)
		lanes[i].conn = &conn{srv: s}
		lanes[i].conn.setClaims(&token.Claims{Tenant: "acme", Grants: []token.Grant{
			{Actions: []token.Action{token.Publish}, Resource: name, Keys: []string{"public/+"}},
			{Actions: []token.Action{token.Publish}, Resource: name, Keys: []string{own + "/#"}, Except: []string{own + "/command"}},
		}})
		b := batch.NewBuilder(batch.Limits{})
		added := b.Add(batch.Record{Key: []byte(own + "/temperature"), Value: []byte("21.5")})
		built, err := b.Build(0, 0, batch.None)
		if added != nil || err != nil {
			t.Fatal(added, err)
		}
		frames[i] = wire.Publish{Log: log.ID, Batch: built}
	}
	i := 0
	return func() {
		i = (i + 7919) % n // a prime stride defeats the prefetcher
		l, f := &lanes[i], &frames[i]
		if !cached {
			l.publishes = granted{}
		}
		if l.mayPublish(m, f.Log) != nil || l.mayPublishBatch(m, f, f.Batch) != nil || l.chargePublish(t.Context(), nil, f.Batch, 0) != nil {
			t.Fatal("the publish was refused")
		}
	}
}

func TestAuthorizingAPublishDoesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(100, authorizeDevices(t, 10, false, nil)); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAuthorizePublish(b *testing.B) {
	run := func(name string, devices int, cached bool, quotas map[string]control.Quota) {
		b.Run(name, func(b *testing.B) {
			authorize := authorizeDevices(b, devices, cached, quotas)
			b.ReportAllocs()
			for b.Loop() {
				authorize()
			}
		})
	}
	run("one device", 1, true, nil)
	run("first", 100_000, false, nil)
	run("repeated", 100_000, true, nil)
	run("quota", 100_000, true, map[string]control.Quota{"acme": {BytesIn: math.MaxInt64, RecordsIn: math.MaxInt64}})
}
