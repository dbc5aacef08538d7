// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/examples/internal/exampletest"
)

// A job from the web and one from the schedule each leave a result.
func TestRun(t *testing.T) {
	const want = `202 0/0
200 {"state":"done","report":"all about cats"}
404 404 page not found
0 3 * * * in Europe/Berlin
200 {"state":"done","report":"all about sales"}
`
	got := exampletest.Run(t, "unused", 1, func(ctx context.Context, out *log.Logger) error {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		ended := make(chan error, 1)
		go func() {
			defer stop()
			ended <- run(ctx, listener)
		}()
		err = visit(ctx, "http://"+listener.Addr().String(), out)
		stop()
		return errors.Join(err, <-ended)
	})
	if got != want {
		t.Errorf("the example responded\n%s\nwant\n%s", got, want)
	}
}

func visit(ctx context.Context, url string, out *log.Logger) error {
	out.Print(request(ctx, "POST", url, "cats"))
	out.Print(request(ctx, "GET", url+"/0/0", ""))
	out.Print(request(ctx, "GET", url+"/nightly-typo", ""))

	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		return err
	}
	defer c.Close()
	nightly := c.Queue("reports").Schedule("nightly")
	info, err := nightly.Info(ctx)
	if err != nil {
		return err
	}
	out.Printf("%s in %s", info.Config.Cron, info.Config.Zone)
	if _, err := nightly.Run(ctx); err != nil {
		return err
	}
	for ctx.Err() == nil {
		if response := request(ctx, "GET", url+"/nightly", ""); !strings.HasPrefix(response, "404") {
			out.Print(response)
			return nil
		}
		time.Sleep(10 * time.Millisecond) // the worker has not begun
	}
	return ctx.Err()
}

// request returns a response's status and last line, or the error.
func request(ctx context.Context, method, url, body string) string {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return fmt.Sprint(response.StatusCode, " ", lines[len(lines)-1])
}
