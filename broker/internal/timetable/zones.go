// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"fmt"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // a container image may have no zone files
)

// Zones loads time zones, each once. It uses the machine's zone files, and the embedded ones for a zone
// that the machine lacks. The zero value is ready, and safe for concurrent use.
type Zones struct{ loaded sync.Map }

// Load returns the zone with an IANA name.
func (z *Zones) Load(name string) (*time.Location, error) {
	if zone, ok := z.loaded.Load(name); ok {
		return zone.(*time.Location), nil
	}
	if isPortable(name) {
		if zone, err := time.LoadLocation(name); err == nil {
			z.loaded.Store(name, zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("time zone %.80q is unknown: use an IANA name, such as Europe/Berlin or UTC", name)
}

// isPortable reports whether a name can mean the same on every broker. "Local", "localtime" and
// "right/UTC" do not. It also leaves each zone one spelling, which bounds the cache.
func isPortable(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part[0] < 'A' || part[0] > 'Z' {
			return false
		}
	}
	return name != "Local"
}
