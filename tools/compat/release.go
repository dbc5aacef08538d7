// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// cacheDir keeps each release's source, binary and client tools between runs.
const cacheDir = "bin/releases"

// release is the unpacked source of a released commit.
type release struct {
	commit string
	dir    string // absolute
}

func hasCommit(ctx context.Context, commit string) bool {
	return exec.CommandContext(ctx, "git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

// unpack returns the source of a commit, which it extracts on first use.
func unpack(ctx context.Context, commit string) (r release, err error) {
	// The directory is named by the hash, because a name such as HEAD changes its meaning.
	hash, err := exec.CommandContext(ctx, "git", "rev-parse", commit+"^{commit}").Output()
	if err != nil {
		return r, fmt.Errorf("resolve commit %s: %w", commit, err)
	}
	r.commit = commit
	if r.dir, err = filepath.Abs(filepath.Join(cacheDir, string(hash[:12]))); err != nil {
		return r, err
	}
	if _, err := os.Stat(r.dir); err == nil {
		return r, nil
	}

	// Only a complete tree gets the final name.
	partial := r.dir + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.MkdirAll(partial, 0o750)); err != nil {
		return r, err
	}
	archive := filepath.Join(partial, "release.tar")
	if err := command(ctx, nil, "git", "archive", "-o", archive, commit); err != nil {
		return r, err
	}
	if err := command(ctx, nil, "tar", "-xf", archive, "-C", partial); err != nil {
		return r, err
	}
	return r, errors.Join(os.Remove(archive), os.Rename(partial, r.dir))
}

func (r release) isLatest() bool { return strings.HasSuffix(allReleases, ","+r.commit) }

func (r release) checkAPI(released, current api) error {
	if broken := compare(released, current); len(broken) > 0 {
		return fmt.Errorf("incompatible with %s:\n  %s", r.commit, strings.Join(broken, "\n  "))
	}
	fmt.Printf("compat: %d packages are compatible with %s\n", len(released), r.commit)
	return nil
}

// test builds the released binary, and runs the tests of cluster/tests/upgrade that args select.
func (r release) test(ctx context.Context, currentBinary string, args []string) error {
	binary := filepath.Join(r.dir, "bin", "margay")
	if err := build(ctx, r.dir, binary); err != nil {
		return err
	}
	// The tests mostly wait, so more of them run at once than a small machine has cores.
	all := []string{"-short=false", "-count=1", "-parallel=4", "./cluster/tests/upgrade", "-released", binary, "-released-source", r.dir}
	if err := command(ctx, []string{"MARGAY_TEST_BINARY=" + currentBinary}, "tools/test.sh", append(all, args...)...); err != nil {
		return fmt.Errorf("release %s: %w", r.commit, err)
	}
	return nil
}

// currentBinary returns the binary in MARGAY_TEST_BINARY, or else builds that of this tree.
func currentBinary(ctx context.Context) (string, error) {
	if path := os.Getenv("MARGAY_TEST_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	path, err := filepath.Abs(filepath.Join(cacheDir, "margay"))
	if err != nil {
		return "", err
	}
	return path, build(ctx, ".", path)
}

// build builds the margay of a tree. Go does not link again if the binary is up to date.
func build(ctx context.Context, tree, binary string) error {
	faster := []string{"GOGC=400"} // fewer collections in the compiler
	return command(ctx, faster, "go", "build", "-C", tree, "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", binary, "./cmd/margay")
}

// command runs a program with additional environment variables.
func command(ctx context.Context, env []string, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(cmd.Environ(), env...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return nil
}
