// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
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
	archive, err := openZones()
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

func TestZonesAreOfTheStatedRelease(t *testing.T) {
	archive, err := openZones()
	if err != nil {
		t.Fatal(err)
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	page, err := os.ReadFile("../../../../docs/reference/schedules.md")
	if err != nil {
		t.Fatal(err)
	}
	if archive.Comment != ZoneRelease || !strings.Contains(string(page), "release "+ZoneRelease) {
		t.Errorf("the archive has release %s, which ZoneRelease and the reference must name", archive.Comment)
	}
	// These zones have changed their rules in 2026.
	noon := Spec{Cron: "0 12 1 1 *"}
	for zone, want := range map[string]string{
		"America/Vancouver": "2027-01-01T19:00:00Z", "Africa/Casablanca": "2027-01-01T12:00:00Z",
		"America/Winnipeg": "2027-01-01T17:00:00Z", "America/Havana": "2027-01-01T16:00:00Z",
	} {
		noon.Zone = zone
		if got, _ := parse(t, noon).Next(at(t, "2026-12-01T00:00:00Z")); !got.Equal(at(t, want)) {
			t.Errorf("noon in %s is at %v, want %s", zone, got.UTC(), want)
		}
	}
}

// Governments change their zones several times a year.
func TestZonesAreAsRecentAsTheMachines(t *testing.T) {
	index, err := os.ReadFile("/usr/share/zoneinfo/tzdata.zi")
	if testing.Short() || err != nil {
		t.Skip("it needs the machine's zones, whose update must not fail an unrelated change")
	}
	first, _, _ := strings.Cut(string(index), "\n")
	if release := strings.TrimPrefix(first, "# version "); release > ZoneRelease {
		t.Errorf("release %s is out: run mkzones", release)
	}
}

func TestConfiguredZonesApplyOnlyIfTheyAreNewer(t *testing.T) {
	archive, err := openZones()
	if err != nil {
		t.Fatal(err)
	}
	utc, err := fs.ReadFile(archive, "UTC")
	if err != nil {
		t.Fatal(err)
	}
	directory := func(release string, tokyo []byte) fstest.MapFS {
		return fstest.MapFS{"tzdata.zi": {Data: []byte("# version " + release + "\n")}, "Asia/Tokyo": {Data: tokyo}}
	}
	for release, tokyo := range map[string]int{"2020a": 9, ZoneRelease: 9, "2099a-dirty": 0} {
		zones, _, err := NewerZones(directory(release, utc))
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]int{"Asia/Tokyo": tokyo, "Asia/Seoul": 9} {
			if zone, err := zones.Load(name); err != nil || at(t, "2027-01-01T00:00:00Z").In(zone).Hour() != want {
				t.Errorf("with release %s, %s is not at UTC+%d: %v", release, name, want, err)
			}
		}
	}
	for _, bad := range []fstest.MapFS{{}, directory("unknown", utc), directory("2099a", utc[:9]), {"+VERSION": {Data: []byte("2099a")}}} {
		if _, _, err := NewerZones(bad); err == nil {
			t.Errorf("accepted %v", bad)
		}
	}
}
