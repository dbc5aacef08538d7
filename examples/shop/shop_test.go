// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/await"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newShop returns a shop with an empty database and a node of its own.
func newShop(t *testing.T) (*shop, *margaytest.Node) {
	t.Helper()
	db, err := openDatabase(t.Context(), postgrestest.URL(t))
	must(t, err)
	t.Cleanup(db.Close)
	node := margaytest.Start(t)
	s := &shop{db: db, margay: node.Connect(), listen: "127.0.0.1:0", lockTTL: 2 * time.Second}
	must(t, s.setup(t.Context(), node.Admin()))
	return s, node
}

// start serves until the test ends, and expects a clean stop.
func start(t *testing.T, s *shop) {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	serving.Go(func() {
		if err := s.serve(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func request(ctx context.Context, s *shop, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.routes().ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body)))
	return w
}

func place(ctx context.Context, t *testing.T, s *shop, id string, cents int) {
	t.Helper()
	if w := request(ctx, s, "PUT", "/orders/"+id, fmt.Sprintf(`{"customer": "ada", "cents": %d}`, cents)); w.Code != http.StatusOK {
		t.Fatalf("place order %s: %d %s", id, w.Code, w.Body)
	}
}

func awaitRevenue(t *testing.T, s *shop, cents string) {
	t.Helper()
	await.True(t, "a revenue of "+cents, func() bool {
		return request(t.Context(), s, "GET", "/revenue/ada", "").Body.String() == cents+"\n"
	})
}

func TestOrdersBecomeRevenue(t *testing.T) {
	s, node := newShop(t)
	ctx := t.Context()
	place(ctx, t, s, "1", cardLimit+1)
	place(ctx, t, s, "2", 100)
	place(ctx, t, s, "2", 100) // a repeat
	place(ctx, t, s, "3", 20)
	if w := request(ctx, s, "GET", "/health", ""); w.Code != http.StatusServiceUnavailable {
		t.Errorf("health without a relay = %d", w.Code)
	}
	start(t, s)
	awaitRevenue(t, s, "120")
	if group := node.AwaitIdle("payments", "cashiers"); group.Totals.Acked != 2 || group.Dead != 1 {
		t.Errorf("%d jobs are acked and %d dead, want 2 and 1", group.Totals.Acked, group.Dead)
	}
	await.True(t, "health", func() bool { return request(ctx, s, "GET", "/health", "").Code == http.StatusOK })

	_, err := s.db.Exec(ctx, `UPDATE revenue SET cents = 7`) // as a bug would
	must(t, err)
	must(t, s.rebuildRevenue(ctx))
	awaitRevenue(t, s, "120")
}

func TestFormerHolderCannotAddSales(t *testing.T) {
	s, _ := newShop(t)
	former, later := client.LockFence{Version: 1}, client.LockFence{Version: 2}
	_, err := s.db.Exec(t.Context(), `UPDATE revenue_state SET fence = $1`, later.String())
	must(t, err)
	sale := []client.Record{{Value: []byte(`{"customer": "ada", "cents": 5}`)}}
	for _, err := range []error{s.addSales(t.Context(), sale, "p", former), s.sumSales(await.Within(t), former)} {
		if !errors.Is(err, errFenced) {
			t.Errorf("got %v, want errFenced", err)
		}
	}
	must(t, s.addSales(t.Context(), sale, "p", later))
	awaitRevenue(t, s, "5")
}

func TestRepeatedSaleIsSummedOnce(t *testing.T) {
	s, _ := newShop(t)
	for _, o := range []order{{"1", "ada", 100}, {"1", "ada", 100}, {"2", "ada", 20}} {
		_, err := s.margay.StreamOf[order]("sales").Publish(t.Context(), o.Customer, o)
		must(t, err)
	}
	start(t, s)
	awaitRevenue(t, s, "120")
}

func TestTraceContinuesThroughTheOutbox(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	s, _ := newShop(t)
	ctx, checkout := otel.Tracer("test").Start(t.Context(), "checkout")
	place(ctx, t, s, "1", 100)
	start(t, s)
	await.True(t, "the payment's span", func() bool { return len(spans.Ended()) > 0 })
	if got := spans.Ended()[0]; got.Name() != "process payments" || got.Parent().SpanID() != checkout.SpanContext().SpanID() {
		t.Errorf("span %q has the parent %v, want the checkout", got.Name(), got.Parent().SpanID())
	}
}
