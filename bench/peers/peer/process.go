// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"context"
	"os"
	"os/exec"
)

// Start starts an external server that is killed when this process ends for any reason. The
// returned channel is closed when the server has exited.
func Start(cmd *exec.Cmd) (<-chan struct{}, error) {
	cmd.SysProcAttr = dieTogether()
	ended, started := make(chan struct{}), make(chan error)
	go func() {
		defer close(ended)
		lockThread() // the kernel kills the child when the thread that started it exits
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
		}
	}()
	return ended, <-started
}

// StartSelf runs this program again, as a member of a cluster. The returned function kills the
// process and waits for it.
func StartSelf(ctx context.Context, args ...string) (kill func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), self, args...)
	cmd.Stderr = os.Stderr
	ended, err := Start(cmd)
	if err != nil {
		return nil, err
	}
	return func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
	}, nil
}
