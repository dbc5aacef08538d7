// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"margay.dev/wire/wait"
)

// restartDelay is the wait before an application that has failed by itself runs again.
const restartDelay = 200 * time.Millisecond

// app keeps one --app running, as a supervisor would.
type app struct {
	name  string
	stop  chan context.Context // receives the context that bounds the shutdown
	ended chan struct{}
	err   error // why the application could not be started; set before ended is closed
}

// startApp runs the application with the given index until it succeeds or is stopped.
func (t *trial) startApp(index int, command string) *app {
	a := &app{name: "app" + strconv.Itoa(index+1), stop: make(chan context.Context, 1), ended: make(chan struct{})}
	program := slices.Index(t.cfg.Apps, command)
	// The trial must not look idle between one run and the next.
	starting := t.injector.beBusy()
	go func() {
		defer close(a.ended)
		for {
			box, err := t.startSandbox(t.injector.ctx, a.name, program, shell(command))
			starting()
			if err != nil {
				if t.injector.ctx.Err() == nil {
					a.err = fmt.Errorf("start %s: %w", a.name, err)
				}
				return
			}
			select {
			case ctx := <-a.stop:
				box.close(ctx)
				return
			case <-box.process.Exited():
			}
			if box.process.Code() == 0 {
				// What it has left in the background belongs to it, and keeps its taps.
				box.watch.finish()
				box.close(<-a.stop)
				return
			}
			starting = t.injector.beBusy()
			crashed := box.watch.end()
			box.kill()
			box.closeTaps()
			note(t.logFile(a.name), fmt.Sprintf("exited with %d, and is restarted", box.process.Code()))
			if !crashed {
				wait.Sleep(t.injector.ctx, restartDelay)
			}
		}
	}()
	return a
}

// note appends a line of the sweep's own to a command's log.
func note(path, text string) {
	if log, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_, _ = fmt.Fprintf(log, "[sweep] %s\n", text) // it only adds detail
		_ = log.Close()
	}
}

// stopApps ends the fault, and shuts all applications down concurrently.
func (t *trial) stopApps(ctx context.Context) (err error) {
	t.injector.disarm()
	for _, a := range t.apps {
		a.stop <- ctx
	}
	for _, a := range t.apps {
		<-a.ended
		err = errors.Join(err, a.err)
	}
	return err
}
