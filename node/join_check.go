// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// probeBytes is more than a new member writes before its broker starts.
const probeBytes = 256 << 10

// checkCanServe tries what a start needs, and leaves no trace. An admission cannot be undone, so a node
// that would fail must do so before it redeems its invitation.
func (n *node) checkCanServe(ctx context.Context) (controlAddress string, err error) {
	trial := &node{cfg: n.cfg}
	cfg := &trial.cfg
	if m := cfg.Membership; m.DefaultListen && m.Invitation != nil && !m.Invitation.Loopback() { // as in newJoined
		cfg.Listen = withPort("0.0.0.0:0", cfg.Listen)
	}
	trial.role, trial.listeners = &standalone{node: trial}, newListeners(trial)
	defer func() { err = errors.Join(err, trial.close()) }()
	if err := trial.bind(ctx); err != nil {
		return "", err
	}
	if controlAddress, err = trial.probePorts(ctx); err != nil {
		return "", err
	}
	if err := probeDirectory(cfg.Dir); err != nil {
		return "", fmt.Errorf("write to the data directory: %w", err)
	}
	return controlAddress, nil
}

// probeDirectory checks that dir can be created and written. It removes what it creates.
func probeDirectory(dir string) (err error) {
	var created []string // innermost first
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !errors.Is(err, os.ErrNotExist) { // a dangling link exists too
			break
		}
		created = append(created, d)
	}
	defer func() {
		for _, d := range created {
			_ = os.Remove(d) // it was not created, or another process uses it by now
		}
	}()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".probe")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, probeBytes))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}
