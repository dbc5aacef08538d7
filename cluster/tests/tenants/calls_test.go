// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Q19
func TestPublisherGetsOnlyItsOwnReplies(t *testing.T) {
	scenario.Run(t, testPublisherGetsOnlyItsOwnReplies)
}

func testPublisherGetsOnlyItsOwnReplies(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	all := s.logs(2).Queue("jobs")
	workers, err := all.Consume(ctx, "workers")
	s.must(err)
	defer workers.Close()
	key := s.keyOf(control.APIKeySpec{Name: "caller", Grants: s.grants("publish:prod/jobs")})
	ack, err := s.connect(key).Queue("jobs").Push(ctx, client.Record{}, client.KeepReply(time.Hour))
	s.must(err)
	for m, err := range workers.Messages(ctx) {
		s.must(err)
		s.must(m.Reply(ctx, []byte("secret")))
		break
	}
	as := func(name, grant string) *client.Queue {
		return s.connect(s.keyOf(control.APIKeySpec{Name: name, Grants: s.grants(grant)})).Queue("jobs")
	}
	for who, c := range map[string]struct {
		q    *client.Queue
		want error
	}{
		"the caller, on a new connection": {s.connect(key).Queue("jobs"), nil},
		"a consumer":                      {as("consumer", "consume:prod/jobs"), nil},
		"another publisher":               {as("other", "publish:prod/jobs"), code.NotFound},
		"a subscriber":                    {as("subscriber", "subscribe:prod/jobs"), code.PermissionDenied},
	} {
		if r, err := c.q.Reply(ctx, ack.Ticket()); !errors.Is(err, c.want) || (string(r.Value) == "secret") != (c.want == nil) {
			t.Errorf("%s: got %q, %v; want %v", who, r.Value, err, c.want)
		}
	}
}
