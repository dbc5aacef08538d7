// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// findRoot looks for the root of the repository, from the working directory upwards.
func findRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return dir, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", errors.New("there is no go.work here or above: run it inside the repository")
		}
		dir = up
	}
}

// scratch is a copy of the tree that mutations may change.
type scratch struct {
	dir  string
	done sync.Map // see [scratch.once]
}

// newScratch copies the working tree's tracked files and those that are not ignored.
func newScratch(ctx context.Context, root string) (*scratch, error) {
	cmd := exec.CommandContext(ctx, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	cmd.Dir = root
	names, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the tree: %w", err)
	}
	dir, err := os.MkdirTemp("", "margay-mutations-")
	if err != nil {
		return nil, err
	}
	s := &scratch{dir: dir}
	for name := range bytes.SplitSeq(bytes.TrimRight(names, "\x00"), []byte{0}) {
		if err := s.copyFrom(root, string(name)); err != nil {
			return nil, errors.Join(fmt.Errorf("copy the tree: %w", err), s.remove())
		}
	}
	return s, nil
}

func (s *scratch) copyFrom(root, name string) error {
	from, to := filepath.Join(root, name), filepath.Join(s.dir, name)
	info, err := os.Stat(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the file is deleted, but the deletion is not committed
	}
	if err != nil || info.IsDir() {
		return err
	}
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, b, info.Mode().Perm())
}

func (s *scratch) remove() error { return os.RemoveAll(s.dir) }

// errStale means that a mutation no longer matches its file.
var errStale = errors.New("the code has changed: update the mutation")

// mutate returns a file's text with the edit applied.
func (e *edit) mutate(text string) (string, error) {
	switch n := strings.Count(text, e.old); {
	case n != 1:
		return "", fmt.Errorf("its text occurs %d times in %s: %w", n, e.file, errStale)
	case e.old == e.new:
		return "", fmt.Errorf("it changes nothing: %w", errStale)
	}
	return strings.Replace(text, e.old, e.new, 1), nil
}

// apply applies a mutation to the copy. It returns a function that restores the copy, even if it
// fails.
func (s *scratch) apply(m *mutation) (restore func() error, err error) {
	was := map[string][]byte{}
	restore = func() error {
		var errs []error
		for name, text := range was {
			errs = append(errs, os.WriteFile(name, text, 0o644))
		}
		return errors.Join(errs...)
	}
	for _, e := range m.edits() {
		name := filepath.Join(s.dir, filepath.FromSlash(e.file))
		text, err := os.ReadFile(name)
		if err != nil {
			return restore, err
		}
		if _, known := was[name]; !known {
			was[name] = text
		}
		is, err := e.mutate(string(text))
		if err != nil {
			return restore, err
		}
		if err := os.WriteFile(name, []byte(is), 0o644); err != nil {
			return restore, err
		}
	}
	return restore, nil
}
