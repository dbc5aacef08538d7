// SPDX-License-Identifier: Apache-2.0

// Package contexts stores contexts as files in the user's configuration directory. A context holds
// a cluster's addresses and credentials. Names that could escape the directory are rejected.
package contexts

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"margay.dev/internal/durable"
	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

// Store is the directory that holds them: contexts/NAME.yaml and, in the file "current", the name of
// the one that is used when none is named.
type Store struct{ dir string }

const currentFile = "current"

// Locate finds the user's store by the XDG rules. It need not exist yet.
func Locate(getenv func(string) string) (Store, error) {
	dir, err := control.ConfigDir(getenv)
	return Store{dir}, err
}

// DataDir returns the default data directory of `margay serve`, by the same rules.
func DataDir(getenv func(string) string) (string, error) {
	if base := getenv("XDG_DATA_HOME"); filepath.IsAbs(base) {
		return filepath.Join(base, "margay"), nil
	}
	if home := getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".local", "share", "margay"), nil
	}
	return "", errors.New("neither XDG_DATA_HOME nor HOME is an absolute path")
}

// ClusterDir returns the directory of a local cluster without --dir.
func ClusterDir(getenv func(string) string) (string, error) {
	dir, err := DataDir(getenv)
	return dir + "-cluster", err
}

// Path returns the file of a context.
func (s Store) Path(name string) string { return filepath.Join(s.dir, "contexts", name+".yaml") }

// Load reads a context. If there is none with the name, the error wraps fs.ErrNotExist.
func (s Store) Load(name string) (*control.Context, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	c, err := control.LoadContext(s.Path(name))
	if err != nil {
		return nil, err
	}
	c.Name = name // users refer to a context by its file name
	return c, nil
}

// Save writes c under its name and makes it current when no other context is.
func (s Store) Save(c *control.Context) error {
	if err := checkName(c.Name); err != nil {
		return err
	}
	if err := control.SaveContext(s.Path(c.Name), c); err != nil {
		return err
	}
	current, err := s.Current()
	if err != nil || current != "" {
		return err
	}
	return s.Use(c.Name)
}

// Current returns the name of the current context. It returns "" if there is none, or if its file
// is missing.
func (s Store) Current() (string, error) {
	b, err := userinput.ReadText(filepath.Join(s.dir, currentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read current context: %w", err)
	}
	name := string(bytes.TrimSpace(b))
	if name == "" {
		return "", nil
	}
	if err := checkName(name); err != nil {
		return "", fmt.Errorf("read current context %s: %w", filepath.Join(s.dir, currentFile), err)
	}
	if _, err := os.Stat(s.Path(name)); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return name, nil
}

// Use makes a context current.
func (s Store) Use(name string) error {
	if _, err := s.Load(name); err != nil {
		return err
	}
	if err := replaceFile(filepath.Join(s.dir, currentFile), []byte(name+"\n")); err != nil {
		return fmt.Errorf("use context %s: %w", name, err)
	}
	return nil
}

// replaceFile writes a file so that a concurrent command, or one after a power cut, reads the old
// text or the new.
func replaceFile(path string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	err := durable.WriteFile(path, text)
	if errors.Is(err, durable.ErrDirNotFlushed) {
		return nil // the file is in place, and commands must work where no directory can be flushed
	}
	return err
}

// Delete removes a context. The cluster it names knows nothing of it.
func (s Store) Delete(name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	if err := os.Remove(s.Path(name)); err != nil {
		return fmt.Errorf("delete context %s: %w", name, err)
	}
	return nil
}

// List returns the names, sorted.
func (s Store) List() ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(s.dir, "contexts"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list contexts: %w", err)
	}
	var names []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".yaml"); ok && control.ValidName(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

func checkName(name string) error {
	if !control.ValidName(name) {
		return fmt.Errorf("context %q: want a name of %s", name, control.NameRule)
	}
	return nil
}
