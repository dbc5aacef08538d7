// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"archive/zip"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"sync"
	"time"
)

// ZoneRelease is the release of the embedded IANA database.
const ZoneRelease = "2026f"

// zoneinfo is the IANA database, as packed by mkzones. Importing time/tzdata would not do: it lags by up
// to a year, and time.LoadLocation prefers the machine's files, so a failover could move a tick.
//
//go:embed zoneinfo.zip
var zoneinfo string

// Zones loads time zones from the embedded database, each once. It uses the machine's zone files only
// through [NewerZones]. The zero value is ready, and safe for concurrent use.
type Zones struct {
	mu     sync.Mutex
	loaded map[string]*time.Location
}

// NewerZones returns the zones of a zoneinfo directory if its release is newer than the embedded one, and
// otherwise the embedded zones. It also returns the release that it chose.
//
// It reads all files at once, so that an update of the directory cannot mix two releases. The names are
// always the embedded ones, so that every broker knows the zone of every schedule.
func NewerZones(dir fs.FS) (_ *Zones, release string, _ error) {
	release, err := releaseOf(dir)
	if err != nil {
		return nil, "", err
	}
	z := &Zones{loaded: map[string]*time.Location{}}
	if release <= ZoneRelease {
		return z, ZoneRelease, nil
	}
	archive, err := openZones()
	if err != nil {
		return nil, "", err
	}
	for _, file := range archive.File {
		data, err := fs.ReadFile(dir, file.Name)
		if errors.Is(err, fs.ErrNotExist) { // distributions package the old names separately
			continue
		}
		if err != nil {
			return nil, "", err
		}
		zone, err := time.LoadLocationFromTZData(file.Name, data)
		if err != nil {
			return nil, "", fmt.Errorf("read the time zone %s: %w", file.Name, err)
		}
		z.loaded[file.Name] = zone
	}
	if len(z.loaded) == 0 {
		return nil, "", errors.New("the directory has no compiled time zones")
	}
	return z, release, nil
}

// releaseOf returns the release of a zoneinfo directory, such as 2026c.
func releaseOf(dir fs.FS) (string, error) {
	index, err := fs.ReadFile(dir, "tzdata.zi")
	if errors.Is(err, fs.ErrNotExist) {
		index, err = fs.ReadFile(dir, "+VERSION") // on macOS
	}
	if err != nil {
		return "", fmt.Errorf("want a directory like /usr/share/zoneinfo, with tzdata.zi or +VERSION: %w", err)
	}
	release := regexp.MustCompile(`^(?:# version )?(\d{4}[a-z]+)`).FindSubmatch(index)
	if release == nil {
		return "", errors.New("tzdata.zi or +VERSION does not begin with a release")
	}
	return string(release[1]), nil
}

// Load returns the zone with an IANA name.
func (z *Zones) Load(name string) (*time.Location, error) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if zone, ok := z.loaded[name]; ok {
		return zone, nil
	}
	archive, err := openZones()
	if err != nil {
		return nil, fmt.Errorf("read the embedded time zones: %w", err)
	}
	// A file has one valid name, which bounds the cache.
	data, err := fs.ReadFile(archive, name)
	if err != nil {
		return nil, fmt.Errorf("time zone %.80q is unknown: use an IANA name, such as Europe/Berlin or UTC", name)
	}
	zone, err := time.LoadLocationFromTZData(name, data)
	if err != nil {
		return nil, fmt.Errorf("read the time zone %s: %w", name, err)
	}
	if z.loaded == nil {
		z.loaded = map[string]*time.Location{}
	}
	z.loaded[name] = zone
	return zone, nil
}

func openZones() (*zip.Reader, error) {
	return zip.NewReader(strings.NewReader(zoneinfo), int64(len(zoneinfo)))
}
