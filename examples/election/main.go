// SPDX-License-Identifier: Apache-2.0

// Command election shows leader election with a fence. The leader issues consecutive numbers, and
// none may be issued twice. It needs `margay serve` and a cache named locks:
//
//	election lead numbers.txt     run several, and kill or stop the leader
//	election check numbers.txt
//
// With -ignore-fence, a leader that was stopped and resumes repeats a number. It then fails this sweep:
//
//	lead='./election lead "$CHAOS_DIR/numbers"'
//	margay cluster sweep --setup 'margay cache create locks' --app "$lead" --app "$lead" \
//	  --check './election check "$CHAOS_DIR/numbers"' -- sleep 2
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/client"
)

func main() {
	ignoreFence := flag.Bool("ignore-fence", false, "accept the writes of former leaders")
	flag.Parse()
	if err := run(flag.Arg(0), store{path: flag.Arg(1), ignoreFence: *ignoreFence}); err != nil {
		log.Fatal(err)
	}
}

func run(action string, s store) error {
	switch {
	case s.path == "", action != "lead" && action != "check":
		return errors.New("usage: election [-ignore-fence] lead|check FILE")
	case action == "check":
		return s.check()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.ConnectDefault(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return campaign(ctx, c.Cache("locks"), s)
}

// campaign leads whenever it can, until ctx ends.
func campaign(ctx context.Context, locks *client.Cache, s store) error {
	for {
		// The TTL is the shortest allowed, so that you need not wait. Keep the default in production.
		err := locks.WithLock(ctx, "numbers", s.lead, client.LockTTL(2*time.Second))
		if ctx.Err() != nil {
			return nil //nolint:nilerr // an interrupt is the normal end
		}
		if !errors.Is(err, client.ErrNoLongerOwner) {
			return err
		}
		log.Print(err)
	}
}

// lead issues numbers until ctx ends.
func (s store) lead(ctx context.Context, fence client.LockFence) error {
	log.Print("leading with the fence ", fence)
	// The fence is stored before the read, or a former leader could still write after it.
	if err := s.write(fence, noNumber); err != nil {
		return err
	}
	issued, err := s.read()
	for next := len(issued) + 1; err == nil && ctx.Err() == nil; next++ {
		time.Sleep(100 * time.Millisecond) // the work; a pause here outlasts the check of ctx
		err = s.write(fence, next)
	}
	return err
}
