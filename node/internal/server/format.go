// SPDX-License-Identifier: Apache-2.0

package server

import (
	"margay.dev/controlplane"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// Formats returns the format versions that this process supports.
func (n *Node) Formats() control.FormatRange { return control.SupportedFormats(n.Config.MaxFormat) }

// checkMaxFormat refuses a limit that comes too late. Accepting it would promise a way back that is closed.
func (n *Node) checkMaxFormat() error {
	if n.Fresh || n.Config.MaxFormat == 0 {
		return nil
	}
	recorded, err := storage.ReadFormat(n.Config.FS, n.Config.Dir)
	if err != nil {
		return err
	}
	return controlplane.CheckMaxFormat(n.Config.MaxFormat, control.Format(recorded), "the data directory")
}

// RecordedFormat returns the format version in the data directory. It does not block.
func (n *Node) RecordedFormat() control.Format { return control.Format(n.Dir.Format()) }
