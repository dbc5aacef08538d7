// SPDX-License-Identifier: Apache-2.0

// Command trial has the steps of a sweep of the shop. It empties the shop's tables, so give it a
// throwaway database:
//
//	export DATABASE_URL=postgres://localhost/shop_test
//	go build -o . ./examples/shop/...
//	margay cluster sweep --setup './shop setup && ./trial reset' --check './trial check' \
//	  --app './shop -lock-ttl 2s serve' --app './shop -lock-ttl 2s -listen 127.0.0.1:8081 serve' \
//	  -- ./trial order
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

const orders, centsEach = 3, 100

func main() {
	address := flag.String("shop", "127.0.0.1:8080", "address of the shop")
	flag.Parse()
	if err := run(flag.Arg(0), *address); err != nil {
		log.Fatal(err)
	}
}

func run(command, address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	url := os.Getenv("DATABASE_URL")
	if url == "" {
		return errors.New("set DATABASE_URL")
	}
	db, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer db.Close(ctx) //nolint:errcheck // the program is ending
	switch command {
	case "reset": // a sweep resets only Margay
		_, err := db.Exec(ctx, `DELETE FROM orders; DELETE FROM margay_outbox; DELETE FROM revenue; DELETE FROM revenue_orders;
			UPDATE revenue_state SET position = '', fence = ''`)
		return err
	case "order":
		return order(ctx, db, address)
	case "check":
		return check(ctx, db)
	}
	return errors.New("want reset, order or check")
}

// order places the orders one by one. It waits until each is summed, because a sweep sees neither the
// outbox nor the read model's position.
func order(ctx context.Context, db *pgx.Conn, address string) error {
	for n := 1; n <= orders; n++ {
		if err := retry(ctx, func() error { return put(ctx, address, n) }); err != nil {
			return err
		}
		if err := retry(ctx, func() error { return expect(ctx, db, `SELECT coalesce(sum(cents), 0) >= $1 FROM revenue`, n*centsEach) }); err != nil {
			return err
		}
	}
	return nil
}

// check returns an error unless each order is paid, and is summed exactly once.
func check(ctx context.Context, db *pgx.Conn) error {
	return errors.Join(
		expect(ctx, db, `SELECT count(*) = $1 FROM orders WHERE paid`, orders),
		expect(ctx, db, `SELECT coalesce(sum(cents), 0) = $1 FROM revenue`, orders*centsEach))
}

func expect(ctx context.Context, db *pgx.Conn, condition string, value int) error {
	var holds bool
	if err := db.QueryRow(ctx, condition, value).Scan(&holds); err != nil {
		return err
	}
	if !holds {
		return fmt.Errorf("false for %d: %s", value, condition)
	}
	return nil
}

func put(ctx context.Context, address string, id int) error {
	body := strings.NewReader(fmt.Sprintf(`{"customer": "ada", "cents": %d}`, centsEach))
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, fmt.Sprintf("http://%s/orders/%d", address, id), body)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("place order %d: %s", id, response.Status)
	}
	return nil
}

// retry repeats try until it succeeds or ctx ends.
func retry(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(20 * time.Millisecond):
		}
	}
}
