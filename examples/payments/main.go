// SPDX-License-Identifier: Apache-2.0

// Command payments is an application to run under `margay cluster chaos`. It publishes payments,
// retries those that time out, and records each in a history:
//
//	margay cluster chaos -- go run ./examples/payments
//
// With -bug, each retry gets a new dedup id. That works until a fault delays an acknowledgement,
// and then charges the customer twice.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/control"
)

const stream = "payments"

func main() {
	bug := flag.Bool("bug", false, "retry with a new dedup id")
	flag.Parse()
	if err := run(*bug); err != nil {
		log.Fatal(err)
	}
}

func run(bug bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	file, err := os.OpenFile(os.Getenv("CHAOS_HISTORY"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("run this program under `margay cluster chaos`: %w", err)
	}
	defer file.Close() //nolint:errcheck // it is not buffered
	history := slog.New(slog.NewJSONHandler(file, nil))
	c, err := connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	payments := c.Publisher(stream)
	for id := 1; ctx.Err() == nil; id++ {
		payment := fmt.Sprint("payment-", id)
		history.Info("pay", "type", "invoke", "id", id, "op", "publish", "log", stream, "value", payment)
		if err := pay(ctx, payments, payment, bug); err != nil {
			history.Info("pay", "type", "unknown", "id", id, "error", err)
		} else {
			history.Info("pay", "type", "ok", "id", id)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

// pay makes up to eight attempts, and doubles the timeout after each.
func pay(ctx context.Context, payments *client.Publisher, payment string, bug bool) (err error) {
	for attempt := range 8 {
		rec := client.Record{Value: []byte(payment), DedupID: payment}
		if bug {
			rec.DedupID += fmt.Sprint("/", attempt)
		}
		limited, cancel := context.WithTimeout(ctx, 100*time.Millisecond<<attempt)
		_, err = payments.Publish(limited, rec)
		if cancel(); err == nil {
			break
		}
	}
	return err
}

// connect creates the stream and returns a client of the cluster.
func connect(ctx context.Context) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cluster, err := control.LoadContext(os.Getenv("MARGAY_CONTEXT"))
	if err != nil {
		return nil, err
	}
	a, err := admin.FromContext(*cluster)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	// The window must outlast all attempts, even if a broker's clock jumps.
	spec := admin.StreamSpec{Name: stream, DedupWindow: new(control.Duration(10 * time.Minute))}
	if _, err := a.EnsureStream(ctx, spec); err != nil {
		return nil, err
	}
	return client.Connect(ctx, "", client.WithContext(*cluster))
}
