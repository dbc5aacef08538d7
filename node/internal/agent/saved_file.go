// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"margay.dev/internal/durable"
)

// This file stores the saved catalog and the saved keys. Each file has a header and a whole copy, which
// may be followed by the changes since, so that a save costs what has changed. docs/formats/catalog.md
// has the layout.
//
// A clean stop leaves a file without changes.

const (
	// minAppendSize is the size of a copy from which changes are appended to it.
	minAppendSize = 32 << 10
	// maxUnsaved bounds the changes that wait for a save. If there are more, the save writes a whole copy.
	maxUnsaved = 1024
	// changeFormat begins each line of changes.
	changeFormat = "changes"
)

var errDamaged = errors.New("wrong checksum or format")

// backlog holds the changes since the last save. Its owner's lock guards it. The zero value requires a
// whole copy.
type backlog struct {
	changes  []any
	complete bool // changes leads from the saved state to the current one
}

// add takes a change, which must not be modified later.
func (b *backlog) add(change any, replacesAll bool) {
	if replacesAll || len(b.changes) == maxUnsaved {
		*b = backlog{}
	} else if b.complete {
		b.changes = append(b.changes, change)
	}
}

// take returns the backlog, and begins the next.
func (b *backlog) take() backlog {
	taken := *b
	*b = backlog{complete: true}
	return taken
}

// savedFile is what a process knows of a file that it writes. It is not safe for concurrent use.
type savedFile struct {
	// copySize is the size of the header and the copy. It is zero if the next save must replace the file:
	// after an error, and at the start, when the file may end with a part of a change.
	copySize    int
	changesSize int
}

// hasChanges reports whether changes follow the file's copy.
func (f *savedFile) hasChanges() bool { return f.changesSize > 0 }

// append durably adds a backlog to the file, and then calls stamp. If it reports false, the caller must
// call [savedFile.replace].
func (f *savedFile) append(path string, b backlog, stamp func(path string)) bool {
	if !b.complete || f.copySize < minAppendSize {
		return false
	}
	body, err := json.Marshal(b.changes)
	if err != nil {
		return false
	}
	// One line for each flush, so that a power cut can tear only the last line.
	line := fmt.Appendf(nil, "\n%s %s\n", header(changeFormat, body), body)
	if f.changesSize+len(line) > f.copySize { // the appends have paid for a new copy
		return false
	}
	size := f.copySize + f.changesSize
	f.changesSize += len(line)
	if extendFile(path, int64(size), line) != nil { // a new file depends on nothing that has failed
		return false
	}
	stamp(path)
	return true
}

func extendFile(path string, size int64, data []byte) (err error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if info, err := file.Stat(); err != nil || info.Size() != size {
		return errors.Join(errDamaged, err)
	}
	if _, err := file.Write(data); err != nil {
		return err
	}
	return file.Sync()
}

// replace durably replaces the file with a header and the JSON of v. It calls stamp on the new file before
// that takes the name.
func (f *savedFile) replace(path, format string, v any, stamp func(path string)) error {
	f.copySize = 0
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	data := fmt.Appendf(nil, "%s\n%s", header(format, body), body)
	if err := durable.WriteFileAlone(path, data, stamp); err != nil {
		return err
	}
	*f = savedFile{copySize: len(data)}
	return nil
}

func header(format string, body []byte) string {
	return fmt.Sprintf("%s %x", format, sha256.Sum256(body))
}

// readFile decodes a file's copy into whole, and returns the changes that follow it.
func readFile[Change any](path, format string, whole any) (changes []Change, f savedFile, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, f, err
	}
	// A power cut can leave zeros in the last append. If another line follows them, they are damage.
	written, afterZero, _ := bytes.Cut(data, []byte{0})
	if bytes.Contains(afterZero, []byte("\n\n")) {
		return nil, f, errDamaged
	}
	first, rest, _ := bytes.Cut(written, []byte("\n"))
	body, rest, _ := bytes.Cut(rest, []byte("\n"))
	if string(first) != header(format, body) {
		return nil, f, errDamaged
	}
	f.changesSize = len(data) - len(first) - 1 - len(body)
	for line := range bytes.Lines(rest) {
		line, ended := bytes.CutSuffix(line, []byte("\n"))
		if !ended || len(line) == 0 { // a line without its end was never flushed
			continue
		}
		var batch []Change
		if err := decodeLine(line, &batch); err != nil {
			return nil, f, err
		}
		changes = append(changes, batch...)
	}
	return changes, f, json.Unmarshal(body, whole)
}

func decodeLine(line []byte, into any) error {
	const headerSize = len(changeFormat) + 1 + 2*sha256.Size
	if len(line) <= headerSize {
		return errDamaged
	}
	body := line[headerSize+1:]
	if string(line[:headerSize]) != header(changeFormat, body) {
		return errDamaged
	}
	return json.Unmarshal(body, into)
}
