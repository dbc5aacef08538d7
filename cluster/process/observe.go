// SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"margay.dev/client"
	"margay.dev/cluster/internal/scrape"
	"margay.dev/wire/control"
)

// Connect returns a client of the node, closed when the test ends.
func (p *Process) Connect(opts ...client.Option) *client.Client {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	c, err := client.Internal.Connect(ctx, "", append([]client.Option{client.WithContext(p.Context())}, opts...)...)
	if err != nil {
		p.t.Fatalf("connect: %v", err)
	}
	p.t.Cleanup(c.Close)
	return c
}

// Control returns a client of the node's control plane, closed when the test ends.
func (p *Process) Control() *control.Client {
	p.t.Helper()
	if p.control == nil {
		cc := p.Context()
		c, err := control.NewClient(cc.Client())
		if err != nil {
			p.t.Fatalf("control plane: %v", err)
		}
		p.t.Cleanup(c.Close)
		p.control = c
	}
	return p.control
}

// Metrics returns every sample that the node exposes, by its name with labels.
func (p *Process) Metrics() (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	return scrape.Metrics(ctx, p.Control(), p.HTTP())
}

// Descriptors lists the node's open files, sockets and pipes. The name of a removed file ends in "
// (deleted)". It works only on Linux.
func (p *Process) Descriptors() []string {
	p.t.Helper()
	dir := filepath.Join("/proc", strconv.Itoa(p.PID()), "fd")
	entries, err := os.ReadDir(dir)
	if err != nil {
		p.t.Fatalf("list the node's descriptors: %v", err)
	}
	var open []string
	for _, e := range entries {
		if target, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil { // else closed meanwhile
			open = append(open, target)
		}
	}
	return open
}
