// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"archive/zip"
	_ "embed"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"
)

// ZoneRelease is the release of the embedded IANA database.
const ZoneRelease = "2026c"

// zoneinfo is the IANA database, as packed by mkzones. Importing time/tzdata would not do: it lags by up
// to a year, and time.LoadLocation prefers the machine's files, so a failover could move a tick.
//
//go:embed zoneinfo.zip
var zoneinfo string

// Zones loads time zones from the embedded database, each once. It never uses the machine's zone files.
// The zero value is ready, and safe for concurrent use.
type Zones struct{ loaded sync.Map }

// Load returns the zone with an IANA name.
func (z *Zones) Load(name string) (*time.Location, error) {
	if zone, ok := z.loaded.Load(name); ok {
		return zone.(*time.Location), nil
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
	z.loaded.Store(name, zone)
	return zone, nil
}

func openZones() (*zip.Reader, error) {
	return zip.NewReader(strings.NewReader(zoneinfo), int64(len(zoneinfo)))
}
