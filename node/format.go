// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"

	"margay.dev/controlplane"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

func (n *node) formats() control.FormatRange { return control.SupportedFormats(n.cfg.MaxFormat) }

// checkMaxFormat refuses a limit that comes too late. Accepting it would promise a way back that is closed.
func (n *node) checkMaxFormat() error {
	if n.fresh || n.cfg.MaxFormat == 0 {
		return nil
	}
	recorded, err := storage.ReadFormat(n.cfg.FS, n.cfg.Dir)
	if err != nil {
		return err
	}
	return controlplane.CheckMaxFormat(n.cfg.MaxFormat, control.Format(recorded), "the data directory")
}

// recordedFormat returns the format version in the data directory. It does not block.
func (n *node) recordedFormat() control.Format { return control.Format(n.dir.Format()) }

// formatStatus describes the version as this process sees it. Only a cluster's control plane knows the
// other processes that hold it back.
func (n *node) formatStatus() control.StatusFormat {
	version := n.broker.Format()
	if version == 0 { // the control plane is of an earlier release
		version = n.recordedFormat()
	}
	s := control.NewStatusFormat(version, 0)
	if r := n.formats(); r.Held {
		s.HeldBy = []control.FormatHolder{{Name: n.id.Node, Reason: fmt.Sprintf("has max_format set to %d", r.Max)}}
	}
	return s
}
