// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/journal"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/internal/child"
)

const (
	followInterval = 10 * time.Millisecond
	exitGrace      = time.Minute // from SIGTERM to SIGKILL
	explainAfter   = 5 * time.Second
	catalogPoll    = 200 * time.Millisecond
)

// program is the user's application as a workload.
type program struct {
	process *child.Process
	output  *os.File
	client  *client.Client
	check   *userCheck    // nil without Config.Check
	done    chan struct{} // closed when the history has been read to its end, or is invalid
	invalid error         // set before done is closed

	mu      sync.Mutex
	journal *journal.Journal
	listed  []string // its logs when the catalog was last read; only with a check
}

// startProgram starts the program and follows its history. It calls stop when the history ends.
func startProgram(ctx context.Context, cfg *Config, cluster *local.Cluster, gateway string, c *client.Client, stop func()) (_ *program, err error) {
	contextFile := cluster.ContextFile()
	dir := filepath.Dir(contextFile)
	p := &program{client: c, journal: journal.New(), done: make(chan struct{})}
	scratch := filepath.Join(dir, "files")
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return nil, err
	}
	env := child.Environ("MARGAY_CONTEXT="+contextFile, fmt.Sprint("CHAOS_SEED=", cfg.Seed), "CHAOS_DIR="+scratch)
	env = append(env, "CHAOS_HISTORY="+filepath.Join(dir, "history.jsonl"), "CHAOS_API_KEY="+cluster.Context().APIKey)
	if cfg.KafkaDev {
		env = append(env, "KAFKA_BROKERS="+strings.Join(cluster.KafkaBrokers(), ","))
	}
	if cfg.Check != "" { // it passes no proxy that disturbs requests
		if p.check, err = newUserCheck(ctx, cfg.Check, append(slices.Clip(env), "CHAOS_GATEWAY="+cluster.Gateway()), dir, cluster.Control()); err != nil {
			return nil, err
		}
	}
	history, err := os.Create(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		return nil, err
	}
	if p.output, err = os.Create(filepath.Join(dir, "program.log")); err != nil {
		return nil, errors.Join(err, history.Close())
	}
	cmd := exec.Command(cfg.Program[0], cfg.Program[1:]...) //nolint:noctx // ended by Check or Close
	cmd.Env = append(slices.Clip(env), "CHAOS_GATEWAY="+gateway)
	// Through a pipe, the program counts as running until its descendants have ended too. A wrapper
	// such as `go run` exits on SIGTERM while the application is still finishing its work.
	pipe := io.MultiWriter(p.output)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = pipe, pipe, 2*exitGrace
	if p.process, err = child.Start(cmd); err != nil {
		return nil, errors.Join(err, history.Close(), p.output.Close())
	}
	go func() {
		p.invalid = errors.Join(p.follow(history), history.Close())
		stop()
		close(p.done)
	}()
	return p, nil
}

func (p *program) follow(history io.Reader) error {
	for ; ; time.Sleep(followInterval) {
		alive := p.process.Alive()
		p.mu.Lock()
		_, err := io.Copy(p.journal, history)
		if err == nil && !alive {
			err = p.journal.Close()
		}
		p.mu.Unlock()
		if err != nil || !alive {
			return err
		}
	}
}

func (p *program) logs() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.check != nil {
		return slices.Clone(p.listed)
	}
	return slices.Clone(p.journal.Logs)
}

// listLogs reads the program's logs from the catalog, if there is a check. After an error the last list stays,
// because the control plane may be recovering from a fault.
func (p *program) listLogs(ctx context.Context) {
	if p.check == nil {
		return
	}
	if names, err := p.check.logs(ctx); err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.listed = names
	}
}

// awaitFirstLog gives the program time to create its logs before the first fault. onWait may be nil.
func (p *program) awaitFirstLog(ctx context.Context, onWait func(string)) error {
	silent, interval := "the program recorded no successful operation in $CHAOS_HISTORY", followInterval
	waiting := "waiting for the program's first successful operation in $CHAOS_HISTORY; if it writes no history, use --check"
	if p.check != nil {
		silent, interval = "the program created no log in the default namespace", catalogPoll
		waiting = "waiting for the program to create a log in the default namespace"
	}
	explain := time.After(explainAfter)
	for ; len(p.logs()) == 0; p.listLogs(ctx) {
		select {
		case <-p.done:
			p.listLogs(ctx)
			if p.invalid != nil || len(p.logs()) > 0 {
				return p.invalid
			}
			return p.failure(fmt.Sprintf("%s and ended with %v", silent, p.process.Wait()))
		case <-ctx.Done():
			return p.failure(fmt.Sprintf("%s: %v", silent, ctx.Err()))
		case <-explain:
			if onWait != nil {
				onWait(waiting)
			}
		case <-time.After(interval):
		}
	}
	return nil
}

// failure returns an error that includes the end of the program's output.
func (p *program) failure(what string) error { return withOutput(what, p.output.Name()) }

func withOutput(what, file string) error {
	output, _ := os.ReadFile(file) // only adds detail
	if len(output) == 0 {
		return errors.New(what)
	}
	return fmt.Errorf("%s; its output ends with:\n%s", what, output[max(0, len(output)-1000):])
}

// Progress waits for one operation to succeed, because the program's rate is unknown. With a check, nothing
// shows the program's progress.
func (p *program) Progress(ctx context.Context, _ int64) error {
	if p.check != nil {
		p.listLogs(ctx)
		return nil
	}
	succeeded := func(op workload.Operation) bool { return !op.Failed }
	for from := len(p.Operations()); !slices.ContainsFunc(p.Operations()[from:], succeeded); {
		select {
		case <-p.done:
			return nil // Check reports why
		case <-ctx.Done():
			return p.failure("the program recorded no further successful operation")
		case <-time.After(followInterval):
		}
	}
	return nil
}

// Drain does nothing, because a program may leave an operation open.
func (*program) Drain(context.Context) error { return nil }

func (p *program) Check(ctx context.Context) (found []error) {
	asked := p.process.Alive()
	state := p.process.Terminate(exitGrace)
	if <-p.done; p.invalid != nil {
		return []error{p.invalid}
	}
	status, _ := state.Sys().(syscall.WaitStatus)
	terminated := status.Signal() == syscall.SIGTERM || state.ExitCode() == 128+int(syscall.SIGTERM)
	if expected := state.Success() || (asked && terminated); !expected {
		found = append(found, p.failure(fmt.Sprint("the program ended with ", state)))
	}
	found = append(found, p.journal.Check(ctx, p.client)...)
	if p.check != nil { // it runs last, because it may change the logs
		if err := p.check.run(ctx); err != nil {
			found = append(found, err)
		}
	}
	return found
}

func (p *program) Operations() []workload.Operation {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clip(p.journal.Operations) // only ever appended to
}

func (p *program) Close() {
	p.process.Terminate(time.Second)
	<-p.done
	_ = p.output.Close() // it is not buffered
}
