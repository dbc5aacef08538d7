// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/cmd/internal/work"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// closedPipeStatus is what a shell reports for a death by SIGPIPE. It is not 0, so that a supervisor restarts a
// worker whose log reader has gone.
const closedPipeStatus = 141

// worker is one `margay work`.
type worker struct {
	a       *app
	q       *queued
	g       *client.Consumer
	f       *workFlags
	command *work.Command

	begun, running, done, failed atomic.Int64
	broken                       atomic.Pointer[exit.Error] // why no command can be started any more
}

// run works until ctx ends, the count is reached or the consumer ends. Commands still running when
// ctx ends may finish.
func (w *worker) run(ctx context.Context) error {
	handling, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	taking, enough := context.WithCancel(ctx) // cancelled to stop taking messages
	defer enough()
	over := make(chan struct{})
	var drained error
	var drain sync.WaitGroup
	drain.Go(func() {
		select {
		case <-taking.Done():
			drained = w.drain(ctx, kill)
		case <-over:
		}
	})
	// Each handler is a goroutine, and with --count the client has not checked their number.
	err := w.g.Handle(handling, min(w.f.concurrency, wire.MaxInFlight), func(job context.Context, m *client.Message) error {
		if ctx.Err() != nil { // the drain has yet to stop the deliveries
			return m.Release(job)
		}
		return w.one(job, m, enough)
	})
	ordered := taking.Err() != nil
	close(over)
	drain.Wait()
	w.a.Note("%d done, %d failed", w.done.Load(), w.failed.Load())
	switch {
	case w.broken.Load() != nil:
		return w.broken.Load()
	case !ordered:
		return aboutGroup(w.q, w.f.group, err)
	case w.f.reply && errors.Is(drained, code.StorageFull): // it was reported as a rejection
	case drained != nil && !errors.Is(drained, code.Closed):
		return aboutGroup(w.q, w.f.group, drained)
	}
	return nil
}

// drain stops taking messages and waits for the running commands. It waits indefinitely or, after
// an interrupt, until their grace period ends.
func (w *worker) drain(interrupted context.Context, kill context.CancelFunc) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(interrupted))
	defer cancel()
	ended := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case <-interrupted.Done():
		case <-ended:
			return
		}
		if n := w.running.Load(); n > 0 {
			w.a.Warn("%s: stopping: waiting for %s for up to %v; a second signal exits immediately", w.q.full, human.Count(int(n), "command"), &w.f.drain)
		}
		late := time.NewTimer(time.Duration(w.f.drain))
		defer late.Stop()
		for _, then := range []func(){kill, cancel} {
			select {
			case <-late.C:
				then()
				late.Reset(work.DefaultGrace + stopSlack)
			case <-ended:
				return
			}
		}
	})
	err := w.g.Drain(ctx)
	close(ended)
	watch.Wait()
	return err
}

// one runs the command for a message and settles the message.
func (w *worker) one(ctx context.Context, m *client.Message, enough context.CancelFunc) error {
	n := uint64(w.begun.Add(1))
	if w.f.count > 0 && n >= w.f.count {
		enough()
	}
	if (w.f.count > 0 && n > w.f.count) || w.broken.Load() != nil {
		return m.Release(ctx)
	}
	w.running.Add(1)
	result, err := w.command.Run(ctx, m.Value, w.environment(m))
	w.running.Add(-1)
	if err != nil {
		if !work.Found(err) { // no message would fare better
			w.broken.CompareAndSwap(nil, &exit.Error{Err: err, Code: exit.Usage, Data: "the message was released; earlier messages are settled"})
			enough()
			return m.Release(ctx)
		}
		result = work.Result{Outcome: work.Retry, Status: -1, Reason: err.Error()}
	}
	if result.ClosedPipe { // before the settlement, which lets the broker deliver the next message
		w.stopAtClosedPipe(enough)
	}
	err = w.settle(ctx, m, &result)
	if output.ReaderLeft(err) {
		w.stopAtClosedPipe(enough)
	}
	return err
}

// stopAtClosedPipe starts no further command, because each could fail and so use up an attempt.
func (w *worker) stopAtClosedPipe(enough context.CancelFunc) {
	w.broken.CompareAndSwap(nil, &exit.Error{
		Err:  errors.New("write output: the pipe's reader has closed it"),
		Code: closedPipeStatus,
		Data: "the messages whose commands ran are settled, and the others were released",
		Do:   "redirect the output to a file, or use --count to stop early",
	})
	enough()
}

