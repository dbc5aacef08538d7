// SPDX-License-Identifier: Apache-2.0

// Command compat checks that programs and scripts written against the releases still work with
// this tree, and that api.txt lists the importable packages. It compares the API of every importable
// package with each release, and refuses new names that applications do not need. For each live
// release, it then builds the released binary and runs the tests that use it. Arguments after "--"
// go to `go test`. Run it from the root of the repository.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// allReleases lists the released commits, oldest first.
const allReleases = "e111407,161514a,c1645427,6567854b,e2901bff,2d971ed0,f98fa1d4,c68a2e51"

type options struct {
	releases []string // commits whose API is compared
	live     []string // those of them whose binary is tested
	skipAPI  bool     // only the live releases are used
	fixtures bool     // the live releases write their fixtures instead
	testArgs []string // further arguments of `go test`
}

func main() {
	releases := flag.String("release", allReleases, "the released `commits`, oldest first and separated by commas")
	live := flag.String("live", "", "the `commits` whose binaries are built and tested, or all (default: the newest release)")
	apiOnly := flag.Bool("api", false, "compare the API only")
	testsOnly := flag.Bool("tests", false, "run the tests only")
	fixtures := flag.Bool("fixtures", false, "write the upgrade fixtures with the live releases' binaries instead of testing them")
	flag.Parse()

	o := options{releases: strings.Split(*releases, ","), skipAPI: *testsOnly, fixtures: *fixtures, testArgs: flag.Args()}
	if *live == "" { // the check of each change leaves out variants of the slowest tests
		o.testArgs = append([]string{"-short"}, o.testArgs...)
	}
	var err error
	if !*apiOnly {
		o.live, err = selectLive(o.releases, *live)
	}
	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = run(ctx, o)
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

// selectLive interprets the flag -live.
func selectLive(releases []string, list string) ([]string, error) {
	switch list {
	case "":
		return releases[len(releases)-1:], nil
	case "all":
		return releases, nil
	}
	live := strings.Split(list, ",")
	for _, commit := range live {
		if !slices.Contains(releases, commit) {
			return nil, fmt.Errorf("-live %q: want all, or some of %s", commit, strings.Join(releases, ","))
		}
	}
	return live, nil
}

func run(ctx context.Context, o options) error {
	var all, live []release
	for _, commit := range o.releases {
		if !hasCommit(ctx, commit) {
			fmt.Printf("compat: SKIPPED a release: this copy lacks commit %s; "+
				"use a full clone or run `git fetch --unshallow`\n", commit)
			continue
		}
		r, err := unpack(ctx, commit)
		if err != nil {
			return err
		}
		all = append(all, r)
		if slices.Contains(o.live, commit) {
			live = append(live, r)
		}
	}
	// The tests take minutes, so a broken API is reported without them.
	if !o.skipAPI {
		if err := checkAPIs(ctx, all); err != nil {
			return err
		}
	}
	if len(live) == 0 {
		return nil
	}

	binary, err := currentBinary(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range live {
		tests := []string{"-run", "^TestReleasedBinary"}
		if o.fixtures {
			tests = []string{"-run", "^TestWriteFixtures", "-fixtures", r.commit}
		}
		errs = append(errs, r.test(ctx, binary, append(tests, o.testArgs...)))
	}
	return errors.Join(errs...)
}

// checkAPIs compares this tree's importable packages with api.txt, with each release and
// with the exceptions.
func checkAPIs(ctx context.Context, releases []release) error {
	current, err := importable(ctx, ".")
	if err != nil {
		return err
	}
	errs := []error{checkList(".", current)}
	for _, r := range releases {
		released, err := importable(ctx, r.dir)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		errs = append(errs, r.checkAPI(released, current))
		// The latest release has the names of all others. Compared with an earlier one, its own names
		// would seem new.
		if r.isLatest() {
			errs = append(errs, checkGrowth(".", released, current))
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}
