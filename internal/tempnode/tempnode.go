// SPDX-License-Identifier: Apache-2.0

// Package tempnode runs the current binary as a temporary node, in a process that can be killed.
package tempnode

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"margay.dev/internal/child"
)

const (
	readyWithin = 10 * time.Second
	stopWithin  = 4 * time.Second // its data is thrown away, so a slow node may be killed
)

// Place is where the node lives: everything of it below one temporary directory.
type Place struct{ Dir string }

// Data is the node's data directory.
func (p Place) Data() string { return filepath.Join(p.Dir, "data") }

// Context is the file of the context that the node writes.
func (p Place) Context() string { return filepath.Join(p.Data(), "context.yaml") }

func (p Place) log() string { return filepath.Join(p.Dir, "node.log") }

// Node is a running node.
type Node struct {
	*child.Process `json:"-"`
	Address        string `json:"address"`
	HTTP           string `json:"http"`
	Kafka          string `json:"kafka"` // empty without a listener for Kafka clients
}

// Start starts a node with further arguments of `margay serve`, and returns once it is ready.
func Start(ctx context.Context, executable string, p Place, args ...string) (*Node, error) {
	logFile, err := os.OpenFile(p.log(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("start node: %w", err)
	}
	defer func() { _ = logFile.Close() }() // the child has a handle of its own
	// The node outlives the step that starts it: only kill and stop end it.
	cmd := exec.CommandContext(context.WithoutCancel(ctx), executable, append([]string{"serve", "--output", "json", "--data", p.Data()}, args...)...)
	// The node must not replace the user's current context.
	cmd.Env = child.Environ("XDG_CONFIG_HOME="+filepath.Join(p.Dir, "config"), "XDG_DATA_HOME="+filepath.Join(p.Dir, "share"))
	cmd.Stderr = logFile
	n := &Node{}
	if n.Process, err = child.Start(cmd); err != nil {
		return nil, fmt.Errorf("start node: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	if err := n.WaitReady(ctx, n); err != nil {
		n.Stop()
		return nil, fmt.Errorf("start node: %w%s", err, p.LastWords())
	}
	return n, nil
}

// LastWords returns the end of the node's log, for an error report.
func (p Place) LastWords() string {
	b, err := os.ReadFile(p.log())
	if err != nil || len(b) == 0 {
		return ""
	}
	return "; its log ends with:\n" + string(b[max(0, len(b)-2000):])
}

// Stop shuts the node down, and kills it if that takes too long.
func (n *Node) Stop() { n.Terminate(stopWithin) }
