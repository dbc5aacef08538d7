// SPDX-License-Identifier: Apache-2.0

package crowd

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"

	"margay.dev/bench/internal/proc"
)

// Processes run the clients. Each gets the same orders.
type Processes []process

type process struct {
	cmd     *exec.Cmd
	orders  *json.Encoder
	results *json.Decoder
}

// Start runs n processes of a program that calls [Serve].
func Start(ctx context.Context, argv []string, n int) (c Processes, err error) {
	for range n {
		p, err := startProcess(ctx, argv)
		if err != nil {
			c.Close()
			return nil, err
		}
		c = append(c, p)
	}
	return c, nil
}

func startProcess(ctx context.Context, argv []string) (p process, _ error) {
	p.cmd = exec.CommandContext(ctx, argv[0], argv[1:]...)
	p.cmd.Stderr = os.Stderr
	in, err := p.cmd.StdinPipe()
	if err != nil {
		return p, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return p, err
	}
	p.orders, p.results = json.NewEncoder(in), json.NewDecoder(out)
	return p, p.cmd.Start()
}

// Close kills the processes.
func (c Processes) Close() {
	for _, p := range c {
		_ = p.cmd.Process.Kill() // it may have ended
		_ = p.cmd.Wait()         // reports the kill
	}
}

// Sockets returns the names of the processes' open sockets. A new socket has a new name.
func (c Processes) Sockets() map[string]bool {
	all := map[string]bool{}
	for _, p := range c {
		for _, name := range proc.Sockets(p.cmd.Process.Pid) {
			all[name] = true
		}
	}
	return all
}

// Order gives an order to each process, and does not wait for the outcome.
func (c Processes) Order(o Order) error {
	for _, p := range c {
		if err := p.orders.Encode(o); err != nil {
			return err
		}
	}
	return nil
}

// Result waits for the outcome of an order in all processes.
func (c Processes) Result() (sum Result, _ error) {
	for _, p := range c {
		var r Result
		if err := p.results.Decode(&r); err != nil {
			return sum, fmt.Errorf("read the clients' result: %w", err)
		}
		sum.Done += r.Done
		sum.Retried += r.Retried
		if r.Last.After(sum.Last) {
			sum.Last = r.Last
		}
		if r.Error != "" {
			sum.Error = r.Error
		}
	}
	return sum, nil
}

// Complete gives an order, and returns an error unless every client has carried it out.
func (c Processes) Complete(o Order) error {
	if err := c.Order(o); err != nil {
		return err
	}
	r, err := c.Result()
	if err == nil && r.Done < o.Clients*len(c) {
		return fmt.Errorf("only %d clients have published: %s", r.Done, r.Error)
	}
	return err
}
