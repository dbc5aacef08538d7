// SPDX-License-Identifier: Apache-2.0

// Package durable replaces files and creates directories so that they survive a power cut. Only
// their owner can read them.
//
// It works on the operating system's files. Code that has a vfs.FS calls vfs.WriteFile instead, so
// that simulated disks see the write. Package wire/control keeps its own copy for context files,
// because the client must not depend on this module.
package durable

import (
	"errors"
	"os"
	"path/filepath"
)

// WriteFile atomically replaces the contents of path with data. The change is durable when it
// returns nil. If the error matches [ErrDirNotFlushed], the file has been replaced nevertheless.
//
// Several processes may write the same path at once, because each call has its own temporary file.
// A crash can leave that file behind.
func WriteFile(path string, data []byte) error { return system().writeFile(path, data) }

// WriteFileAlone is [WriteFile] for a path that has one writer at a time. Its temporary file is
// always path+".new", so crashes leave at most one behind. If stamp is not nil, it is called with
// the complete temporary file before that takes the name.
func WriteFileAlone(path string, data []byte, stamp func(temp string)) error {
	return system().writeFileAlone(path, data, stamp)
}

// disk lets a test observe each flush of a file or directory.
type disk struct{ flush func(*os.File) error }

func system() disk { return disk{flush: (*os.File).Sync} }

func (d disk) writeFile(path string, data []byte) error {
	temp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // with mode 0600
	if err != nil {
		return err
	}
	return d.replace(path, temp, data, nil)
}

func (d disk) writeFileAlone(path string, data []byte, stamp func(string)) error {
	temp, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return d.replace(path, temp, data, stamp)
}

// replace fills and closes temp, and renames it to path.
func (d disk) replace(path string, temp *os.File, data []byte, stamp func(string)) error {
	_, err := temp.Write(data)
	if err == nil {
		err = d.flush(temp) // before the rename, or the new name could survive without its bytes
	}
	if err := errors.Join(err, temp.Close()); err != nil {
		return errors.Join(err, os.Remove(temp.Name()))
	}
	if stamp != nil {
		stamp(temp.Name())
	}
	if err := os.Rename(temp.Name(), path); err != nil {
		return errors.Join(err, os.Remove(temp.Name()))
	}
	return d.flushDir(filepath.Dir(path))
}
