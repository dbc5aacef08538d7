// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const checkout = "../.."

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func contains(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q is missing from:\n%s", part, got)
		}
	}
}

func refused(t *testing.T, err error, reason string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("error = %v, want %q", err, reason)
	}
}

func read(path ...string) string { return string(must(os.ReadFile(filepath.Join(path...)))) }

// repository commits files to a new git repository and returns its directory.
func repository(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		check(t, writeFile(filepath.Join(dir, name), []byte(text)))
	}
	must(command(t.Context(), dir, []string{"GIT_CONFIG_GLOBAL=" + os.DevNull}, "sh", "-ec",
		`git init -q; git add -f .; git -c user.name=test -c user.email=test@example.com commit -qm test`))
	return dir
}

func smallRepository(t *testing.T, version string) string {
	t.Helper()
	return repository(t, map[string]string{
		versionFile: version + "\n", ".gitignore": "*.key\n",
		"go.work": "use ./cmd\n", "cmd/go.mod": "module margay.dev/cmd\n",
	})
}

func TestChangedSourceGetsAnotherVersion(t *testing.T) {
	dir := smallRepository(t, "1.2.3-dev")
	seen := []string{must(readSource(t.Context(), dir)).version}
	for _, text := range []string{"package a", "package b"} {
		check(t, writeFile(filepath.Join(dir, "cmd/new.go"), []byte(text)))
		version := must(readSource(t.Context(), dir)).version
		if slices.Contains(seen, version) {
			t.Errorf("version %s was used for other source", version)
		}
		seen = append(seen, version)
	}
}

func TestFinalVersionHoldsOnlyCommittedFiles(t *testing.T) {
	dir := smallRepository(t, "1.2.3")
	check(t, writeFile(filepath.Join(dir, "cmd/ignored.key"), nil))
	if src := must(readSource(t.Context(), dir)); src.version != "1.2.3" || src.files["cmd/ignored.key"] != nil {
		t.Errorf("version %s with files %v", src.version, src.files)
	}
	check(t, writeFile(filepath.Join(dir, "cmd/new.go"), nil))
	_, err := readSource(t.Context(), dir)
	refused(t, err, "cmd/new.go")
}

func TestBadInputIsRefused(t *testing.T) {
	for _, version := range []string{"", "1.2", "v1.2.3", "1.2.3+build", "2.0.0"} {
		_, err := readSource(t.Context(), smallRepository(t, version))
		refused(t, err, "is not a version")
	}
	for _, list := range []string{"", "linux", "linux/amd64,plan9/386"} {
		_, err := parseTargets(list)
		refused(t, err, "unknown target")
	}
	_, err := pinModules([]byte("module margay.dev/a\nreplace example.com/b => ../b\n"), "v1.0.0")
	refused(t, err, "replaces example.com/b")
}

func TestOutputReplacesOnlyARelease(t *testing.T) {
	out := filepath.Join(t.TempDir(), "dist")
	var src *source
	for _, version := range []string{"1.0.0", "1.0.1"} {
		src = must(readSource(t.Context(), smallRepository(t, version)))
		check(t, release(t.Context(), src, nil, out))
	}
	if names := strings.Join(must(listFiles(out)), " "); strings.Contains(names, "1.0.0") {
		t.Errorf("the earlier release remains: %s", names)
	}
	refused(t, release(t.Context(), src, []target{host}, out), "go build") // there is no program
	contains(t, read(out, checksumFile), "v1.0.1.zip")

	check(t, writeFile(filepath.Join(out, "notes.txt"), []byte("keep")))
	refused(t, release(t.Context(), src, nil, out), "notes.txt")
	refused(t, release(t.Context(), src, nil, filepath.Join(out, "notes.txt")), "not a directory")
	contains(t, read(out, "notes.txt"), "keep")
}
