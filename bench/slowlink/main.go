// SPDX-License-Identifier: Apache-2.0

// Command slowlink runs the repository's scenarios across a slow link. Each runs in its own network
// namespace, where all packets to 127.0.0.0/8 pass through the emulator, so no test rig has to know of
// the link. It needs Linux, root and iproute2, and starts in the repository's root:
//
//	slowlink [flags]                     runs the suites
//	unshare -n slowlink measure          checks the link
//	unshare -n slowlink exec COMMAND...  runs one command
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"time"

	"margay.dev/bench/internal/program"
	"margay.dev/internal/netem"
)

// shape is each direction of the link.
var shape = netem.Link{Delay: 40 * time.Millisecond, Rate: 10_000_000, Loss: 0.005}

// noTraffic is the report of a command that has sent no packet.
const noTraffic = "slowlink: 0 packets"

func main() { program.Main("slowlink", run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	r := runner{print: program.Progress(out), only: regexp.MustCompile("")}
	fs := program.Flags("slowlink", errOut)
	fs.StringVar(&r.dir, "dir", "bin/slowlink", "directory of the compiled Go tests, which also receives the logs")
	fs.StringVar(&r.python, "python", "python3", "an interpreter with pytest")
	fs.IntVar(&r.parallel, "parallel", 16, "number of concurrent namespaces; one with a cluster counts as four")
	fs.TextVar(r.only, "only", r.only, "run only the tests whose SUITE/NAME matches this expression")
	if err := fs.Parse(args); err != nil {
		return err
	}
	switch {
	case r.parallel < 1:
		return errors.New("-parallel: want at least 1")
	case fs.NArg() == 0:
		return r.run(ctx)
	case fs.Arg(0) == "measure":
		return acrossLink(ctx, out, func() error { return measure(out) })
	case fs.Arg(0) == "exec" && fs.NArg() > 1:
		cmd := exec.CommandContext(ctx, fs.Arg(1), fs.Args()[2:]...)
		cmd.Stdin = os.Stdin
		cmd.Stdout = out
		cmd.Stderr = errOut
		return acrossLink(ctx, errOut, cmd.Run)
	}
	return errors.New("want no arguments, `measure` or `exec COMMAND`")
}

// acrossLink calls f while the namespace's loopback addresses are behind the link, and reports the traffic.
func acrossLink(ctx context.Context, report io.Writer, f func() error) error {
	runtime.GOMAXPROCS(1) // idle threads would spin after each packet
	device, err := divertLoopback(ctx)
	if err != nil {
		return err
	}
	var n network
	ended := make(chan error, 1)
	go func() { ended <- n.relay(ctx, device) }()
	if err := errors.Join(f(), device.Close(), <-ended); err != nil {
		return err
	}
	_, err = fmt.Fprintf(report, "slowlink: %d packets, %d dropped\n", n.packets, n.dropped.Load())
	return err
}
