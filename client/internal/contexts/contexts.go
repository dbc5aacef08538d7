// SPDX-License-Identifier: Apache-2.0

// Package contexts loads context files by name from the user's configuration directory.
package contexts

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Load reads NAME.yaml from the directory that the margay command writes to. If the file is not
// there, Load tries the system's own configuration directory, which differs on macOS and Windows.
func Load(name string) (*control.Context, error) {
	if !control.ValidName(name) {
		return nil, code.New(code.BadRequest, "context %.100q: the name must be %s", name, control.NameRule)
	}
	var dirs []string
	dir, missing := control.ConfigDir(os.Getenv)
	if missing == nil {
		dirs = append(dirs, dir)
	}
	if dir, err := os.UserConfigDir(); err == nil {
		dirs = append(dirs, filepath.Join(dir, "margay"))
	}
	for _, dir := range dirs {
		k, err := control.LoadContext(filepath.Join(dir, "contexts", name+".yaml"))
		switch {
		case err == nil:
			return k, nil
		case !errors.Is(err, fs.ErrNotExist):
			return nil, code.New(code.BadRequest, "context %q: %w", name, err)
		case missing == nil:
			missing = err
		}
	}
	return nil, code.New(code.NotFound, "context %q: %w", name, missing)
}

// Default reads the context that the margay command would use: the name or file in MARGAY_CONTEXT, or
// else the current one.
func Default() (*control.Context, error) {
	name := os.Getenv("MARGAY_CONTEXT")
	if name == "" {
		return current()
	}
	if !strings.ContainsRune(name, os.PathSeparator) && !strings.HasSuffix(name, ".yaml") {
		return Load(name)
	}
	if rest, ok := strings.CutPrefix(name, "~/"); ok && os.Getenv("HOME") != "" {
		name = filepath.Join(os.Getenv("HOME"), rest)
	}
	k, err := control.LoadContext(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, code.New(code.NotFound, "MARGAY_CONTEXT: %w", err)
	case err != nil:
		return nil, code.New(code.BadRequest, "MARGAY_CONTEXT: %w", err)
	}
	return k, nil
}

func current() (*control.Context, error) {
	var name []byte
	dir, err := control.ConfigDir(os.Getenv)
	if err == nil {
		name, err = os.ReadFile(filepath.Join(dir, "current"))
	}
	if err != nil {
		return nil, code.New(code.NotFound, "read the current context: %w; set MARGAY_CONTEXT, or run `margay context use NAME`", err)
	}
	return Load(strings.TrimSpace(string(name)))
}
