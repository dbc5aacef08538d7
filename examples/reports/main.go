// SPDX-License-Identifier: Apache-2.0

// Command reports is a web application with background jobs. A handler pushes a job, a schedule pushes
// one every night, and a worker puts each job's progress and result in a cache. It needs `margay serve`.
//
//	curl -d cats localhost:8080   # prints the job's id, 0/0
//	curl localhost:8080/0/0       # follows the job until it is done
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
)

type job struct {
	Topic string `json:"topic"`
}

type result struct {
	State  string `json:"state"` // queued, running or done
	Report string `json:"report,omitempty"`
}

type app struct {
	jobs    *client.QueueOf[job]
	results *client.CacheOf[result]
}

func main() {
	listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8080"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("http://%s\n", listener.Addr())
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, listener)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run serves HTTP and works on jobs until ctx ends.
func run(ctx context.Context, listener net.Listener) error {
	c, err := client.ConnectNamed(ctx, "local") // the context that `margay serve` wrote
	if err != nil {
		return err
	}
	defer c.Close()
	a := &app{jobs: c.QueueOf[job]("reports"), results: c.CacheOf[result]("report-results")}
	if err := declare(ctx, c); err != nil {
		return err
	}

	routes := http.NewServeMux()
	routes.HandleFunc("POST /{$}", a.order)
	routes.HandleFunc("GET /{key...}", a.follow)
	web := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	defer web.Close()      //nolint:errcheck // the program is ending
	go web.Serve(listener) //nolint:errcheck // it returns once it is closed

	return a.jobs.Work(ctx, "writers", a.writeReport, client.Concurrency(4))
}

// declare runs at the start of every instance. With the same settings, nothing changes.
func declare(ctx context.Context, c *client.Client) error {
	catalog, err := admin.Named("local")
	if err != nil {
		return err
	}
	defer catalog.Close()
	if _, err := catalog.EnsureQueue(ctx, admin.QueueSpec{Name: "reports"}); err != nil {
		return err
	}
	twoDays := admin.Duration(48 * time.Hour)
	if _, err := catalog.EnsureCache(ctx, admin.CacheSpec{Name: "report-results", TTL: &twoDays}); err != nil {
		return err
	}
	_, err = c.Queue("reports").Schedule("nightly").Create(ctx, client.ScheduleConfig{
		Cron: "0 3 * * *", Zone: "Europe/Berlin", Value: []byte(`{"topic": "sales"}`),
	})
	return err
}

// writeReport works on a job. An error causes a retry.
func (a *app) writeReport(ctx context.Context, m *client.Message, j job) error {
	key := m.ID().String()
	if tick, ok := m.Tick(); ok {
		key = tick.Schedule // a schedule's key holds its latest report
	}
	if _, err := a.results.Put(ctx, key, result{State: "running"}); err != nil {
		return err
	}
	_, err := a.results.Put(ctx, key, result{State: "done", Report: "all about " + j.Topic})
	return err
}

// order pushes a job for the topic in the body, and responds with its id.
func (a *app) order(w http.ResponseWriter, r *http.Request) {
	topic, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<10))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ack, err := a.jobs.Push(r.Context(), "", job{Topic: string(topic)})
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	id := client.MessageID{Shard: ack.Shard, Offset: ack.Offset}.String()
	_, err = a.results.Put(r.Context(), id, result{State: "queued"}, client.IfAbsent())
	if err != nil && !errors.Is(err, client.ErrConflict) { // a conflict: the job has begun
		log.Printf("note job %s as queued: %v", id, err)
	}
	w.WriteHeader(http.StatusAccepted)
	_, _ = fmt.Fprintln(w, id) // the job runs even if the client has left
}

// follow sends a job's state, and then each change, until the job is done.
func (a *app) follow(w http.ResponseWriter, r *http.Request) {
	key := r.PathValue("key")
	switch _, err := a.results.Get(r.Context(), key); {
	case key == "" || errors.Is(err, client.ErrNotFound):
		http.NotFound(w, r)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	for change, err := range a.results.Watch(r.Context(), client.Key(key), client.WithSnapshot()) {
		if err != nil || change.Err != nil || change.Kind == client.Expired || change.Kind == client.Deleted {
			return
		}
		if change.Kind != client.Put {
			continue
		}
		// If the client has left, the watch ends with the request's context.
		_ = json.NewEncoder(w).Encode(change.Value)
		_ = http.NewResponseController(w).Flush()
		if change.Value.State == "done" {
			return
		}
	}
}
