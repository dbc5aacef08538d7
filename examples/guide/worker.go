// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"margay.dev/client"
)

func runWorker() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.ConnectDefault(ctx) // finds the node of `margay serve`
	if err != nil {
		return err
	}
	defer c.Close()
	return c.QueueOf[Email]("emails").Work(ctx, "mailers", send, client.Concurrency(8))
}

func send(ctx context.Context, m *client.Message, e Email) error {
	return deliver(ctx, e.To, m.DedupID()) // nil acks; an error or a panic is logged and retried
}

// Email is a job.
type Email struct {
	To string `json:"to"`
}

var errNoAddress = errors.New("no such address")

// deliver stands for a mail service.
func deliver(_ context.Context, to, idempotencyKey string) error {
	if to == "" {
		return client.RejectMessage(errNoAddress)
	}
	fmt.Println("mail", idempotencyKey, "to", to)
	return nil
}

func pushEmail(ctx context.Context, c *client.Client) error {
	_, err := c.QueueOf[Email]("emails").Push(ctx, "ada", Email{To: "ada"})
	return err
}
