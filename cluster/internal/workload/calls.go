// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/queue"
	"margay.dev/wire/code"
)

// keepLong outlasts any run. Few calls ask for it, because each checkpoint lists their outcomes.
const keepLong = 24 * time.Hour

// keptCall is an acknowledged call whose outcome must be kept until the run ends.
type keptCall struct {
	push   queue.PushID
	ticket client.Ticket
}

// callPrefix begins the body of each call to a group.
func callPrefix(group string) string { return "call to " + group + " " }

// call makes one call and waits for its outcome. Every group that gets the message replies, and only the
// reply of the named one may arrive. It then reads an earlier outcome again.
func (q *Queue) call(to *client.Queue, rng *rand.Rand) {
	n := q.pushed.Add(1)
	key := drawKey(n, rng)
	g := q.groups[rng.IntN(len(q.groups))]
	for g.selects != nil && !g.selects(key) {
		key = drawKey(n, rng)
	}
	p := queue.Push{
		Client: "caller", Body: fmt.Sprint(callPrefix(g.name), n), Key: key, NotBefore: time.Now().UnixMicro(),
		Call: queue.Call{Group: g.name, Keep: client.DefaultKeepReply},
	}
	rec := client.Record{Key: []byte(key), Value: []byte(p.Body)}.With(client.ReplyFrom(g.name))
	if rng.IntN(4) == 0 {
		p.Call.Keep = keepLong
		q.pushAndAwait(to, p, rec)
	} else {
		q.callAtOnce(to, p, rec)
	}
	if len(q.kept) > 0 {
		began := q.starting()
		q.ended(began, q.readOutcome(q.ctx, to.PollReply, q.kept[rng.IntN(len(q.kept))]))
	}
}

// callAtOnce uses [client.Queue.Call].
func (q *Queue) callAtOnce(to *client.Queue, p queue.Push, rec client.Record) {
	push, began := q.history.Push(p), q.starting()
	id := q.history.Await(queue.Await{Push: push})
	reply, err := to.Call(q.ctx, rec)
	if _, stored := errors.AsType[*client.CallError](err); err != nil && !stored {
		q.history.Pushed(push, queue.PushAnswer{Outcome: q.ended(began, err)})
		return
	}
	q.history.Pushed(push, queue.PushAnswer{Outcome: history.Acked, Message: queue.Message(reply.ID)})
	q.ended(began, q.recordOutcome(id, reply, err))
}

// pushAndAwait gets the outcome by its ticket, like a caller that has restarted.
func (q *Queue) pushAndAwait(to *client.Queue, p queue.Push, rec client.Record) {
	push, began := q.history.Push(p), q.starting()
	ack, err := to.Push(q.ctx, rec, client.KeepReply(p.Call.Keep))
	c := keptCall{push, ack.Ticket()}
	q.history.Pushed(push, queue.PushAnswer{Outcome: q.ended(began, err), Message: queue.Message(c.ticket.ID())})
	if err != nil {
		return
	}
	q.kept = append(q.kept, c)
	began = q.starting()
	q.ended(began, q.readOutcome(q.ctx, to.Reply, c))
}

// readOutcome records one request for an outcome. It returns an error unless the broker reported a state.
func (q *Queue) readOutcome(ctx context.Context, read func(context.Context, client.Ticket) (client.Reply, error), c keptCall) error {
	id := q.history.Await(queue.Await{Push: c.push})
	reply, err := read(ctx, c.ticket)
	return q.recordOutcome(id, reply, err)
}

var callStates = map[client.CallState]queue.CallState{
	client.CallRejected: queue.CallRejected, client.CallFailed: queue.CallFailed, client.CallExpired: queue.CallExpired,
	client.CallCancelled: queue.CallCancelled, client.CallLost: queue.CallLost,
}

// recordOutcome records a response. It returns err unless that reports the call's state.
func (q *Queue) recordOutcome(id queue.AwaitID, reply client.Reply, err error) error {
	a := queue.AwaitAnswer{Reply: string(reply.Value), NotAfter: time.Now().UnixMicro()}
	failure, stored := errors.AsType[*client.CallError](err)
	switch {
	case err == nil && reply.Value == nil:
		a.State = queue.CallAcked
	case err == nil:
		a.State = queue.CallReplied
	case isOutcomeNotFound(err):
		a.State = queue.CallNotFound
	case stored && failure.State != client.CallPending:
		a.State = callStates[failure.State]
	default: // the client also reports a wait that has failed as pending
		return err
	}
	q.history.Awaited(id, a)
	return nil
}

// isOutcomeNotFound reports whether an error, or its cause, says that the log exists and keeps no outcome.
func isOutcomeNotFound(err error) bool {
	for e := client.AsError(err); e != nil; e, _ = errors.AsType[*client.Error](errors.Unwrap(e)) {
		if e.Code == code.NotFound && e.Details.Set.Has(code.DetailIndex) {
			return true
		}
	}
	return false
}

// drawReply turns most acks of a call into replies, and a few in the call's own group into rejections.
func (q *Queue) drawReply(m *client.Message, group string, s *queue.Settlement, rng *rand.Rand) func() *client.Settlement {
	switch body, n := string(m.Value), rng.IntN(20); {
	case !strings.HasPrefix(body, "call ") || n == 0:
		return m.AckAsync
	case n == 1 && strings.HasPrefix(body, callPrefix(group)):
		s.Op = queue.Reject
		return func() *client.Settlement { return m.RejectAsync("") }
	case n == 2: // large replies roll segments
		s.Reply = fmt.Sprintf("reply %-4000d", q.replied.Add(1))
	default:
		s.Reply = fmt.Sprint("reply ", q.replied.Add(1))
	}
	return func() *client.Settlement { return m.ReplyAsync([]byte(s.Reply)) }
}

// auditCalls reads every outcome that must still be kept. All messages have ended, so none may be pending.
func (q *Queue) auditCalls(ctx context.Context, jobs *client.Queue) error {
	var reads errgroup.Group
	reads.SetLimit(maxInFlight)
	for _, c := range q.kept {
		reads.Go(func() error {
			return q.await(ctx, "the outcome of call "+c.ticket.ID().String()+" (Q18)", func() bool {
				return q.readOutcome(ctx, jobs.PollReply, c) == nil
			})
		})
	}
	return reads.Wait()
}
