// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestShareConsumer(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Kafka: local.KafkaDev})
	ctx, stop := context.WithCancel(t.Context())
	if _, err := c.Control().CreateQueue(ctx, "default", "default", control.QueueSpec{Name: "emails", Shards: new(3)}); err != nil {
		t.Fatal(err)
	}
	emails := c.Connect().Queue("emails")
	for _, key := range []string{"ada", "nobody", "busy"} {
		if _, err := emails.Push(ctx, client.Record{Key: []byte(key), Value: []byte("welcome")}); err != nil {
			t.Fatal(err)
		}
	}
	ended := make(chan error, 1)
	go func() {
		ended <- mailThroughKafka(ctx, c.KafkaBrokers()[0], func(r *kgo.Record) error {
			switch key := string(r.Key); {
			case key == "nobody":
				return errNoAddress
			case key == "busy" && r.DeliveryCount() == 1:
				return errors.New("the mail server is busy")
			}
			return nil
		})
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	await.True(t, "two mails to be sent, and one to be a dead letter", func() bool {
		info, err := emails.Group("mailers").Info(ctx)
		return err == nil && info.Totals.Acked == 2 && info.Dead == 1
	})
}
