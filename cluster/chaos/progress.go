// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file checks that work on a thin link finishes at about the link's rate, and is done once.
//
// A busy machine could cause the same symptoms, so one trial proves nothing:
//
//  1. A failed trial is repeated in slow motion: the rate halves, and the delay, the ack wait and the
//     time limit double. That is the same trial on a machine twice as fast, so only a fault of the
//     protocol remains.
//  2. Even the slowest trial counts only if this process kept running and the queue kept its leader.
//     Otherwise the report says that the check was left out.

const (
	thinLink = "thin-link"

	thinRate    = 8e6 // bits per second
	thinDelay   = 10 * time.Millisecond
	thinAckWait = 2 * time.Second // far more than one job takes on the link, and less than all do
	thinJobs    = 48
	thinJobSize = 100 << 10
	// minShare is the least share of the link's rate at which the jobs must move. Headers, slow start and
	// the other clients take part of the rest.
	minShare    = 0.5
	maxSlowdown = 4
)

// Transfer is a trial on a thin link that has passed.
type Transfer struct {
	Rate      int64  `json:"bits_per_second"`
	Transport string `json:"transport"`
	// Pushed and Worked are the shares of Rate at which the jobs were pushed, and then processed.
	Pushed float64 `json:"pushed"`
	Worked float64 `json:"worked"`
}

func (x Transfer) String() string {
	return fmt.Sprintf("pushes used %.0f%% and a worker %.0f%% of %g Mbit/s over %s", 100*x.Pushed, 100*x.Worked, float64(x.Rate)/1e6, x.Transport)
}

// errDisturbed marks the failure of a trial that something other than the link can explain.
var errDisturbed = errors.New("the machine stalled or the leader changed")

// inSlowMotion repeats a trial ever slower until it passes, and returns the last result.
func inSlowMotion(trial func(slowdown int) error) (err error) {
	for slowdown := 1; slowdown <= maxSlowdown; slowdown *= 2 {
		if err = trial(slowdown); err == nil {
			break
		}
	}
	return err
}

func thin(slowdown int) local.Link {
	return local.Link{Rate: thinRate / int64(slowdown), Delay: thinDelay * time.Duration(slowdown)}
}

func (t target) thinLink(ctx context.Context) (string, error) {
	if len(t.run.cfg.Program) > 0 { // its share of the link is unknown
		l := thin(maxSlowdown)
		return "clients: " + l.String(), t.SetLink(l, local.Clients, without(t.ends(), local.Clients)...)
	}
	transport := pick(t.rng, []string{overQUIC, overTLS})
	detail := fmt.Sprintf("clients over %v", transport)
	err := inSlowMotion(func(slowdown int) error {
		if t.run.stopped() {
			return errNotApplicable
		}
		return t.tryThinLink(ctx, transport, slowdown)
	})
	switch {
	case errors.Is(err, errNotApplicable):
		return "", err
	case errors.Is(err, errDisturbed):
		t.run.report.omit("the rate on a thin link: " + err.Error())
	case err != nil:
		t.afterwards(func(context.Context) error { return err })
	default:
		detail = t.run.report.Transfers[len(t.run.report.Transfers)-1].String()
	}
	return detail, nil
}

// tryThinLink runs one trial on a new queue.
func (t target) tryThinLink(ctx context.Context, transport string, slowdown int) (err error) {
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	queues := t.Control().Logs(control.PresetQueue)
	name := fmt.Sprintf("chaos-backlog-%d-%d", len(t.run.report.Faults), slowdown)
	err = retry(ctx, func(ctx context.Context) error {
		_, err := queues.Create(ctx, tenant, namespace, control.LogSpec{Name: name, Shards: new(1), Replicas: new(3)})
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, t.Heal(), retry(ctx, func(ctx context.Context) error {
			return except(queues.Delete(ctx, tenant, namespace, name, 0), code.NotFound)
		}))
	}()
	before, err := t.Await(ctx, name, local.Online)
	if err != nil {
		return err
	}
	link := thin(slowdown)
	backlog := workload.Backlog{Queue: name, Jobs: thinJobs, JobSize: thinJobSize, AckWait: thinAckWait * time.Duration(slowdown)}
	stalled := measureStalls(func() { err = t.transfer(ctx, backlog, transport, link) })
	if err == nil {
		return nil
	}
	err = fmt.Errorf("on a link of %v over %v: %w", link, transport, err)
	after, unsettled := t.Await(ctx, name, local.Online)
	if unsettled == nil && (stalled > backlog.AckWait/2 || after[0].Generation != before[0].Generation) {
		return fmt.Errorf("%w %w", errDisturbed, err)
	}
	return errors.Join(err, unsettled)
}

// transfer pushes and processes a backlog with a new client, and adds the rates to the report.
func (t target) transfer(ctx context.Context, b workload.Backlog, transport string, link local.Link) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := connect(ctx, t.Cluster, transport)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := errors.Join(b.Prepare(ctx, c), t.SetLink(link, local.Clients, t.Brokers()...)); err != nil {
		return err
	}
	ideal := time.Duration(b.Jobs*b.JobSize*8) * time.Second / time.Duration(link.Rate)
	limit := time.Duration(float64(ideal) / minShare)
	share := func(step func(context.Context, *client.Client) error) (float64, error) {
		slow := fmt.Errorf("too slow: the link carries all in %.0f s, and %.0f s have passed", ideal.Seconds(), limit.Seconds())
		ctx, cancel := context.WithTimeoutCause(ctx, limit, slow)
		defer cancel()
		start := time.Now()
		err := step(ctx, c)
		return ideal.Seconds() / time.Since(start).Seconds(), err
	}
	x := Transfer{Rate: link.Rate, Transport: transport}
	if x.Pushed, err = share(b.Push); err != nil {
		return err
	}
	if x.Worked, err = share(b.Work); err != nil {
		return err
	}
	t.run.report.Transfers = append(t.run.report.Transfers, x)
	return nil
}

// measureStalls returns the time during a call in which this process, and so the link, did not run.
func measureStalls(call func()) time.Duration {
	const step = 50 * time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan time.Duration)
	go func() {
		var total time.Duration
		for ctx.Err() == nil {
			start := time.Now()
			wait.Sleep(ctx, step)
			total += max(0, time.Since(start)-2*step)
		}
		result <- total
	}()
	call()
	cancel()
	return <-result
}

// omit notes a fault or a check that the run has left out.
func (r *Report) omit(what string) {
	if !slices.Contains(r.Omitted, what) {
		r.Omitted = append(r.Omitted, what)
	}
}
