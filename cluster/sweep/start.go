// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"fmt"
	"os"
	"time"

	"margay.dev/wire/wait"
)

const (
	// firstReadyLimit is how long the --ready command may keep failing in the first trial.
	firstReadyLimit = 3 * time.Minute
	readyInterval   = 250 * time.Millisecond
)

// awaitStart waits until the applications can see what the test does.
func (t *trial) awaitStart(ctx context.Context) error {
	if t.cfg.Ready != "" {
		if err := t.awaitReady(ctx); err != nil {
			return err
		}
	}
	// An application that keeps failing never completes its start. One that has connected just in time may
	// still join a group.
	limit := firstConnectLimit + horizon
	if t.known != nil {
		limit = t.known.startLimit() + quiet
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		p := t.injector.pulse()
		if p.holding { // the fault has hit the start
			end = time.Now().Add(limit)
		} else if !p.starting {
			break
		}
		if !wait.Sleep(ctx, pollInterval/10) {
			break
		}
	}
	return ctx.Err()
}

// awaitReady repeats the --ready command until it succeeds. It returns a [failure] if that takes too long.
func (t *trial) awaitReady(ctx context.Context) error {
	const name = "ready"
	began, limit := time.Now(), firstReadyLimit
	if t.known != nil { // a crash may make an application start twice
		limit = 2*t.known.startLimit() + t.injector.hold(true)
	}
	for {
		_ = os.Remove(t.logFile(name)) // only the last attempt's output matters
		probe, err := t.start(name, shell(t.cfg.Ready), t.direct())
		if err != nil {
			return err
		}
		failed := t.await(ctx, "--ready command", probe, name, max(limit-time.Since(began), quiet))
		probe.Kill()
		switch {
		case failed == nil:
			t.timeline.add(name, "succeeds")
			t.injector.noteReady(time.Since(began))
			return nil
		case time.Since(began) > limit:
			failed.reason = fmt.Sprintf("the applications were not ready within %v: %s", limit.Round(time.Second), failed.reason)
			failed.timedOut = true
			return failed
		case !wait.Sleep(ctx, readyInterval):
			return ctx.Err()
		}
	}
}

func (in *injector) noteReady(took time.Duration) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ready = time.Now()
	in.seen.startTime = took
}

// lateApps names the applications that the first trial's test did not wait for, as the end of an error message.
func lateApps(cfg *Config, seen *profile) (text string) {
	if !seen.work.testing { // the test never began
		return ""
	}
	var portAdvice string
	for _, program := range cfg.programs() {
		switch {
		case !seen.early[program]:
			text += "; " + cfg.describeApp(program) + " had not connected when the test began"
			portAdvice = ", and if its Kafka address is fixed, --kafka-port"
		case seen.earlyReaders[program] == 0:
			text += "; " + cfg.describeApp(program) + " had connected, but had not begun to read when the test began"
		}
	}
	if text == "" {
		return ""
	}
	return text + ": if it starts slowly, give --ready" + portAdvice
}
