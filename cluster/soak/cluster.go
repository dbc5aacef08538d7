// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"margay.dev/cluster/chaos"
)

// chaosRun is the longest run with one seed, so that a failure is quick to repeat.
const chaosRun = 10 * time.Minute

// soakCluster performs chaos runs with random seeds, and stops at the first that fails.
func (p *report) soakCluster(ctx context.Context) error {
	for left := p.Config.duration(); left > 0 && ctx.Err() == nil; left -= chaosRun {
		r, err := chaos.Run(ctx, chaos.Config{
			Binary: p.Config.Margay, Duration: min(left, chaosRun), Seed: rand.Uint64N(1e6),
			OnFault: func(f chaos.Fault) { p.printf("%v\n", f) },
		})
		if err != nil {
			return err
		}
		p.Chaos, p.Violations = append(p.Chaos, r), append(p.Violations, r.Violations...)
		command := "margay " + strings.Join(r.Arguments, " ")
		if p.printf("%s: %s\n", command, r.Summary()); r.Verdict == chaos.Failed {
			page, err := os.Create(filepath.Join(r.Dir, "report.html"))
			if err == nil {
				err = errors.Join(r.WriteHTML(page, command), page.Close())
			}
			return errors.Join(fmt.Errorf("%s failed; its report and logs are in %s", command, r.Dir), err)
		}
	}
	return nil
}
