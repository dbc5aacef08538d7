// SPDX-License-Identifier: Apache-2.0

package files

import (
	"errors"
	"fmt"

	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
)

// dumpJournal prints the records in the readable frames of a journal file.
func (a *app) dumpJournal(name string, withControl bool) error {
	r, err := inspect.ReadJournal(vfs.OS(), name)
	if errors.Is(err, storage.ErrInvalid) {
		return &exit.Error{Err: err, Code: exit.NotThere, Do: "give a journal file, a node's data directory, or a shard directory inside it"}
	}
	if err != nil {
		return err
	}
	shown := ""
	for _, b := range r.Batches {
		d := dumper{app: a, control: withControl, shard: b.Shard, log: b.Log.String(), voided: b.Voided}
		if d.log != shown && a.Format() == output.Text {
			shown = d.log
			if err := a.Line("%s", a.Dim("log "+shown)); err != nil {
				return err
			}
		}
		if err := d.visit(name, b.Frame, b.Batch); err != nil {
			return err
		}
	}
	for _, at := range r.Corrected {
		a.Warn("%s: corrected a flipped bit in the frame at byte %d", name, at)
	}
	for _, at := range r.Unreadable {
		a.Warn("%s: no frame is readable at byte %d", name, at)
	}
	if len(r.Unreadable) == 0 {
		return nil
	}
	return &exit.Error{
		Err: fmt.Errorf("the journal is damaged in %s", human.Count(len(r.Unreadable), "place")), Code: exit.Refused,
		Data: "every readable record was printed; nothing was changed",
		Do:   "`margay log verify` on the data directory lists the shards that may have lost records",
	}
}
