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
	"margay.dev/cluster/child"
	"margay.dev/cluster/internal/journal"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
)

const (
	followInterval = 10 * time.Millisecond
	exitGrace      = time.Minute // from SIGTERM to SIGKILL
)

// program is the user's application as a workload.
type program struct {
	process *child.Process
	output  *os.File
	client  *client.Client
	done    chan struct{} // closed when the history has been read to its end, or is invalid
	invalid error         // set before done is closed

	mu      sync.Mutex
	journal *journal.Journal
}

// startProgram starts the program and follows its history. It calls stop when the history ends.
func startProgram(cfg *Config, cluster *local.Cluster, gateway string, c *client.Client, stop func()) (_ *program, err error) {
	contextFile := cluster.ContextFile()
	dir := filepath.Dir(contextFile)
	p := &program{client: c, journal: journal.New(), done: make(chan struct{})}
	history, err := os.Create(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		return nil, err
	}
	if p.output, err = os.Create(filepath.Join(dir, "program.log")); err != nil {
		return nil, errors.Join(err, history.Close())
	}
	cmd := exec.Command(cfg.Program[0], cfg.Program[1:]...) //nolint:noctx // ended by Check or Close
	cmd.Env = child.Environ("MARGAY_CONTEXT="+contextFile, "CHAOS_HISTORY="+history.Name(), fmt.Sprint("CHAOS_SEED=", cfg.Seed))
	cmd.Env = append(cmd.Env, "CHAOS_GATEWAY="+gateway, "CHAOS_API_KEY="+cluster.Context().APIKey)
	if cfg.KafkaDev {
		cmd.Env = append(cmd.Env, "KAFKA_BROKERS="+strings.Join(cluster.KafkaBrokers(), ","))
	}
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
	return slices.Clone(p.journal.Logs)
}

// awaitFirstOperation gives the program time to create its logs before the first fault.
func (p *program) awaitFirstOperation(ctx context.Context) error {
	const silent = "the program recorded no successful operation in $CHAOS_HISTORY"
	for len(p.logs()) == 0 {
		select {
		case <-p.done:
			if p.invalid != nil || len(p.logs()) > 0 {
				return p.invalid
			}
			return p.failure(fmt.Sprintf("%s and ended with %v", silent, p.process.Wait()))
		case <-ctx.Done():
			return p.failure(fmt.Sprintf("%s: %v", silent, ctx.Err()))
		case <-time.After(followInterval):
		}
	}
	return nil
}

// failure returns an error that includes the end of the program's output.
func (p *program) failure(what string) error {
	output, _ := os.ReadFile(p.output.Name()) // only adds detail
	if len(output) == 0 {
		return errors.New(what)
	}
	return fmt.Errorf("%s; its output ends with:\n%s", what, output[max(0, len(output)-1000):])
}

// Progress waits for one operation to succeed, because the program's rate is unknown.
func (p *program) Progress(ctx context.Context, _ int64) error {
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
	if expected := state.Success() || asked && terminated; !expected {
		found = append(found, p.failure(fmt.Sprint("the program ended with ", state)))
	}
	return append(found, p.journal.Check(ctx, p.client)...)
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
