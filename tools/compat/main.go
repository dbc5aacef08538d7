// SPDX-License-Identifier: Apache-2.0

// Command compat builds the previous release, and runs the tests of cluster/tests/upgrade with it.
// Its arguments go to `go test`. Run it through `./task compat`, which builds this tree's binary.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
)

// previousRelease is the commit of release 0.14.0.
const previousRelease = "b90b6fe1"

// cacheDir keeps the release's source, binary and client tools between runs.
const cacheDir = "bin/releases"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, testArgs []string) error {
	if exec.CommandContext(ctx, "git", "cat-file", "-e", previousRelease+"^{commit}").Run() != nil {
		return fmt.Errorf("this copy lacks commit %s: use a full clone, or run `git fetch --unshallow`", previousRelease)
	}
	source, err := filepath.Abs(filepath.Join(cacheDir, previousRelease))
	if err != nil {
		return err
	}
	if err := unpack(ctx, source); err != nil {
		return err
	}
	binary := filepath.Join(source, "bin", "margay")
	err = command(ctx, "go", "build", "-C", source, "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", binary, "./cmd/margay")
	if err != nil {
		return err
	}
	// The tests mostly wait, so more of them run at once than a small machine has cores.
	args := []string{"-count=1", "-parallel=4", "./cluster/tests/upgrade", "-released", binary, "-released-source", source}
	return command(ctx, "tools/test.sh", append(args, testArgs...)...)
}

// unpack extracts the release's source, unless dir exists.
func unpack(ctx context.Context, dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	// Only a complete tree gets the final name.
	partial := dir + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.MkdirAll(partial, 0o750)); err != nil {
		return err
	}
	archive := filepath.Join(partial, "release.tar")
	if err := command(ctx, "git", "archive", "-o", archive, previousRelease); err != nil {
		return err
	}
	if err := command(ctx, "tar", "-xf", archive, "-C", partial); err != nil {
		return err
	}
	return errors.Join(os.Remove(archive), os.Rename(partial, dir))
}

func command(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return nil
}
