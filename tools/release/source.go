// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing/fstest"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// versionFile is embedded in the binary. In a checkout it holds the version. In the module proxy
// the commit follows, because Go records none for a downloaded module.
const versionFile = "cmd/margay/VERSION"

// source is the checkout that a release is built from.
type source struct {
	root    string
	version string // without a leading v
	commit  string
	time    time.Time    // time of the commit; all packaged files get it, for reproducible output
	files   fstest.MapFS // the files that git does not ignore
}

func readSource(ctx context.Context, root string) (*source, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	s := &source{root: root, files: fstest.MapFS{}}
	head, err := command(ctx, root, nil, "git", "log", "-1", "--no-show-signature", "--format=%H %ct")
	if err != nil {
		return nil, err
	}
	var seconds int64
	if _, err := fmt.Sscan(head, &s.commit, &seconds); err != nil {
		return nil, fmt.Errorf("parse commit %q: %w", head, err)
	}
	s.time = time.Unix(seconds, 0).UTC()
	digest, err := s.readFiles(ctx)
	if err != nil {
		return nil, err
	}
	changes, err := command(ctx, root, nil, "git", "status", "--porcelain", "--untracked-files=normal")
	if err != nil {
		return nil, err
	}
	text, err := s.files.ReadFile(versionFile)
	if err != nil {
		return nil, err
	}
	s.version = strings.TrimSpace(string(text))
	if v := "v" + s.version; semver.Canonical(v) != v || module.CheckPathMajor(v, "") != nil {
		return nil, fmt.Errorf("%s: %q is not a version such as 1.2.3 or 1.2.3-dev", versionFile, s.version)
	}

	// Go caches a module version forever, so different sources must get different versions.
	if strings.HasSuffix(s.version, "-dev") {
		s.version += fmt.Sprintf(".%s.g%.7s", s.time.Format("20060102150405"), s.commit)
		if changes != "" {
			s.version += fmt.Sprintf(".dirty%.4x", digest)
		}
	} else if changes != "" {
		return nil, fmt.Errorf("version %s needs a clean checkout; commit or remove:\n%s", s.version, changes)
	}
	return s, nil
}

// readFiles fills s.files and returns a digest of the names and contents.
func (s *source) readFiles(ctx context.Context) ([]byte, error) {
	names, err := command(ctx, s.root, nil, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	digest := sha256.New()
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		file := filepath.Join(s.root, name)
		if info, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
			continue // deleted, a link, or a nested repository
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		s.files[name] = &fstest.MapFile{Data: data}
		_, _ = fmt.Fprintf(digest, "%q %d %s", name, len(data), data)
	}
	return digest.Sum(nil), nil
}

// command runs a program in dir with additional environment variables and returns its output.
func command(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, &stderr, 10*time.Second
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), nil
}
