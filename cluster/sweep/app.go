// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/wait"
)

const (
	// restartDelay is the wait before an application that has failed by itself runs again.
	restartDelay = 200 * time.Millisecond

	// The exit codes of a shell that cannot run a command.
	codeNotExecutable = 126
	codeNotFound      = 127

	// notePrefix begins the sweep's own lines in a command's log.
	notePrefix = "[sweep] "
)

// app keeps one --app running, as a supervisor would.
type app struct {
	name  string
	stop  chan context.Context // receives the context that bounds the shutdown
	ended chan struct{}

	// These are complete once ended is closed.
	err   error // why the application could not be started
	exits []Exit
}

func appName(index int) string { return "app" + strconv.Itoa(index+1) }

// startApp runs the application with the given index until it succeeds or is stopped. If the application cannot
// be started, it calls abort, and [trial.stopApps] returns the reason.
func (t *trial) startApp(index int, command string, abort func()) *app {
	a := &app{name: appName(index), stop: make(chan context.Context, 1), ended: make(chan struct{})}
	// The trial must not look idle between one run and the next.
	starting := t.injector.beBusy()
	go func() {
		defer close(a.ended)
		if a.err = t.supervise(a, command, starting); a.err != nil {
			abort()
		}
	}()
	return a
}

// supervise restarts an application until it succeeds or is stopped. It calls starting after the first start.
//
// In the first trial, it returns an error if the application only fails and never connects. Otherwise the sweep
// could pass without that application.
func (t *trial) supervise(a *app, command string, starting func()) error {
	program := slices.Index(t.cfg.Apps, command)
	var connected bool
	var broken error // the last failure in the first trial, if no run has connected
	for {
		box, err := t.startSandbox(t.injector.ctx, a.name, program, shell(command))
		starting()
		if err != nil && t.injector.ctx.Err() != nil {
			return broken
		}
		if err != nil {
			return fmt.Errorf("start %s: %w", a.name, err)
		}
		select {
		case ctx := <-a.stop:
			select {
			case <-box.process.Exited():
				t.recordExit(a, box)
			default:
			}
			t.timeline.add(a.name, "gets SIGTERM")
			box.close(ctx)
			t.timeline.add(a.name, "has stopped")
			if box.watch.hasConnected() {
				return nil
			}
			return broken
		case <-box.process.Exited():
		}
		code := t.recordExit(a, box)
		if code == 0 {
			// What it has left in the background belongs to it, and keeps its taps.
			box.watch.finish()
			box.close(<-a.stop)
			return nil
		}
		starting = t.injector.beBusy()
		box.watch.end()
		box.kill()
		box.closeTaps()
		connected = connected || box.watch.hasConnected()
		broken = nil
		if t.known == nil && !connected {
			f := &failure{output: tail(t.logFile(a.name))}
			broken = fmt.Errorf("%s exited with %d, and never connected%s", a.name, code, f.quote())
		}
		// After other failures, the application may only be waiting for something that the test creates.
		if broken != nil && (code == codeNotExecutable || code == codeNotFound) {
			return broken
		}
		note(t.logFile(a.name), fmt.Sprintf("exited with %d, and is restarted", code))
		if !box.watch.hasCrashed() {
			wait.Sleep(t.injector.ctx, restartDelay)
		}
	}
}

// recordExit records the exit of one run of an application, and returns its code.
func (t *trial) recordExit(a *app, box *sandbox) (code int) {
	code = box.process.Status().Code()
	t.timeline.add(a.name, "exits with %d", code)
	if !box.watch.hasCrashed() {
		a.noteExit(code, t.logFile(a.name))
	}
	return code
}

// note appends a line of the sweep's own to a command's log.
func note(path, text string) {
	if log, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_, _ = fmt.Fprintln(log, notePrefix+text) // it only adds detail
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

// Exit counts the exits of an application with one code, if the sweep has not caused them.
type Exit struct {
	App   string `json:"app"`
	Code  int    `json:"code"`
	Times int    `json:"times"`
	// Output is the last line of the application's output at the first of them.
	Output string `json:"output,omitempty"`
}

func (e Exit) String() string {
	text := fmt.Sprintf("%s exited by itself with %d", e.App, e.Code)
	if e.Times > 1 {
		text += fmt.Sprintf(", %d times", e.Times)
	}
	if e.Output != "" {
		text += fmt.Sprintf(" (%.200s)", e.Output)
	}
	return text
}

// noteExit counts an exit that the sweep has not caused. The application's output is in the file log.
func (a *app) noteExit(code int, log string) {
	if i := slices.IndexFunc(a.exits, func(e Exit) bool { return e.Code == code }); i >= 0 {
		a.exits[i].Times++
		return
	}
	output := tail(log)
	output = output[strings.LastIndexByte(output, '\n')+1:]
	if strings.HasPrefix(output, notePrefix) { // this run has printed nothing
		output = ""
	}
	a.exits = append(a.exits, Exit{App: a.name, Code: code, Times: 1, Output: output})
}

// describeExits returns the exits as the end of an error message.
func describeExits(exits []Exit) (text string) {
	for _, e := range exits {
		text += "; " + e.String()
	}
	return text
}
