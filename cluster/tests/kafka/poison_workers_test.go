// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// workerArgument makes the test binary a worker. The next arguments are its kind, the queue, and how it fails.
const workerArgument = "poison-worker"

// poisonWorker prints each job that it starts, and fails at the poison. It returns only with an error.
type poisonWorker struct {
	queue string
	crash bool // exit at once, instead of a panic
}

func runPoisonWorker(kind, queue, failure string) error {
	w := &poisonWorker{queue: queue, crash: failure == "crash"}
	return map[string]func(context.Context) error{
		"handle": w.handle, "messages": w.messages, "http": w.receive, "share": w.share,
	}[kind](context.Background())
}

func (w *poisonWorker) process(job []byte) {
	fmt.Printf("%s\n", job)
	if string(job) != poisonJob {
		return
	}
	if w.crash {
		os.Exit(1)
	}
	panic("poison")
}

func (w *poisonWorker) consume(ctx context.Context) (*client.Consumer, error) {
	c, err := client.ConnectDefault(ctx)
	if err != nil {
		return nil, err
	}
	return c.Queue(w.queue).Consume(ctx, "g")
}

func (w *poisonWorker) handle(ctx context.Context) error {
	g, err := w.consume(ctx)
	if err != nil {
		return err
	}
	defer g.Close()
	return g.Handle(ctx, 1, func(_ context.Context, m *client.Message) error {
		w.process(m.Value)
		return nil
	})
}

func (w *poisonWorker) messages(ctx context.Context) error {
	g, err := w.consume(ctx)
	if err != nil {
		return err
	}
	defer g.Close()
	for m, err := range g.Messages(ctx) {
		if err != nil {
			return err
		}
		w.process(m.Value)
		m.AckAsync()
	}
	return nil
}

// receive works like the guide's curl commands.
func (w *poisonWorker) receive(ctx context.Context) error {
	node, err := control.LoadContext(os.Getenv("MARGAY_CONTEXT"))
	if err != nil {
		return err
	}
	post := func(path string, response any) error {
		url := strings.Replace(node.HTTP, "https", "http", 1) + "/v1/tenants/default/namespaces/default/queues/" + w.queue + "/groups/g" + path
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
		if err != nil {
			return err
		}
		request.Header.Set("Authorization", "Bearer "+node.APIKey)
		r, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode >= http.StatusBadRequest {
			return fmt.Errorf("%s: %s", url, r.Status)
		}
		if response == nil {
			return nil
		}
		return json.NewDecoder(r.Body).Decode(response)
	}
	for {
		var got struct {
			Items []struct{ Value, Receipt string }
		}
		if err := post("/receive?wait=30s", &got); err != nil {
			return err
		}
		for _, m := range got.Items {
			w.process([]byte(m.Value))
			if err := post("/receipts/"+m.Receipt+"/ack", nil); err != nil {
				return err
			}
		}
	}
}

// share accepts each poll once all of its records are processed.
func (w *poisonWorker) share(ctx context.Context) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv("KAFKA_BROKERS")), kgo.ConsumeTopics(w.queue), kgo.ShareGroup("g"))
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		records := c.PollFetches(ctx).Records()
		for _, r := range records {
			w.process(r.Value)
		}
		c.MarkAcks(kgo.AckAccept, records...)
		if err := c.FlushAcks(ctx); err != nil {
			return err
		}
	}
}