// settle settles the message according to the command's result, waits until that is durable, and
// reports it.
func (w *worker) settle(ctx context.Context, m *client.Message, r *work.Result) error {
	var s *client.Settlement
	outcome := "given_back"
	switch r.Outcome {
	case work.Done:
		outcome, s = "done", w.finish(m, r)
	case work.Errored:
		outcome, s = "error_reply", m.ReplyErrorAsync(r.ErrorType, r.ErrorMessage)
	case work.Rejected:
		outcome, s = "rejected", m.RejectAsync(r.Reason)
	case work.Retry:
		outcome, s = "failed", m.NackAsync(0, r.Reason)
	case work.Postponed:
		outcome, s = "postponed", m.PostponeAsync(time.Duration(w.f.postpone))
	case work.Stopped:
		if errors.Is(context.Cause(ctx), code.NoLongerOwner) {
			w.failed.Add(1)
			return w.tell(m, r, "lost", nil) // Handle ignores the result after a loss
		}
		_ = m.Release(ctx) // in flight: Drain waits for it
		return w.tell(m, r, outcome, nil)
	}
	err := s.Wait(ctx)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil // Drain waits for it and reports the outcome
	}
	if w.f.reply && r.Outcome == work.Done && errors.Is(err, code.StorageFull) {
		outcome, err = "rejected", nil
		r.Outcome, r.Reason = work.Rejected, "its reply was not stored, because the disk or a quota is full"
	}
	switch {
	case err == nil && r.Outcome == work.Done:
		w.done.Add(1)
	case err != nil || r.Outcome != work.Postponed:
		w.failed.Add(1)
	}
	told := w.tell(m, r, outcome, err)
	// If the settlement was refused, Handle would ack the message after nil.
	switch {
	case m.Settled():
		return told
	case r.Outcome == work.Postponed:
		return client.PostponeMessage(time.Duration(w.f.postpone)) // Handle releases it
	default:
		return errors.Join(fmt.Errorf("record the result: %w", err), told)
	}
}

func (w *worker) finish(m *client.Message, r *work.Result) *client.Settlement {
	if w.f.reply {
		return m.ReplyAsync(r.Output)
	}
	return m.AckAsync()
}

// workedView is a message's outcome in JSON.
type workedView struct {
	ID          string  `json:"id"`
	Shard       uint32  `json:"shard"`
	Offset      uint64  `json:"offset"`
	Key         any     `json:"key"`
	KeyEncoding string  `json:"key_encoding,omitempty"`
	Attempt     int     `json:"attempt"`
	Outcome     string  `json:"outcome"`
	Status      int     `json:"status"` // exit status of the command; -1 if it did not exit normally
	Reason      string  `json:"reason,omitempty"`
	ErrorType   string  `json:"error_type,omitempty"` // type of an error reply
	Seconds     float64 `json:"seconds"`
	Error       string  `json:"error,omitempty"` // why settling failed
}

// tell reports an outcome; text format omits successes. It returns only errors from standard
// output, which do not affect the settlement.
func (w *worker) tell(m *client.Message, r *work.Result, outcome string, err error) error {
	if w.a.Format() == output.JSON {
		v := workedView{
			ID: m.ID().String(), Shard: m.Shard, Offset: m.Offset, Attempt: m.Attempt,
			Outcome: outcome, Status: r.Status, Reason: r.Reason, Seconds: r.Ran.Seconds(),
		}
		record := records.ViewRecord(&m.Record)
		v.Key, v.KeyEncoding = record.Key, record.KeyEncoding
		if r.Outcome == work.Errored {
			v.ErrorType = cmp.Or(r.ErrorType, client.DefaultErrorType)
		}
		if err != nil {
			v.Error = err.Error()
		}
		if err := w.a.JSON(v); err != nil {
			return err
		}
		return w.a.Flush() // to learn of a closed pipe before the next command starts
	}
	at := fmt.Sprintf("%s message %s (attempt %d)", w.q.name, m.ID(), m.Attempt)
	switch {
	case errors.Is(err, code.NoLongerOwner):
		w.a.Warn("%s: %s, but too late: the claim had expired, and another worker may have the message", at, outcome)
	case err != nil:
		w.a.Warn("%s: %s, but the result could not be recorded: %s", at, outcome, err)
	case outcome == "lost":
		w.a.Warn("%s: the claim is lost, so the command was terminated; another worker may have the message", at)
	case outcome == "given_back":
		w.a.Warn("%s: the command was terminated and the message released", at)
	case outcome == "failed":
		w.a.Warn("%s: failed: %s", at, r.Reason)
	case outcome == "error_reply":
		w.a.Warn("%s: replied with an error: %s", at, r.Reason)
	case outcome == "rejected":
		w.a.Warn("%s: rejected, now a dead letter: %s", at, r.Reason)
	}
	return nil
}

// environment returns the variables that describe a message to its command.
func (w *worker) environment(m *client.Message) []string {
	env := []string{
		"MARGAY_QUEUE=" + w.q.full, "MARGAY_GROUP=" + w.f.group, "MARGAY_ID=" + m.ID().String(),
		"MARGAY_SHARD=" + strconv.FormatUint(uint64(m.Shard), 10), "MARGAY_OFFSET=" + strconv.FormatUint(m.Offset, 10),
		"MARGAY_ATTEMPT=" + strconv.Itoa(m.Attempt), "MARGAY_APPEND_TIME=" + m.AppendTime.UTC().Format(time.RFC3339Nano),
		"MARGAY_DEDUP_ID=" + m.DedupID(),
	}
	if m.Key != nil {
		env = append(env, work.Variable("MARGAY_KEY", m.Key)...)
	}
	env = append(env, work.HeaderVariables(m.Headers)...)
	headers, err := json.Marshal(records.ViewRecord(&m.Record).Headers)
	if err != nil {
		headers = []byte("[]") // strings always are JSON
	}
	return append(env, "MARGAY_HEADERS="+string(headers))
}
