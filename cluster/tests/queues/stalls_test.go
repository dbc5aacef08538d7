// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// starts records when a worker started each job.
type starts struct {
	mu sync.Mutex
	at map[string]time.Time
}

// startJobs runs a default worker whose jobs each take the given time.
func (w *world) startJobs(took time.Duration) (*worker, *starts) {
	w.t.Helper()
	k, s := w.consume("worker"), &starts{at: map[string]time.Time{}}
	k.handle(1, func(_ context.Context, m *client.Message) error {
		s.mu.Lock()
		s.at[m.ID().String()] = time.Now()
		s.mu.Unlock()
		time.Sleep(took)
		return nil
	})
	return k, s
}

// after counts the jobs that were started after a time.
func (s *starts) after(t time.Time) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.at {
		if at.After(t) {
			n++
		}
	}
	return n
}

// stallDisk makes the flushes of segments hang for the next d.
func (w *world) stallDisk(d time.Duration) {
	w.t.Helper()
	trio.Skip(w.t, "a leader whose disk hangs is replaced")
	until := time.Now().Add(d)
	rule := &faultfs.Rule{
		Ops:  []faultfs.Op{faultfs.Sync},
		Path: func(name string) bool { return strings.HasSuffix(name, ".seg") && time.Now().Before(until) },
		Hook: func(faultfs.Call) { time.Sleep(time.Until(until)) },
	}
	w.n.Faults().Add(rule)
	w.t.Cleanup(func() {
		if rule.Seen() == 0 {
			w.t.Error("no flush was stalled")
		}
	})
}

// The stall covers the time at which the worker releases what it has prefetched, and the end of those claims.
func TestStallMakesNoDeadLettersOfPrefetchedJobs(t *testing.T) {
	const jobs, stall = 300, 13 * time.Second
	for name, x := range map[string]struct {
		stall func(*world, *worker)
		dead  uint64 // at most: the job that was running
	}{
		"disk": {func(w *world, _ *worker) { w.stallDisk(stall) }, 0},
		"link": {func(w *world, k *worker) {
			skipOverTLS(w.t)
			w.b.Network.CutOff(k.host)
			time.Sleep(stall)
			w.b.Network.Heal()
		}, 1},
	} {
		for _, shards := range []int{1, 3} {
			t.Run(name+" "+strconv.Itoa(shards), func(t *testing.T) {
				run(t, &control.QueueSpec{Shards: &shards}, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
					w.pushN(jobs)
					k, s := w.startJobs(time.Second)
					time.Sleep(19500 * time.Millisecond)
					x.stall(w, k)
					time.Sleep((jobs + 60) * time.Second)
					if i, ran := w.info(), s.after(time.Time{}); ran != jobs || i.Dead > x.dead || i.Totals.Acked+i.Dead != jobs {
						t.Errorf("%d of %d jobs ran, and %d are dead letters: %+v", ran, jobs, i.Dead, i)
					}
				})
			})
		}
	}
}

// The broker cannot know whether the first jobs arrived.
func TestJobsSentToAnUnreachableWorkerStillRun(t *testing.T) {
	skipOverTLS(t)
	run(t, nil, client.GroupConfig{MaxAttempts: 1, AckWait: 2 * time.Second}, func(_ *testing.T, w *world) {
		gone := w.consume("gone", client.Concurrency(2))
		time.Sleep(soon)
		w.b.Network.CutOff(gone.host)
		w.pushN(5)
		w.are(w.consume("next").rest(time.Minute), numbers(1, 5)...)
		w.wantNoFailedAttempts()
		w.b.Network.Heal()
	})
}

func TestStalledDiskDoesNotAgeClaims(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1, AckWait: 4 * time.Second}, func(t *testing.T, w *world) {
		w.push("finishes", "hangs")
		running := w.consume("worker", client.MaxInFlight(2)).nextN(2)
		time.Sleep(time.Second)
		w.stallDisk(13 * time.Second)
		w.push("waits for the disk")
		time.Sleep(2 * time.Second)
		w.ack(running[0])
		time.Sleep(2 * time.Second)
		if dead := w.dead(); len(dead) != 1 || string(dead[0].Value) != "hangs" {
			t.Errorf("%d dead letters, want only the job that hangs", len(dead))
		}
	})
}

