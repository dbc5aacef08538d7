// SPDX-License-Identifier: Apache-2.0

// Command release builds archives, Debian packages, a Go module proxy, a wheel, an npm package and their
// checksums from the checkout in the working directory. It publishes nothing. See docs/reference/install.md.
package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
)

const checksumFile = "SHA256SUMS"

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run() error {
	out := flag.String("out", "dist", "output directory; an earlier release in it is replaced")
	list := flag.String("targets", "all", "all, host, none (only the module proxy), or OS/ARCH,...")
	flag.Parse()
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q; the version comes from %s", flag.Arg(0), versionFile)
	}
	targets, err := parseTargets(*list)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	src, err := readSource(ctx, ".")
	if err != nil {
		return err
	}
	if err := release(ctx, src, targets, *out); err != nil {
		return err
	}
	fmt.Printf("wrote margay %s to %s\n", src.version, *out)
	return nil
}

// release builds in a temporary directory, so a failed build leaves out unchanged.
func release(ctx context.Context, src *source, targets []target, out string) error {
	out, err := filepath.Abs(out)
	if err != nil {
		return err
	}
	if err := checkReplaceable(out); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "margay-release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }()

	dist := filepath.Join(work, "dist")
	if err := writeProxy(src, filepath.Join(dist, "goproxy")); err != nil {
		return err
	}
	if err := (&builder{src: src, work: work, dist: dist}).build(ctx, targets); err != nil {
		return err
	}
	if err := writeChecksums(dist); err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	return os.CopyFS(out, os.DirFS(dist))
}

// checkReplaceable returns an error if dir holds a file that its checksum file does not list.
func checkReplaceable(dir string) error {
	sums, _ := os.ReadFile(filepath.Join(dir, checksumFile)) // if unreadable, no file is listed
	names, err := listFiles(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if name == checksumFile && strings.Contains(string(sums), "  goproxy/"+modulePrefix) {
			continue
		}
		if !strings.Contains(string(sums), "  "+name+"\n") || !strings.Contains(name, "margay") {
			return fmt.Errorf("%s holds %s, which is not part of a release; move it or use -out", dir, name)
		}
	}
	return err
}

// writeChecksums lists every file below dir in the format of sha256sum.
func writeChecksums(dir string) error {
	names, err := listFiles(dir)
	if err != nil {
		return err
	}
	var sums []byte
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(data), name)
	}
	return writeFile(filepath.Join(dir, checksumFile), sums)
}

func listFiles(dir string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("list %s: %w", dir, err)
		}
		if !d.IsDir() {
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

func writeFile(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, data, 0o644)
}
