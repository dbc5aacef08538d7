// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"margay.dev/client"
	"margay.dev/cluster/process"
)

// serve runs the binary with default settings, and creates the streams s and other.
func serve(b *testing.B) (*process.Process, caller) {
	b.Helper()
	p := process.Start(b, process.Config{})
	p.Must(nil, "stream", "create", "s")
	p.Must(nil, "stream", "create", "other")
	return p, newCaller(b, p.HTTP(), p.Context().APIKey)
}

// BenchmarkNDJSON alternates between the Go client and four HTTP connections. Each publishes the same
// keyed 100-byte records and waits until they are flushed.
func BenchmarkNDJSON(b *testing.B) {
	const lines, connections, requests = 5000, 4, 25
	const records = lines * connections * requests
	p, api := serve(b)
	publisher, value := p.Connect().Publisher("other"), []byte(strings.Repeat("x", 100))
	var keys [lines][]byte
	var body strings.Builder
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "key-%d", i)
		fmt.Fprintf(&body, `{"key":"%s","value":"%s"}`+"\n", keys[i], value)
	}
	var native, gateway time.Duration
	for b.Loop() {
		began := time.Now()
		for i := range records {
			publisher.PublishAsync(b.Context(), client.Record{Key: keys[i%lines], Value: value})
		}
		must(0, publisher.Flush(b.Context()))
		native, began = native+time.Since(began), time.Now()
		var wg sync.WaitGroup
		for range connections {
			wg.Go(func() {
				for range requests {
					api.want(200, post, body.String(), "Content-Type", ndjsonType)
				}
			})
		}
		wg.Wait()
		gateway += time.Since(began)
	}
	b.ReportMetric(float64(b.N*records)/native.Seconds(), "go-records/s")
	b.ReportMetric(float64(b.N*records)/gateway.Seconds(), "ndjson-records/s")
	b.ReportMetric(native.Seconds()/gateway.Seconds(), "ratio")
}

// BenchmarkReaders alternates between no readers and 1,000 SSE readers of one stream, first idle and
// then receiving a record each second. It measures back-to-back HTTP publishes to another stream.
// Memory is the growth of the whole node's resident set, including the broker's subscriptions.
func BenchmarkReaders(b *testing.B) {
	const readers, seconds = 1000, 2
	p, api := serve(b)
	value := strings.Repeat("x", 100)
	metric := func(name string) float64 { return must(p.Metrics())[name] }
	measure := func(samples []time.Duration, feed bool) []time.Duration {
		for range seconds {
			if feed {
				api.want(200, post, value)
			}
			for end := time.Now().Add(time.Second); time.Now().Before(end); {
				began := time.Now()
				api.want(200, "POST /streams/other/records", value)
				samples = append(samples, time.Since(began))
			}
		}
		return samples
	}
	for range 200 { // until the heap has its working size
		api.want(200, "POST /streams/other/records", strings.Repeat(value, 2000))
	}
	var alone, idle, active []time.Duration
	before, peak := metric("process_resident_memory_bytes"), 0.0
	for b.Loop() {
		alone = measure(alone, true)
		var tails []*events
		var wg sync.WaitGroup
		for range readers {
			tail := api.tail("/streams/s/records")
			tails = append(tails, tail)
			wg.Go(func() {
				if n, _ := io.Copy(io.Discard, tail.lines); n < int64(len(value)) {
					b.Errorf("a reader received only %d bytes", n)
				}
			})
		}
		idle, active = measure(idle, false), measure(active, true)
		peak = max(peak, metric("process_resident_memory_bytes"))
		for _, tail := range tails {
			tail.Close()
		}
		wg.Wait()
		eventually(b, "the readers to end", func() bool { return metric("margay_gateway_readers") == 0 })
	}
	p99 := func(samples []time.Duration) float64 {
		slices.Sort(samples)
		return samples[len(samples)*99/100].Seconds() * 1000
	}
	b.ReportMetric((peak-before)/readers/1000, "KB/reader")
	b.ReportMetric(p99(alone), "alone-p99-ms")
	b.ReportMetric(p99(idle)/p99(alone), "idle-p99-ratio")
	b.ReportMetric(p99(active)/p99(alone), "active-p99-ratio")
}

// BenchmarkReplay alternates between SSE and WebSocket, each of which replays 100,000 records of 100 bytes.
func BenchmarkReplay(b *testing.B) {
	const records = 100_000
	p, api := serve(b)
	publisher := p.Connect().Publisher("s")
	for range records {
		publisher.PublishAsync(b.Context(), client.Record{Value: []byte(strings.Repeat("x", 100))})
	}
	must(0, publisher.Flush(b.Context()))
	url := api.base + "/streams/s/records?from=earliest&access_token=" + must(p.Control().Token(b.Context())).Token
	var sse, socket time.Duration
	for b.Loop() {
		began := time.Now()
		request := must(http.NewRequest(http.MethodGet, url, nil))
		request.Header.Set("Accept", eventsType)
		response := must(api.http.Do(request)) //nolint:bodyclose // it is closed after the loop
		for lines, events := bufio.NewScanner(response.Body), 0; events <= records && lines.Scan(); {
			if len(lines.Bytes()) == 0 {
				events++
			}
		}
		response.Body.Close()
		sse, began = sse+time.Since(began), time.Now()
		conn, _, err := websocket.Dial(b.Context(), url, nil) //nolint:bodyclose // the library closes it
		must(0, err)
		for range 1 + records {
			_, _, err := conn.Read(b.Context())
			must(0, err)
		}
		socket += time.Since(began)
		conn.CloseNow()
	}
	b.ReportMetric(float64(b.N*records)/socket.Seconds(), "websocket-records/s")
	b.ReportMetric(socket.Seconds()/sse.Seconds(), "times-sse")
}
