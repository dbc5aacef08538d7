// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/diskspace"
	"margay.dev/router"
	"margay.dev/wire/control"
)

// trackDisk creates the trackers of the data disk's space and health.
func (h *Host) trackDisk() {
	cfg := &h.cfg
	h.descriptors = diskspace.NewDescriptors(cfg.OpenLogs)
	h.space = diskspace.New(diskspace.Config{
		Disk: cfg.FS, Dir: cfg.Dir.Path(), Reserve: cfg.Reserve, Clock: cfg.Clock, Logger: cfg.Logger,
		IsSystem: func(ref Ref) bool { return isSystemLog(cfg.Table.Load(), ref) },
	})
	h.disk = diskhealth.New(diskhealth.Config{
		Clock: cfg.Clock, Logger: cfg.Logger,
		Describe:   func(err error) string { return faultText(cfg.Dir, err) },
		NearlyFull: func() bool { return h.space.NearlyFull(maxRound) },
		Recovered:  func(took time.Duration) { h.metrics.openSeconds.Observe(took.Seconds()) },
	})
}

// descriptorLimit returns the number of descriptors for open logs, or 0 if there is no limit. A
// node's file system enforces its own limit, by closing the files of idle logs.
func (h *Host) descriptorLimit() int {
	if pool, ok := h.cfg.FS.(interface{ DescriptorLimit() int }); ok {
		return pool.DescriptorLimit()
	}
	return h.cfg.OpenLogs
}

func isSystemLog(routes *router.Map, ref Ref) bool {
	l, found := routes.ByID(router.LogID(ref.Log))
	if !found {
		return false
	}
	info, _ := l.Info.(*control.Log)
	return info != nil && info.System()
}
