// SPDX-License-Identifier: Apache-2.0

// Package build compiles the benchmark programs from the current checkout.
package build

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"margay.dev/bench/internal/launch"
)

// Root returns the root of the repository that contains the working directory.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("not inside the repository: run it from there, with `go run`")
		}
		dir = filepath.Dir(dir)
	}
}

// Ours builds programs of the workspace into a directory.
func Ours(ctx context.Context, root, to string, names ...string) error {
	version := "unknown"
	if out, err := launch.Run(ctx, launch.Command{Argv: []string{"git", "-C", root, "describe", "--tags", "--always", "--dirty"}}); err == nil {
		version = strings.TrimSpace(string(out))
	}
	argv := []string{"go", "build", "-C", root, "-trimpath", "-ldflags", "-X main.version=" + version, "-o", to + "/"}
	for _, name := range names {
		if name == "margay" {
			argv = append(argv, "./cmd/margay")
		} else {
			argv = append(argv, "./bench/"+name)
		}
	}
	_, err := launch.Run(ctx, launch.Command{Argv: argv, Env: []string{"CGO_ENABLED=0"}})
	return err
}

// Peer builds one of the programs outside the workspace.
func Peer(ctx context.Context, root, to, name string) error {
	dir := filepath.Join(root, "bench", "peers", name)
	if _, err := os.Stat(filepath.Join(dir, "go.mod")); err != nil {
		return fmt.Errorf("bench/peers/%s does not exist", name)
	}
	_, err := launch.Run(ctx, launch.Command{
		Argv: []string{"go", "build", "-C", dir, "-trimpath", "-o", filepath.Join(to, name), "."},
		Env:  []string{"GOWORK=off", "CGO_ENABLED=0"},
	})
	return err
}
