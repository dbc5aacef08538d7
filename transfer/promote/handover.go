// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

// handoverName is the file with the ids of a [handover], one on each line.
const handoverName = "standby/handover"

// handover is a directory's proof that the primary's [control.Handover] is its own. A name or a path would
// not do, because two standbys can have the same.
//
// Each attempt replaces the primary's id by a new one. If the directory is copied between two attempts, only
// the first copy to try again can therefore succeed.
type handover struct {
	fs        vfs.FS
	dir, name string
	ids       []string // those that the primary may have for this directory
	held      string   // the one that it has; empty if it has none
}

func readHandover(fsys vfs.FS, dir, name string) (*handover, error) {
	text, err := disk.ReadFile(fsys, filepath.Join(dir, handoverName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &handover{fs: fsys, dir: dir, name: name, ids: strings.Fields(string(text))}, nil
}

// adopt notes the primary's record. If that is another directory's, the error is [ErrHandedOver].
func (h *handover) adopt(recorded control.Handover) error {
	if recorded.ID != "" && !slices.Contains(h.ids, recorded.ID) {
		return fmt.Errorf("%w: the primary was %s", ErrHandedOver, recorded.Describe())
	}
	h.held = recorded.ID
	return nil
}

// renew returns a request with a new id. It stores that id first, because the response may be lost.
func (h *handover) renew() (control.HandoverRequest, error) {
	id := rand.Text()
	// The earlier ids stay, because a request of an earlier attempt may yet arrive.
	h.ids = append(h.ids, id)
	request := control.HandoverRequest{ID: id, Replaces: h.held, Standby: h.name, Directory: h.location()}
	return request, vfs.WriteFile(h.fs, filepath.Join(h.dir, handoverName), []byte(strings.Join(h.ids, "\n")+"\n"))
}

// location describes the directory within the limits of [control.HandoverRequest].
func (h *handover) location() string {
	host, _ := os.Hostname() // the text is only for people
	path, _ := filepath.Abs(h.dir)
	printable := func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}
	return fmt.Sprintf("%.300s", strings.Map(printable, host+":"+path))
}
