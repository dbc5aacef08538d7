// SPDX-License-Identifier: Apache-2.0

// Command compat checks that programs and scripts written against the releases still work with
// this tree, and that api.txt lists the importable packages. For each release, it compares the API of every importable package, then builds the
// released binary and runs the tests that use it. Run it from the root of the repository.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	releases := flag.String("release", "e111407,161514a,c1645427", "the released `commits`, separated by commas")
	apiOnly := flag.Bool("api", false, "compare the API only")
	fixtures := flag.Bool("fixtures", false, "write the upgrade fixtures with the released binary instead of testing it")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := checkList(ctx, ".")
	for release := range strings.SplitSeq(*releases, ",") {
		tests := []string{"-run", "^TestReleasedBinary"}
		if *fixtures {
			tests = []string{"-run", "^TestWriteFixtures$", "-fixtures", release}
		}
		err = errors.Join(err, run(ctx, release, *apiOnly, tests))
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

// run checks one release. tests holds the arguments that select the tests of cluster/tests/upgrade.
func run(ctx context.Context, release string, apiOnly bool, tests []string) (err error) {
	if !hasCommit(ctx, release) {
		fmt.Printf("compat: SKIPPED a release: this copy lacks commit %s; "+
			"use a full clone or run `git fetch --unshallow`\n", release)
		return ctx.Err()
	}
	old, err := os.MkdirTemp("", "margay-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(old)) }()
	archive, binary := filepath.Join(old, "release.tar"), filepath.Join(old, "margay")
	if err := command(ctx, "git", "archive", "-o", archive, release); err != nil {
		return err
	}
	if err := command(ctx, "tar", "-xf", archive, "-C", old); err != nil {
		return err
	}
	broken, compared, err := compare(ctx, old, ".")
	if err != nil {
		return err
	}
	if len(broken) > 0 {
		return fmt.Errorf("incompatible with %s:\n  %s", release, strings.Join(broken, "\n  "))
	}
	fmt.Printf("compat: %d packages are compatible with %s\n", compared, release)
	if apiOnly {
		return nil
	}
	err = command(ctx, "go", "build", "-C", old, "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", binary, "./cmd/margay")
	if err != nil {
		return err
	}
	// The task sets GOGC for the compiler. It must not reach the brokers under test.
	args := []string{"test", "-trimpath", "-vet=off", "-ldflags=-w", "-exec", "env -u GOGC", "-count=1"}
	args = append(args, "./cluster/tests/upgrade", "-released", binary)
	args = append(args, tests...)
	if err := command(ctx, "go", args...); err != nil {
		return fmt.Errorf("release %s: %w", release, err)
	}
	return nil
}

func hasCommit(ctx context.Context, commit string) bool {
	return exec.CommandContext(ctx, "git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

func command(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return nil
}

// compare returns the incompatible changes between two trees and the number of packages compared.
func compare(ctx context.Context, oldDir, newDir string) (broken []string, compared int, err error) {
	before, err := importable(ctx, oldDir)
	if err != nil {
		return nil, 0, err
	}
	after, err := importable(ctx, newDir)
	if err != nil {
		return nil, 0, err
	}
	for _, path := range slices.Sorted(maps.Keys(before)) {
		if after[path] == nil {
			broken = append(broken, path+": removed")
			continue
		}
		changes := apidiff.Changes(before[path], after[path]).Changes
		// apidiff does not look into an alias, so compare the types at their new path too.
		if target := after[moved[path]]; target != nil {
			for _, change := range apidiff.Changes(before[path], target).Changes {
				if name, _, _ := strings.Cut(change.Message, ":"); strings.Contains(name, ".") || target.Scope().Lookup(name) != nil {
					changes = append(changes, change)
				}
			}
		}
		for _, change := range changes {
			if !change.Compatible && !onlyMoved(path, change.Message) {
				broken = append(broken, path+": "+change.Message)
			}
		}
	}
	return broken, len(before), nil
}

// moved maps a released package to the one that now defines its types.
var moved = map[string]string{
	"margay.dev/cluster/node":              "margay.dev/node",
	"margay.dev/cluster/dataplane":         "margay.dev/node/dataplane",
	"margay.dev/controlplane/postgrestest": "margay.dev/controlplane/pgserver",
}

// onlyMoved reports whether an apidiff message about a package describes only the move of a type.
func onlyMoved(path, message string) bool {
	_, change, found := strings.Cut(message, ": changed from ")
	unqualified := change
	for old, current := range moved {
		unqualified = strings.NewReplacer(old+".", "", current+".", "").Replace(unqualified)
	}
	from, to, _ := strings.Cut(unqualified, " to ")
	return found && from == to && (unqualified != change || moved[path] != "")
}

// importable loads the packages of the workspace in dir that another module can import. A package
// that exports nothing is not API.
func importable(ctx context.Context, dir string) (map[string]*types.Package, error) {
	cfg := &packages.Config{
		Context: ctx, Dir: dir, Mode: packages.NeedName | packages.NeedTypes,
		BuildFlags: []string{"-trimpath"}, // both trees then share the build cache
	}
	loaded, err := packages.Load(cfg, "work")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	found := map[string]*types.Package{}
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}
		if p.Name != "main" && slices.ContainsFunc(p.Types.Scope().Names(), token.IsExported) &&
			!slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			found[p.PkgPath] = p.Types
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("load %s: no importable packages", dir)
	}
	return found, nil
}