func TestCallDoesNotStartAfterItsDeadline(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		deadline := time.Now().Add(3 * time.Second)
		ctx, cancel := context.WithDeadline(t.Context(), deadline)
		defer cancel()
		var callers sync.WaitGroup
		for range 40 {
			callers.Go(func() { _, _ = w.q.Call(ctx, client.Record{Value: []byte("call")}) }) // most expire
		}
		time.Sleep(2500*time.Millisecond - slack(time.Second))
		_, s := w.startJobs(100 * time.Millisecond)
		callers.Wait()
		time.Sleep(10 * time.Second)
		late := s.after(deadline.Add(50*time.Millisecond + slack(time.Second)))
		if i, ran := w.info(), s.after(time.Time{}); ran == 0 || late > 0 || i.Totals.Expired != uint64(40-ran) {
			t.Errorf("%d calls ran, %d of them after their deadline: %+v", ran, late, i)
		}
	})
}

// The message looks fresh when it arrives, as it does to a process that was stopped.
func TestMessageThatExpiresOnItsWayDoesNotStart(t *testing.T) {
	skipOverTLS(t)
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		k := w.consume("worker")
		time.Sleep(soon)
		w.b.Network.CutOff(k.host)
		w.pushRecord(client.Record{Value: []byte("expires"), TTL: time.Second})
		w.pushRecord(client.Record{Value: []byte("lasts"), TTL: time.Hour})
		time.Sleep(2 * time.Second)
		w.b.Network.Heal()
		w.are(k.rest(10*time.Second), "lasts")
		if i := w.info(); i.Totals.Expired != 1 || i.Totals.FailedAttempts != 0 {
			t.Errorf("want one expired message, and no failed attempt: %+v", i)
		}
	})
}

// A redrive ends a message's TTL, although its record still has one.
func TestRedrivenMessageStartsAfterItsTTL(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.pushRecord(client.Record{Value: []byte("job"), TTL: 5 * time.Second})
		k := w.consume("worker")
		w.must(k.next().Reject(t.Context(), "not now"))
		time.Sleep(10 * time.Second)
		_, err := w.g.Redrive(t.Context(), client.RedriveOptions{All: true})
		w.must(err)
		w.is(k.next(), "job", 1)
	})
}

func TestLargeJobsAreDownloadedOnce(t *testing.T) {
	trio.Skip(t, "reads the metrics of a single node")
	for _, x := range []struct {
		jobs int
		took time.Duration
	}{{300, 100 * time.Millisecond}, {60, time.Second}, {4, 40 * time.Second}} {
		if testing.Short() {
			x.jobs = min(x.jobs, 48) // still more than the buffer holds
		}
		t.Run(x.took.String(), func(t *testing.T) {
			var web string
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				w.n.OverTLS() // which is cheaper to simulate
				q, value := w.n.Connect().Queue("q"), noise(512<<10)
				for range x.jobs {
					_, err := q.Push(t.Context(), client.Record{Value: value})
					w.must(err)
				}
				w.startJobs(x.took)
				w.eventually("the jobs", func() bool { return w.info().Totals.Acked == uint64(x.jobs) })
				if sent := w.messagesSent(web); sent != x.jobs {
					t.Errorf("%d jobs took %d downloads", x.jobs, sent)
				}
			}, func(cfg *node.Config) { web = cfg.HTTP })
		})
	}
}

// messagesSent returns how many messages the node with the given HTTP address has written to consumers.
func (w *world) messagesSent(address string) int {
	w.t.Helper()
	token, err := w.n.API().Token(w.t.Context())
	w.must(err)
	req, err := http.NewRequestWithContext(w.t.Context(), http.MethodGet, "http://"+address+"/metrics", nil)
	w.must(err)
	req.Header.Set("Authorization", "Bearer "+token.Token)
	web := &http.Client{Transport: &http.Transport{DialContext: w.b.Network.Dial, DisableKeepAlives: true}}
	resp, err := web.Do(req)
	w.must(err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	w.must(err)
	found := regexp.MustCompile(`(?m)^margay_consume_messages_total\S* (\d+)$`).FindSubmatch(page)
	if found == nil {
		w.t.Fatalf("no count of messages in %.200q", page)
	}
	n, err := strconv.Atoi(string(found[1]))
	w.must(err)
	return n
}
