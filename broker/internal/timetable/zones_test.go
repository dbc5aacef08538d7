// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"archive/zip"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Package time reads ZONEINFO only once, so the check runs in a new process.
func TestZonesIgnoreTheMachinesFiles(t *testing.T) {
	const child = "MARGAY_TEST_OTHER_ZONES"
	if os.Getenv(child) != "" {
		zone, err := new(Zones).Load("Asia/Tokyo")
		if err != nil {
			t.Fatal(err)
		}
		if _, offset := time.Date(2027, 1, 1, 0, 0, 0, 0, zone).Zone(); offset != 9*3600 {
			t.Errorf("Tokyo has the offset %d", offset)
		}
		if _, err := new(Zones).Load("Asia/Atlantis"); err == nil {
			t.Error("a zone that only this machine has was loaded")
		}
		return
	}
	archive, err := zip.NewReader(strings.NewReader(zoneinfo), int64(len(zoneinfo)))
	if err != nil {
		t.Fatal(err)
	}
	utc, err := fs.ReadFile(archive, "UTC")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "Asia"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, city := range []string{"Tokyo", "Atlantis"} {
		if err := os.WriteFile(filepath.Join(dir, "Asia", city), utc, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"=1", "ZONEINFO="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Governments change their zones every year, and Go's releases follow them.
func TestZonesAreThoseOfTheToolchain(t *testing.T) {
	if testing.Short() {
		t.Skip("a new toolchain must not fail an unrelated change")
	}
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	current, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	if string(current) != zoneinfo {
		t.Error("the zones differ from the toolchain's: with the latest Go, run go generate ./broker/internal/timetable")
	}
}
