// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestFleet(t *testing.T) {
	cfg := config{devices: 8, kills: 1, duration: 2 * time.Second, interval: 100 * time.Millisecond, idle: 2 * time.Second}
	if !testing.Short() {
		cfg.devices, cfg.kills, cfg.duration = 30, 3, 20*time.Second
		// All devices run in this process. Under the race detector, more readings would starve their handshakes.
		cfg.interval = 400 * time.Millisecond
	}
	t.Setenv("MARGAY_TEST_TRANSPORT", "") // a power cut closes only UDP sockets
	ctx, c := t.Context(), cluster.Start(t, cfg.cluster(""))
	page, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer page.Close()
	f, err := provision(ctx, cfg, c.Cluster, page, log.New(t.Output(), "", log.Ltime))
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	if err := f.run(ctx); err != nil {
		t.Fatal(err)
	}
	acked := f.ledger.snapshot()
	if acked.refusals < 4*cfg.devices {
		t.Errorf("%d forgeries were refused, want at least 4 for each device", acked.refusals)
	}

	if len(f.due) == 0 {
		t.Error("no trip was billed")
	}

	t.Log("adding a cent that no trip has earned")
	if _, _, err := f.client.Cache(revenue).Add(ctx, cities[0], 1); err != nil {
		t.Fatal(err)
	}
	if err := f.auditBilling(ctx); !errors.Is(err, errAudit) {
		t.Errorf("audit of the billing = %v, want a failure", err)
	}

	t.Log("giving a device the operator's key")
	d := f.devices[0]
	d.switchOff()
	d.access = c.Context()
	f.boot(d)
	if v, err := f.audit(ctx); !errors.Is(err, errAudit) || v.forged == 0 {
		t.Errorf("audit = %+v, %v; want stored forgeries", v, err)
	}

	t.Log("deleting an acknowledged reading")
	first := acked.readings[0]
	if _, err := f.client.Trim(ctx, telemetry, client.TrimBeforeOffset(first.Shard, first.Offset+1)); err != nil {
		t.Fatal(err)
	}
	if v, err := f.audit(ctx); !errors.Is(err, errAudit) || v.lostReadings == 0 {
		t.Errorf("audit = %+v, %v; want lost readings", v, err)
	}
}

func TestSiteRefusesOtherOrigins(t *testing.T) {
	h := sameOrigin(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, tt := range []struct {
		url, origin string
		want        int
	}{
		{"http://localhost:8000", "http://localhost:8000", http.StatusOK},
		{"http://localhost:8000", "http://other.test", http.StatusForbidden},
		{"http://other.test:8000", "http://other.test:8000", http.StatusForbidden},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, tt.url, nil)
		r.Header.Set("Origin", tt.origin)
		if h.ServeHTTP(w, r); w.Code != tt.want {
			t.Errorf("POST %s from %s: status %d, want %d", tt.url, tt.origin, w.Code, tt.want)
		}
	}
}

func TestInvalidFlags(t *testing.T) {
	for flag, cfg := range map[string]config{
		"-devices":  {devices: 1},
		"-kills":    {devices: 2, kills: -1},
		"-duration": {devices: 2},
		"-interval": {devices: 2, duration: time.Minute},
	} {
		if err := cfg.validate(nil); err == nil || !strings.HasPrefix(err.Error(), flag) {
			t.Errorf("%+v: got %v, want an error about %s", cfg, err, flag)
		}
	}
}
