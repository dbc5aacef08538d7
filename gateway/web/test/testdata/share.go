// SPDX-License-Identifier: Apache-2.0

// Share is a member of a Kafka share group for kafka.test.ts, because kcat has no share groups. Its arguments
// are a broker, the group and its topics. It rejects the records whose value is "bad", accepts the others, and
// leaves when its standard input ends.
package main

import (
	"context"
	"io"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3:]...), kgo.ClientID("sharer"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if string(r.Value) == "bad" {
				r.Ack(kgo.AckReject)
			} else {
				r.Ack(kgo.AckAccept)
			}
		})
	}
}
