// SPDX-License-Identifier: Apache-2.0

package work

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
)

// reaperScript keeps a list of process groups from "+ ID" and "- ID" lines. It kills those still
// listed when its input ends, which happens however the parent dies.
const reaperScript = `trap '' HUP INT TERM
live=
while read -r op id; do
	case $op in
	+) live="$live $id " ;;
	-) live="${live%% $id *}${live#* $id }" ;;
	esac
done
for id in $live; do kill -s KILL -- "-$id"; done`

// Reaper is a helper process that kills the process groups of running commands if this process
// dies. The broker then redelivers their messages, so the commands' children must not keep working
// on them. A signal handler would miss SIGKILL, and Linux's parent-death signal reaches only the
// command itself. A nil Reaper does nothing.
type Reaper struct {
	cmd *exec.Cmd
	in  io.WriteCloser
}

// StartReaper starts the helper, which needs /bin/sh. It runs until Close, even after ctx ends.
func StartReaper(ctx context.Context) (*Reaper, error) {
	if runtime.GOOS == "windows" {
		return nil, errors.New("process groups cannot be killed on Windows")
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "/bin/sh", "-c", reaperScript)
	cmd.Env = []string{}
	cmd.SysProcAttr = ownGroup() // out of reach of the terminal's signals
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	return &Reaper{cmd, in}, nil
}

// watch lists a process group until forget is called. Short writes to a pipe do not interleave, and
// they fail only if the helper was killed.
func (r *Reaper) watch(group int) (forget func()) {
	if r == nil {
		return func() {}
	}
	_, _ = fmt.Fprintln(r.in, "+", group)
	return func() { _, _ = fmt.Fprintln(r.in, "-", group) }
}

// Close kills the groups of commands that are still running and waits for the helper to exit.
func (r *Reaper) Close() {
	if r != nil {
		_ = r.in.Close()
		_ = r.cmd.Wait()
	}
}
